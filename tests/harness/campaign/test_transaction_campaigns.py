"""Tests campaigns with transactions: the required isolation level, the replicas that clients contact, and the settings
that are rejected before a run starts.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.isolation.of_runs import Isolation
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import check_options, make_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.run import RunSpec
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast
from tests.support.typed_transactions import events

CLIENT = """
class Client:
    def connect(self, host, timeout): pass
    def transaction(self, steps): pass
    def role(self): pass
"""


def load(directory: Path, campaign: str, description: str = "", client: str = CLIENT) -> list[RunSpec]:
    (directory / "client.py").write_text(client)
    (directory / "mine.yaml").write_text(f"run: ls\nclient: client.py:Client\n{description}\n")
    (directory / "campaign.yaml").write_text(campaign)
    return load_campaign(directory / "campaign.yaml")


def level(case: RunSpec) -> str:
    (found,) = [checker.options.level for checker in make_checkers(case) if type(checker) is Isolation]
    return str(found)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("description", "systems", "demanded"),
    first_is_fast(
        [
            ("", "mine.yaml", ""),
            ("options: {isolation: serializable}", "mine.yaml", "serializable"),
            ("options: {isolation: serializable}", "{mine.yaml: {isolation: READ COMMITTED}}", "read-committed"),
            ("options: {isolation: repeatable read}", "mine.yaml", "read-committed"),
            ("options: {isolation: REPEATABLE-READ}", "mine.yaml", "read-committed"),
            ("options: {isolation: repeatable-read}\nlevels: {Repeatable Read: causal}", "mine.yaml", "causal"),
            ("options: {isolation: ReadCommitted}", "mine.yaml", "read-committed"),
            ("options: {isolation: strict-serializable}", "mine.yaml", "strict-serializable"),
            ("options: {isolation: fastest}", "mine.yaml", ""),
            (
                "options: {isolation: repeatable read}\nlevels: {repeatable read: snapshot-isolation}",
                "mine.yaml",
                "snapshot-isolation",
            ),
        ]
    ),
)
def test_the_system_is_checked_against_the_level_at_which_it_runs(
    tmp_path: Path, description: str, systems: str, demanded: str
) -> None:
    (case,) = load(tmp_path, f"systems: [{systems}]", description)
    assert case.workload.name == "list-append"
    assert level(case) == demanded
    case.save(tmp_path / "run.yaml")
    assert level(read_spec(tmp_path)) == demanded


@pytest.mark.slow
@pytest.mark.parametrize(
    ("description", "campaign", "demand"),
    [
        ("", "", snapshot("read-committed and no lost write, because neither the campaign nor the system's option")),
        (
            "options: {isolation: repeatable read}",
            "",
            snapshot('"repeatable read", which is treated as read-committed'),
        ),
        (
            "options: {isolation: repeatable read}\nlevels: {repeatable read: snapshot-isolation}",
            "",
            snapshot("and `levels` in the system description maps that value to snapshot-isolation"),
        ),
        (
            "options: {isolation: serializable}",
            "checks: {options: {isolation: {level: repeatable-read}}}",
            snapshot("because the campaign specifies that level; repeatable-read is treated as serializable"),
        ),
    ],
)
def test_the_result_says_which_level_was_demanded_and_why(tmp_path, description, campaign, demand) -> None:
    (case,) = load(tmp_path, f"systems: mine.yaml\n{campaign}", description)
    history = [{**event, "time": time} for time, event in enumerate(events("+x1 | x=1"))]
    assert demand in wording(make_checkers(case)[0].check(history, check_options(case)).sentence)


def test_a_campaign_can_demand_another_level(tmp_path: Path) -> None:
    campaign = "systems: mine.yaml\nworkloads: [bank]\nchecks: {options: {isolation: {level: causal}}}"
    (case,) = load(tmp_path, campaign, "options: {isolation: serializable}")
    assert case.checks.options == {"isolation": {"level": "causal"}, "bank": {"level": "serializable"}}


@pytest.mark.slow
def test_transactions_go_to_the_leader_if_it_is_known(tmp_path: Path) -> None:
    (case,) = load(tmp_path, "systems: mine.yaml", "leader_role: primary")
    assert case.clients.mode == "leader"
    (case,) = load(tmp_path, "systems: mine.yaml")
    assert case.clients.mode == "pinned"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("campaign", "description", "client", "sentence"),
    [
        (
            "systems: mine.yaml\nworkloads: list-append",
            "",
            CLIENT.replace("transaction", "read"),
            snapshot("Client has read; the workload list-append needs transaction"),
        ),
        (
            "systems: mine.yaml",
            "",
            CLIENT.replace("self, steps", "self"),
            snapshot("clients call transaction(steps), but it is defined as transaction(self)"),
        ),
        (
            "systems: quorum\nworkloads: bank",
            "",
            CLIENT,
            snapshot("quorum can't replicate 'transactions', only 'kv'"),
        ),
        (
            "systems: mine.yaml\nchecks: {options: {isolation: {level: serialisable}}}",
            "",
            CLIENT,
            snapshot(
                "campaign.yaml:2: checker 'isolation', unknown isolation level 'serialisable': did you mean 'serializable'?"
            ),
        ),
        (
            "systems: mine.yaml\nchecks: {options: {isolation: {levle: serializable}}}",
            "",
            CLIENT,
            snapshot("unknown option of checker 'isolation': 'levle': did you mean 'level'?"),
        ),
        ("systems: mine.yaml\nchecks: {options: {isolatoin: {}}}", "", CLIENT, snapshot("did you mean 'isolation'?")),
        (
            "systems: mine.yaml\nchecks: {options: {faults: {level: causal}}}",
            "",
            CLIENT,
            snapshot("checker 'faults' takes no options: remove 'level'"),
        ),
        (
            "systems: mine.yaml\nscenario: {operations: [{at_seconds: 0, process: 0, replica: n1, f: transaction, key: '', "
            "value: [[r, x, null], [pop, x, null]]}]}",
            "",
            CLIENT,
            snapshot(
                'campaign.yaml:2: ["pop", "x", null] is not a step of a transaction: write [r, x, null], [w, x, 1] '
                "or [append, x, 1]"
            ),
        ),
        ("systems: mine.yaml", "levels: {serializable: best}", CLIENT, snapshot("unknown isolation level 'best'")),
    ],
)
def test_unsupported_settings_are_rejected_with_a_message(
    tmp_path: Path, campaign: str, description: str, client: str, sentence: str
) -> None:
    with pytest.raises(BadInput) as error:
        load(tmp_path, campaign, description, client)
    assert sentence in wording(str(error.value))
