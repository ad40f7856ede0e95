"""Errors in campaigns and descriptions give advice that the system at hand can follow."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.faults.membership import without_requirements
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.system import Place
from tests.support.snapshots import wording

pytestmark = pytest.mark.slow

HTTP = 'http: {port: 80, operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}/{value}"}}}\n'


def load(directory: Path, faults: str = "none", description: str = "run: ls\n") -> RunSpec:
    (directory / "mine.yaml").write_text(HTTP + description)
    (directory / "campaign.yaml").write_text(f"systems: mine.yaml\nfaults: {faults}\n")
    return load_campaign(directory / "campaign.yaml")[0]


@pytest.mark.parametrize(
    ("faults", "advice"),
    [
        ("message-loss", snapshot("partition, latency or reset")),
        ("{wipe: {unnoticed: true}}", snapshot("leave out `unnoticed`")),
        ("replace", snapshot("the methods `members()`, `join(name)` and `leave(name)`")),
        ("upgrade", snapshot("mine.yaml has no options")),
        ("rolling-restart", "use `restart: {rolling: true}`"),
        ("{any: {mix: [kill, pause], weight: 2}}", snapshot("`weight` belongs to a fault inside `mix`")),
        ("{any: {mix: [kill, pause], for_seconds: 0}}", snapshot("for_seconds 0: input should be greater than 0")),
    ],
)
def test_a_fault_that_an_external_system_does_not_support_is_rejected(tmp_path: Path, faults: str, advice: str) -> None:
    with pytest.raises(BadInput, match=r"campaign\.yaml:2: ") as error:
        load(tmp_path, faults)
    assert advice in wording(str(error.value)) and "cluster: simulated" not in str(error.value)


def test_for_seconds_next_to_a_mix_is_the_default_of_its_faults(tmp_path: Path) -> None:
    case = load(tmp_path, "{any: {mix: [kill, pause: {for_seconds: 3}], for_seconds: 1}}")
    assert [choice.for_seconds for choice in case.nemesis.streams[0].choices] == [1, 3]


@pytest.mark.parametrize(
    ("description", "sentence"),
    [
        ("run:\n", snapshot("mine.yaml:2: `run` is empty: write the shell script")),
        ('run: ""\n', snapshot(": `run` is empty: a system needs exactly one of")),
        ("", snapshot(": `run` is missing: a system needs exactly one of")),
        ("run: [a, b]\n", snapshot("mine.yaml:2: `run` must be a shell script or a mapping of names")),
        ("run:\n  server:\n", snapshot("mine.yaml:3: the name and the script of the program 'server' in `run`")),
    ],
)
def test_a_description_without_a_script(tmp_path: Path, description: str, sentence: str) -> None:
    with pytest.raises(BadInput) as error:
        load(tmp_path, description=description)
    assert sentence in wording(str(error.value)) and "{'" not in str(error.value)


def test_a_python_that_the_user_can_not_reach(tmp_path: Path) -> None:
    case = load(tmp_path, description="run: exec $PYTHON -m http.server\nuser: nobody\npython: /closed/bin/python\n")
    system, place = make_system(case.system.name), Place("n1", "127.0.0.1", 80, 81)
    hint = system.hint_for_death(place, 126, "sh: 1: exec: /closed/bin/python: Permission denied")
    assert snapshot("the user nobody is not allowed to run $PYTHON (/closed/bin/python)") in wording(hint)
    assert snapshot("move `user: nobody` into the database's own entry of `kinds`") in wording(hint)
    assert system.hint_for_death(place, 1, "data/log: Permission denied") == ""


def test_a_search_skips_membership_faults_without_advice_for_programmers(tmp_path: Path) -> None:
    with pytest.raises(BadInput) as error:
        load(tmp_path, "replace")
    reason = "".join(str(error.value).partition("replace: the members")[1:])
    assert without_requirements(reason) == "the members of mine can't change"
