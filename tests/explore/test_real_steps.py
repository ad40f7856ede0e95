"""The runs that try the steps of a request, and the attribution of their findings."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.checkers.result import Finding
from rashomon.harness.errors import BadInput
from rashomon.harness.explore.real.plan import faults_of
from rashomon.harness.explore.real.resume import new_state
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.subject import subjects_of
from rashomon.harness.explore.real.trials import RunOutcome
from rashomon.harness.history.request_steps import Exchange, TriedStep, describe_step, watched_request
from rashomon.harness.report.explanation.request_steps import StepFinding, explain_steps

DESCRIPTION = """
run: exec sleep 100
record_name: order
http:
  port: 8000
  operations:
    create: {request: "POST /orders", body: {item: "{value}", id: "%s"}}
    list: {request: "GET /orders", result: "*"}
"""
EXCHANGES = [
    Exchange("client", "n1", "POST /orders", 1),
    Exchange("n1", "n2", "", 1),
    Exchange("n1", "n2", "COMMIT", 2),
]


def search_of(directory: Path, key: str = "{request_id}") -> Search:
    (directory / "shop.yaml").write_text(DESCRIPTION % key)
    subjects = subjects_of(directory / "shop.yaml")
    return Search(subjects, new_state(subjects, 1))


def spec_of(directory):
    return search_of(directory).plans[0].subject.cases[0]


@pytest.mark.slow
def test_a_finding_whose_step_does_not_repeat_it_goes_back_to_all_steps_and_halves_them(tmp_path: Path) -> None:
    search = search_of(tmp_path)

    def run(*found: StepFinding) -> tuple[str, int]:
        trial = search.next_trial()
        assert trial is not None
        anomalies = [finding.anomaly for finding in found]
        search.record(
            trial, RunOutcome("violation" if found else "valid", "", "", anomalies, {}, None, EXCHANGES, found)
        )
        return trial.purpose, len(faults_of(trial.entry))

    twice = StepFinding("created twice", "sentence", TriedStep(1, "a step", 0, []))
    assert [run(), run(twice)] == [("step", 1), ("step", 5)]
    assert [run()[0], run(), run(), run()] == ["step", ("step", 2), ("isolation", 1), ("isolation", 1)]
    (finding,) = search.state.findings
    assert len(faults_of(finding.best.entry)) == 5
    assert run()[0] == "shape"


@pytest.mark.slow
@pytest.mark.parametrize(("key", "resends"), [("{request_id}", True), ("request_id", False)])
def test_a_request_is_resent_only_if_it_has_an_id(tmp_path: Path, key: str, resends: bool) -> None:
    assert next(search_of(tmp_path, key).targeted_trials()).entry["clients"].get("resend", False) is resends


def test_a_finding_is_attributed_to_the_step_that_hit_its_request_or_followed_it(tmp_path) -> None:
    def step(number: int, *failed: str) -> dict[str, Any]:
        tried = TriedStep(number, f"step {number}", 100 * number + 50, ["client"] * number, failed)
        return {**tried.as_event(), "time": 100 * number + 90}

    def about(anomaly: str, called: int) -> Finding:
        return Finding("records", anomaly, "Headline.\nFact.", operations=[{"call": called}, {"call": 900}])

    history = [watched_request(EXCHANGES), step(0, "paid"), step(1), {**step(2, "paid"), "retried_by": []}]
    findings = [about("created twice", 10), about("created twice", 160), about("lost element", 20)]
    findings += [about("failed write seen", 800), Finding("assertions", "failed assertion", "It failed.")]
    assert [finding.sentence for finding in explain_steps(spec_of(tmp_path), findings, history)] == snapshot(
        [
            "The order was created twice: step 1, and the client tried again.\nFact.",
            "The order was acknowledged but lost: step 0.\nFact.",
            "Headline.\nFact.",
            "It failed: step 2.",
        ]
    )


@pytest.mark.parametrize(
    ("acknowledged", "cause"),
    [
        ([15], "store was killed just after the client's acknowledgment"),
        ([25, 15], "store was killed just after the client's acknowledgment"),
        ([25], "it was acknowledged while store was being killed"),
        ([25, 35, 45], "it was acknowledged while store was down"),
        ([45], "it was acknowledged just after store was restarted"),
    ],
)
def test_a_kill_follows_the_acknowledgment_only_if_the_lost_record_was_acknowledged_before(
    tmp_path, acknowledged: list[int], cause: str
) -> None:
    step = TriedStep(
        0,
        describe_step("kill", {"target": "store"}, "acknowledgment", None),
        10,
        [],
        (),
        "kill",
        "store",
        "acknowledgment",
    )
    history = [
        {"process": "nemesis", "type": "invoke", "f": "inject", "time": 20},
        {"process": "nemesis", "type": "ok", "f": "inject", "time": 31, "applied": 30},
        {"process": "nemesis", "type": "ok", "f": "heal", "time": 41, "applied": 40},
        {**step.as_event(), "time": 50},
    ]
    creates = [{"type": "ok", "call": time - 4, "return": time} for time in acknowledged]
    findings = [Finding("records", "lost element", "Lost.", operations=[create]) for create in creates]
    (found,) = explain_steps(spec_of(tmp_path), findings, history)
    assert found.sentence == f"The order was acknowledged but lost: {cause}."


@pytest.mark.slow
@pytest.mark.parametrize("do_replicas_talk", [False, True])
def test_the_watched_request_decides_the_fault_patterns_of_an_application(
    tmp_path: Path, do_replicas_talk: bool
) -> None:
    services = "{api: {image: a, deploy: {replicas: 2}}, store: {image: b}, unused: {image: c}}"
    (tmp_path / "compose.yaml").write_text(f"services: {services}")
    description = DESCRIPTION.replace("run: exec sleep 100", "compose: compose.yaml\nreplicas: [api]")
    (tmp_path / "app.yaml").write_text(description % "")
    subjects = subjects_of(tmp_path / "app.yaml")
    search = Search(subjects, new_state(subjects, 1))
    assert not {"the leader is replaced", "one replica connects two sides"} & {*search.plans[0].reason_by_skipped_shape}

    exchanges = [Exchange("client", "api", "", 1), Exchange("api", "store", "", 1)]
    exchanges += [Exchange("api", "api", "", 1)] * do_replicas_talk
    search.record(next(search.targeted_trials()), RunOutcome("valid", "", "", exchanges=exchanges))
    (plan,) = search.plans
    assert plan.shapes[:3] == ["store is isolated", "store is paused", "store is killed"]
    assert Search(subjects, search.state).plans[0].shapes == plan.shapes
    assert "leader" not in " ".join(map(plan.describe, plan.shapes))
    faults = [item for trial in search.first_pass() for item in faults_of(trial.entry)]
    isolated = {item["partition"]["target"] for item in faults if "partition" in item}
    assert isolated == ({"store", "one"} if do_replicas_talk else {"store"})


def test_steps_in_words() -> None:
    commit, opaque = Exchange("api", "db", "COMMIT", 4), Exchange("api", "service primary", "", 12)
    assert [
        describe_step("lose-response", {"target": "all"}, "response", commit),
        describe_step("reset", {"target": "one"}, "request", opaque),
        describe_step("lose-response", {}, "response", Exchange("client", "api", "POST /orders", 1)),
        describe_step("kill", {"target": "api"}, "response", commit),
        describe_step("kill", {"target": "db", "power": True}, "acknowledgment", None),
    ] == snapshot(
        [
            "db's response to api's 4th message (`COMMIT`) was lost",
            "api's 12th message to primary was lost",
            "api's response to the client's request (`POST /orders`) was lost",
            "api was killed before db's response to its 4th message (`COMMIT`) arrived",
            "db lost power just after the client's acknowledgment",
        ]
    )


@pytest.mark.parametrize(
    ("faults", "problem"),
    [
        ([{"reset": {"trigger": {"step": "response"}}}], "write `step: request`"),
        ([{"kill": {"trigger": {"step": "request", "to": "n7"}}}], "names no service or replica"),
        ([{"kill": {"trigger": {"step": "request", "log": "ready"}}}], "cannot have `log`"),
        ([{"kill": {"trigger": {"log": "ready", "message": 2}}}], "add `step: request`"),
        ([{"kill": {"trigger": {"step": "request"}}}, "pause"], "move other faults"),
    ],
)
def test_a_wrong_step_is_rejected(tmp_path: Path, faults: list[Any], problem: str) -> None:
    (tmp_path / "shop.yaml").write_text(DESCRIPTION % "")
    with pytest.raises(BadInput, match=problem):
        parse_campaign({"systems": "shop.yaml", "faults": {"steps": faults}}, tmp_path / "steps.yaml")
