"""Triggers on real replicas: their syntax in campaigns, and the events that log and directory watches report."""

from __future__ import annotations

import shutil
import sys
from contextlib import closing
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.clusters.watches import DirectoryWatch, LogWatch
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.engine.watched_triggers import contains
from rashomon.harness.spec.run import RunSpec, Trigger
from tests.support.snapshots import message_matches, wording


def case_of(directory: Path, options: str, top: str = "systems: etcd") -> RunSpec:
    (directory / "trial.yaml").write_text(f"{top}\nfaults: {{kill: {{{options}}}}}")
    return load_campaign(directory / "trial.yaml")[0]


@pytest.mark.slow
def test_a_triggered_fault_has_no_times_and_is_awaited_from_the_start(tmp_path: Path) -> None:
    case = case_of(tmp_path, "trigger: {file: '*.snap', is: created}")
    assert planned_injections(case) == [] and case.nemesis.streams[0].first_seconds == 0
    assert "is: created" in case.as_yaml()
    assert case_of(tmp_path, "trigger: {log: x}, first_seconds: 3").nemesis.streams[0].first_seconds == 3


def test_triggers_of_simulated_replicas_are_stored_with_their_own_keys() -> None:
    assert [*Trigger().model_dump()] == ["event", "kind", "share", "after_ms", "cooldown_seconds", "hits"]


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        ("trigger: snapshot", snapshot("a trigger is `{log: ")),
        ("trigger: {}", snapshot("a trigger is `{log: ")),
        ("trigger: {log: ''}", snapshot("the trigger has no event")),
        ("trigger: {log: 5}", snapshot("log 5: input should be a valid string")),
        ('trigger: {log: "a\\nb"}', snapshot("remove the line break")),
        ("trigger: {log: a, file: b}", snapshot("`log` and `file`: keep one,")),
        ("trigger: {log: a, is: replaced}", snapshot("`is` describes a change to a file:")),
        ("trigger: {file: a, is: moved}", snapshot("'created', 'written', 'replaced' or 'removed'")),
        ("trigger: {file: a, iss: created}", snapshot("did you mean 'is'")),
        ("trigger: {file: /var/a}", snapshot("only the replica's directory is watched:")),
        ("trigger: {file: ../a}", snapshot("only the replica's directory is watched:")),
        ("trigger: {file: .}", snapshot("only the replica's directory is watched:")),
        ("trigger: {log: a, hits: peer}", snapshot("peer` apply only to simulated replicas:")),
        ("trigger: {log: a, after_ms: -1}", "after_ms -1"),
        ("trigger: {log: a}, at_seconds: [1]", snapshot("`trigger` and `at_seconds` exclude each other")),
        ("trigger: {log: a}, every_seconds: 1", snapshot("`trigger` and `every_seconds` exclude each other")),
    ],
)
def test_invalid_triggers_are_rejected_with_their_line(tmp_path: Path, options: str, sentence: str) -> None:
    with pytest.raises(BadInput) as error:
        case_of(tmp_path, options)
    assert "trial.yaml:2: " in str(error.value) and sentence in wording(str(error.value))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("top", "sentence"),
    [
        ("systems: raft\ncluster: simulated", snapshot("can't be watched in a simulated cluster")),
        ("systems: running.yaml", snapshot("logs and files of running can't be watched")),
        ("systems: quorum\nworkloads: {register: {cas: 0}}", snapshot("quorum has no leader")),
    ],
)
def test_a_trigger_that_cannot_be_watched_is_rejected(tmp_path: Path, top: str, sentence: str) -> None:
    http = "{port: 1, operations: {read: {request: 'GET /{key}', result: ''}, write: {request: 'PUT /{key}/{value}'}}}"
    (tmp_path / "running.yaml").write_text(f"addresses: [127.0.0.1:1]\nhttp: {http}")
    with pytest.raises(BadInput, check=message_matches(sentence)):
        case_of(tmp_path, "trigger: {log: a, of: leader}", top)


def test_only_the_star_is_special_in_a_pattern() -> None:
    assert contains("x [INF] saved 12 keys.", "[INF] saved * keys")
    assert not contains("I saved", "[INF] saved")
    assert not contains("keys saved", "saved*keys")


def test_a_log_watch_returns_new_whole_lines_in_portions(tmp_path: Path) -> None:
    with (tmp_path / "log").open("wb", buffering=0) as log:
        log.write(b"old\nhalf of ")
        with closing(LogWatch(tmp_path / "log")) as watch:
            log.write(b"a secret\none \xff\ntw")
            assert watch.poll() == ["one \ufffd"]
            log.write(b"o\n" + b"many\n" * 60_000)
            first = watch.poll()
            assert watch.is_behind
            assert first + watch.poll() == ["two"] + ["many"] * 60_000 and not watch.is_behind


@pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
def test_a_directory_watch_follows_new_directories_and_survives_a_wipe(tmp_path: Path) -> None:
    (root := tmp_path / "n1").mkdir()
    with closing(DirectoryWatch(root)) as watch:
        (root / "a/b").mkdir(parents=True)
        assert watch.poll() == [("created", "a"), ("created", "a/b")]
        (root / "a/b/new").write_text("x")
        (root / "a/b/new").replace(root / "dump")
        assert watch.poll() == [*((it, "a/b/new") for it in ("created", "written", "removed")), ("replaced", "dump")]
        shutil.rmtree(root)
        assert ("removed", "dump") in watch.poll()
        root.mkdir()
        (root / "again").touch()
        assert watch.poll() == [("created", "again")]
