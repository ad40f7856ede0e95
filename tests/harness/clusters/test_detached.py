"""A cluster that `rashomon up` left running belongs to the directory in which it was started."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters import failed_starts
from rashomon.harness.clusters.cleanup import clean_up
from rashomon.harness.clusters.detached import kinds as detached_kinds
from rashomon.harness.clusters.detached.kinds import DetachedReplica
from rashomon.harness.clusters.hosts import containers
from rashomon.harness.clusters.process_ids import is_alive
from rashomon.harness.clusters.records import ClusterRecord, records
from rashomon.harness.systems.system import Place
from tests.support.snapshots import wording

Start = Callable[[str], ClusterRecord]


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Return a function that changes to the named directory and starts a fake cluster there: an idle process with a log."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(detached_kinds, "_directories_of_containers", lambda of_any_project=False: [])
    monkeypatch.setattr(detached_kinds.DetachedContainers, "proxy_server", lambda self, record: None)
    processes = []

    def start_in(directory: str) -> ClusterRecord:
        go(directory)
        record = ClusterRecord.begin("local", title=f"{directory}.yaml")
        processes.append(subprocess.Popen(["sleep", "300"], start_new_session=True))
        record.add_process("n1", processes[-1].pid)
        record.data.mkdir()
        (record.data / "n1.log").write_text(f"{directory} speaks\n")
        record.owner = None
        record.save()
        return record

    def go(directory: str) -> None:
        (tmp_path / directory).mkdir(exist_ok=True)
        monkeypatch.chdir(tmp_path / directory)

    go("elsewhere")
    yield start_in
    for process in processes:
        process.kill()
        process.wait(10)


def rashomon(*arguments: str) -> Result:
    return CliRunner().invoke(main, arguments)


def is_up(record: ClusterRecord) -> bool:
    return all(is_alive(process) for process in record.children.values())


@pytest.mark.slow
def test_commands_use_the_cluster_of_the_current_directory(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    mine, other = start("mine"), start("other")
    monkeypatch.chdir(mine.folder)
    result = rashomon("logs", "n1")
    assert result.stdout == "mine speaks\n"
    assert result.stderr == f"rashomon: the local cluster of mine.yaml, started in {mine.folder}\n"
    assert rashomon("down").exit_code == 0
    assert (is_up(mine), is_up(other)) == (False, True)


def test_commands_elsewhere_use_the_only_cluster_and_name_its_directory(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mine = start("mine")
    monkeypatch.chdir(tmp_path / "elsewhere")
    result = rashomon("logs", "n1")
    assert result.stdout == "mine speaks\n"
    assert f"mine.yaml, started in {mine.folder}" in result.stderr
    result = rashomon("down")
    assert result.stdout == snapshot("stopped 1 processes of the local cluster and removed their data\n")
    assert f"mine.yaml, started in {mine.folder}" in result.stderr
    assert not is_up(mine)


@pytest.mark.slow
@pytest.mark.parametrize(
    "command", [["status"], ["down"], ["down", "--cluster", "local"], ["logs"], ["exec", "n1", "true"]]
)
def test_commands_do_not_choose_among_several_clusters_of_other_directories(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: list[str]
) -> None:
    first, second = start("one"), start("two")
    monkeypatch.chdir(tmp_path / "elsewhere")
    result = rashomon(*command)
    assert result.exit_code == 4
    assert first.folder in result.stderr
    assert second.folder in result.stderr
    assert is_up(first)
    assert is_up(second)


@pytest.mark.slow
@pytest.mark.parametrize(("system", "code"), [("raft", 4), ("no-such.yaml", 3)])
def test_down_after_a_failed_up_stops_no_cluster_of_another_directory(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, system: str, code: int
) -> None:
    mine = start("mine")
    monkeypatch.chdir(tmp_path / "elsewhere")
    monkeypatch.setattr(detached_kinds, "start_controller", reject)
    assert rashomon("up", system, "--cluster", "local").exit_code == code
    result = rashomon("down")
    assert result.exit_code == 0
    assert f"still up: mine.yaml, started in {mine.folder}" in result.stdout
    assert is_up(mine)
    rashomon("down")
    assert not is_up(mine)


@pytest.mark.slow
def test_down_does_not_mind_that_a_second_up_was_rejected(start: Start) -> None:
    mine = start("mine")
    assert "already up" in rashomon("up", "raft", "--cluster", "local").stderr
    assert failed_starts.failed_starts() == []
    rashomon("down")
    assert not is_up(mine)


def reject(*arguments: object) -> None:
    raise ClusterError("not today")


def test_containers_belong_to_a_directory_too(start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    place = Place("n1", "127.0.0.1", 1, 1, token="theirs")
    monkeypatch.setattr(
        detached_kinds, "_find_containers", lambda: [DetachedReplica(place, "http://127.0.0.1:1", "down")]
    )
    theirs = {"folder": str(tmp_path), "title": "raft", "token": "theirs"}
    ClusterRecord("docker-1", "docker", None, facts=theirs).save()
    ClusterRecord("docker-2", "docker", None, facts={**theirs, "folder": "/gone", "token": "removed"}).save()
    result = rashomon("up", "--cluster", "docker")
    assert result.exit_code == 4
    assert f"already up (raft, started in {tmp_path}), and its fixed ports allow only one" in result.stderr
    result = rashomon("status")
    assert result.stdout.startswith("n1  http://127.0.0.1:1  down")
    assert f"raft, started in {tmp_path}" in result.stderr


@pytest.mark.parametrize("command", ["status", "down"])
def test_docker_is_not_mentioned_unless_requested(start: Start, command: str) -> None:
    result = rashomon(command)
    assert (result.exit_code, result.stdout) == (0, snapshot("no cluster is up: start one with `rashomon up`\n"))
    failed_starts.keep("store.yaml", lambda directory: (directory / "n1.log").write_text("no disk\n"))
    failed_starts.keep("store.yaml")
    result = rashomon(command)
    assert result.exit_code == 0
    assert result.stdout.splitlines()[1:] == [
        snapshot("the last start in this directory failed (store.yaml): `rashomon logs` shows its logs")
    ]
    assert rashomon("logs", "n1").stdout == "no disk\n"


@pytest.mark.slow
@pytest.mark.parametrize("is_here", [True, False])
def test_containers_of_another_compose_file_are_named_and_left_alone(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_here: bool
) -> None:
    removed = []
    place = Place("n1", "127.0.0.1", 1, 1, token="theirs")
    directory = tmp_path / ("elsewhere" if is_here else "checkout")
    monkeypatch.setattr(
        detached_kinds, "_find_containers", lambda: [DetachedReplica(place, "http://127.0.0.1:1", "down")]
    )
    monkeypatch.setattr(detached_kinds, "_directories_of_containers", lambda of_any_project=False: [str(directory)])
    monkeypatch.setattr(containers, "remove_containers", lambda: removed.append("n1") or "removed")
    for command in ("status", "down"):
        result = rashomon(command)
        assert str(directory / "docker-compose.yml") in result.output
        assert ("in another directory" in result.output) != is_here
    assert bool(removed) == is_here
    assert rashomon("status", "--cluster", "docker").stdout.startswith("n1  http://127.0.0.1:1  down")
    rashomon("down", "--cluster", "docker")
    assert removed


def test_down_leaves_the_containers_that_another_directory_has_started(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    removed = []
    place = Place("n1", "127.0.0.1", 1, 1, token="theirs")
    monkeypatch.setattr(
        detached_kinds, "_find_containers", lambda: [DetachedReplica(place, "http://127.0.0.1:1", "down")]
    )
    monkeypatch.setattr(containers, "remove_containers", lambda: removed.append("n1") or "removed")
    theirs = {"folder": str(tmp_path), "title": "raft", "token": "theirs"}
    ClusterRecord("docker-1", "docker", None, facts=theirs).save()
    assert f"raft, started in {tmp_path}" in rashomon("down").stdout
    assert not removed
    rashomon("down", "--cluster", "docker")
    assert removed


@pytest.mark.slow
def test_leftovers_of_a_cluster_are_removed_only_by_commands_in_its_directory(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mine = start("mine")
    mine.stop_children()
    monkeypatch.chdir(tmp_path / "elsewhere")
    assert clean_up() == []
    assert snapshot("no cluster is up") in wording(rashomon("logs").stderr)
    monkeypatch.chdir(mine.folder)
    assert len(clean_up()) == 1
    assert list(records()) == []


@pytest.mark.slow
def test_logs_of_a_failed_start_wait_behind_a_cluster_that_is_up(start: Start) -> None:
    start("mine")
    failed_starts.keep("store.yaml", lambda directory: (directory / "n1.log").write_text("no disk\n"))
    assert rashomon("logs", "n1").stdout == "mine speaks\n"
    result = rashomon("logs", "--last", "n1")
    assert result.stdout == "no disk\n"
    assert "store.yaml" in result.stderr
    rashomon("down")
    assert failed_starts.failed_starts() == []
