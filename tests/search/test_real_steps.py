"""The runs that try the steps of a request, and the attribution of their findings."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.request_steps import Exchange, TriedStep, describe_step, watched_request
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign, parse_campaign
from rashomon.harness.diagnosis.explanation.request_steps import StepFinding, attribute_findings, name_confirmed_step
from rashomon.search.real.earlier_formats import add_missing_damage, read_state
from rashomon.search.real.findings import count_attempt
from rashomon.search.real.point_runs import point_run
from rashomon.search.real.resume import campaign_path, new_state, save_state
from rashomon.search.real.runner import can_be_measured
from rashomon.search.real.search import Search
from rashomon.search.real.steps import step_runs
from rashomon.search.real.trials import RunOutcome, Trial
from tests.support.manual import STORE_DESCRIPTION
from tests.support.search_runs import subjects_of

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


def spec_of(directory, faults, absent=()):
    (directory / "shop.yaml").write_text(DESCRIPTION % "")
    campaign = {"systems": "shop.yaml", "faults": {"steps": faults}, "absent_without_faults": list(absent)}
    return parse_campaign(campaign, directory / "steps.yaml")[0]


TWICE, LOST = "created twice", "lost element"
COMMIT = {"lose-response": {"from": "n1", "to": "n2", "trigger": {"step": "response", "message": 2}}}
SELECT = {"reset": {"from": "n1", "to": "n2", "trigger": {"step": "request", "message": 1}}}


def outcome_of(trial, anomalies, suspect=None):
    """Return the outcome of a run with these anomalies, whose timing suggests the fault `suspect`."""
    faults = trial.choice.faults
    step = TriedStep(faults.index(suspect), "a step", 0, []) if suspect in faults else None
    found = {
        name: StepFinding(
            Finding("records", name, name), step, len(faults) == 1 and name in trial.absent_without_faults
        )
        for name in anomalies
    }
    return RunOutcome("violation" if found else "valid", "", trial.purpose, anomalies, False, None, EXCHANGES, found)


def play(search, system, suspect=None, runs=30):
    """Execute the runs of the step search. Return the purpose and the number of faults of each that examined a finding."""
    done = []
    while runs and next(search.targeted_trials(), None):
        trial, runs = search.next_trial(), runs - 1
        result = system(trial.choice.faults)
        search.record(trial, result if isinstance(result, RunOutcome) else outcome_of(trial, result, suspect))
        done += [(trial.purpose, len(trial.choice.faults))] * trial.examines_finding
    return done


def saved_case(search, directory, number=0):
    save_state(directory, search.state, search.subjects)
    return load_campaign(campaign_path(directory, number))[0]


def duplicates_at_commit(faults):
    return [TWICE] * (COMMIT in faults)


@pytest.mark.long
def test_a_step_is_confirmed_by_a_run_without_faults_and_a_run_with_only_that_step(tmp_path):
    search = search_of(tmp_path)
    assert play(search, duplicates_at_commit, COMMIT) == [("control", 0), ("isolation", 1)]
    (finding,) = search.state.findings
    assert finding.reproduction == snapshot("reproduced in 1 of 1 run; a run without faults did not show it")
    assert search.state.tally(0).reason.startswith("run 4")
    case = saved_case(search, tmp_path)
    assert (case.expected_anomalies, case.absent_without_faults) == ((TWICE,), [TWICE])

    subjects, regressions = [search.plans[0].subject], [Trial("regression", 0, finding.best.choice)]
    assert Search(subjects, search.state, regressions).next_trial().absent_without_faults == (TWICE,)
    assert not Search(subjects, new_state(subjects, 1), regressions).next_trial().absent_without_faults


@pytest.mark.long
@pytest.mark.parametrize("suspect", [SELECT, None])
def test_a_wrong_guess_is_never_saved_and_halving_finds_the_step(tmp_path, suspect):
    search = search_of(tmp_path)
    while next(search.targeted_trials(), None):
        play(search, duplicates_at_commit, suspect, runs=1)
        for finding in search.state.findings:  # the budget may end after any run
            assert COMMIT in finding.best.choice.faults
            is_confirmed = finding.best.choice.faults == [COMMIT]
            assert bool(saved_case(search, tmp_path).absent_without_faults) is is_confirmed
            assert ("could not isolate the message" in finding.reproduction) is not is_confirmed
    assert search.state.findings[0].isolation.is_confirmed


@pytest.mark.long
@pytest.mark.parametrize(
    ("system", "faults", "reason"),
    [
        (lambda faults: [LOST], 0, "the finding also occurs without any fault"),
        (
            lambda faults: [LOST] * (COMMIT in faults and SELECT in faults),
            5,
            "no single message reproduced the finding",
        ),
        (
            lambda faults: [LOST] if faults else RunOutcome("unknown", "", ""),
            1,
            "the run without faults proved nothing",
        ),
        (
            lambda faults: [LOST] if faults else RunOutcome("violation", "", "", ["no progress"], has_doubts=True),
            1,
            "the run without faults proved nothing",
        ),
    ],
)
def test_a_step_that_cannot_be_isolated_is_not_named(tmp_path, system, faults, reason):
    search = search_of(tmp_path)
    play(search, system, COMMIT)
    assert not list(search.targeted_trials())
    assert search.state.findings[0].reproduction.endswith(f"could not isolate the message: {reason}")
    case = saved_case(search, tmp_path)
    assert (len(case.nemesis.streams), case.absent_without_faults) == (faults, [])


@pytest.mark.slow
def test_the_client_is_checked_with_as_many_replicas_as_the_search_uses(tmp_path):
    (tmp_path / "store.yaml").write_text(STORE_DESCRIPTION)
    (subject,) = subjects_of(tmp_path / "store.yaml")
    assert subject.case_for_client_check.replicas == 3 != subject.cases[0].replicas


@pytest.mark.long
def test_a_milder_anomaly_does_not_stand_in_for_a_lost_write(tmp_path):
    search = search_of(tmp_path)
    trial = search.patterns.first_pass()[0]
    search.record(trial, RunOutcome("violation", "lost", "run", ["stale read", "lost write"]))
    finding = search.state.findings[0]
    assert not count_attempt(finding.best, finding, trial, RunOutcome("violation", "stale", "run", ["stale read"]))
    case = saved_case(search, tmp_path, 0)
    assert (case.expected_anomalies, case.tolerated_anomalies) == (("lost write",), ("stale read",))


@pytest.mark.long
def test_a_saved_finding_expects_its_own_anomaly_and_tolerates_those_seen_with_it(tmp_path):
    search = search_of(tmp_path)
    play(search, lambda faults: [LOST, *duplicates_at_commit(faults)], COMMIT)
    lost, twice = (saved_case(search, tmp_path, number) for number in range(2))
    assert (lost.expected_anomalies, lost.tolerated_anomalies, lost.absent_without_faults) == ((LOST,), (), [])
    assert (twice.expected_anomalies, twice.tolerated_anomalies, twice.absent_without_faults) == (
        (TWICE,),
        (LOST,),
        [TWICE],
    )


@pytest.mark.long
def test_a_run_without_faults_that_proves_nothing_is_repeated_with_a_light_load(tmp_path):
    search = search_of(tmp_path)
    trial = search.next_trial()
    search.record(trial, replace(outcome_of(trial, [LOST]), operations=100))
    control = search.next_trial()
    assert control.choice.load == trial.choice.load
    search.record(control, RunOutcome("unknown", "the workers were still busy", ""))
    control = search.next_trial()
    assert control.purpose == "control"
    assert control.choice.load.rate_per_second * control.choice.seconds == 300


@pytest.mark.long
def test_the_guess_of_an_earlier_version_is_withdrawn(tmp_path):
    search = search_of(tmp_path)
    play(search, duplicates_at_commit, runs=2)
    stored = search.state.model_dump(
        mode="json", exclude={"sightings": True, "findings": {0: {"isolation", "accompanying", "anchor"}}}
    )
    (finding,) = stored["findings"]
    finding |= {"step_run": "each message of a request is lost", "sentence": "It was created twice: a guess.\nFact."}
    guess = search.state.findings[0].best.choice.with_faults("a guess", [SELECT])
    finding["best"] = {"entry": search.subjects[0].campaign(guess)}
    stored["runs"][1]["reason"] = finding["sentence"]
    state = read_state(json.dumps({**stored, "format": 1}).encode(), search.subjects)
    add_missing_damage(state)
    search = Search([search.plans[0].subject], state)
    assert search.state.findings[0].sentence == "It was created twice.\nFact."
    assert search.state.tally(0).reason == "run 2: It was created twice."
    play(search, duplicates_at_commit)
    assert search.state.findings[0].best.choice.faults == [COMMIT]


@pytest.mark.long
@pytest.mark.parametrize(("key", "resends"), [("{request_id}", True), ("request_id", False)])
def test_a_request_is_resent_only_if_it_has_an_id(tmp_path: Path, key: str, resends: bool) -> None:
    assert next(search_of(tmp_path, key).targeted_trials()).choice.load.resend is resends


def violation(*findings):
    return CheckResult(findings[0].checker, "violation", "", list(findings))


def injection(is_effective=True):
    fault = {"process": "nemesis", "fault": "kill", "number": 1}
    return [
        {**fault, "type": "invoke", "f": "inject", "time": 20},
        {**fault, "type": "ok", "f": "inject", "time": 31, "applied": 30, "evidence": {"effective": is_effective}},
        {**fault, "type": "invoke", "f": "heal", "time": 39},
        {**fault, "type": "ok", "f": "heal", "time": 41, "applied": 40},
    ]


@pytest.mark.slow
def test_the_timing_suggests_the_step_that_hit_a_request_or_followed_it(tmp_path):
    def step(number, *failed):
        return {
            **TriedStep(number, f"step {number}", 100 * number + 50, [], failed).as_event(),
            "time": 100 * number + 90,
        }

    def about(anomaly, called):
        return Finding("records", anomaly, "Headline.", operations=[{"call": called}, {"call": 900}])

    history = [watched_request(EXCHANGES), *injection(), step(0, "paid"), step(1, "shipped"), step(2, "paid")]
    checks = [violation(about(TWICE, 10), about(TWICE, 160), about(LOST, 20), about("failed write seen", 800))]
    checks.append(violation(Finding("assertions", "failed assertion", "It failed.", assertion="paid")))
    spec = spec_of(tmp_path, [COMMIT, SELECT, COMMIT], [TWICE, LOST])
    suspects = {
        name: found.step and found.step.stream for name, found in attribute_findings(spec, checks, history).items()
    }
    assert suspects == {TWICE: 1, LOST: 0, "failed write seen": None, "failed assertion": 2}
    assert name_confirmed_step(spec, checks, history) == checks


@pytest.mark.slow
@pytest.mark.parametrize(
    ("absent", "is_effective", "evident_at", "is_named"),
    [([TWICE], True, 90, True), ([], True, 90, False), ([TWICE], False, 90, False), ([TWICE], True, 5, False)],
)
def test_only_a_confirmed_step_is_named(tmp_path, absent, is_effective, evident_at, is_named):
    # This is the event of earlier versions, which lacks the fault, the target and the step.
    step = {"process": "harness", "f": "request step", "value": "it was lost", "stream": 0, "began": 10, "time": 50}
    history = [*injection(is_effective), {**step, "retried_by": ["client"], "failed_assertions": []}]
    findings = Finding("records", LOST, "Lost."), Finding("records", TWICE, "Twice.\nFact.", prefix_end=evident_at)
    (check,) = name_confirmed_step(spec_of(tmp_path, [COMMIT], absent), [violation(*findings)], history)
    named = [snapshot("The order was created twice: it was lost, and the client tried again.\nFact."), "Lost."]
    assert [finding.sentence for finding in check.findings] == (named if is_named else ["Lost.", "Twice.\nFact."])


@pytest.mark.slow
def test_a_step_is_named_if_its_clean_stop_had_to_kill(tmp_path):
    step = {"process": "harness", "f": "request step", "value": "it was lost", "stream": 0, "began": 10, "time": 50}
    restart = [{**event, "fault": "restart"} for event in injection(is_effective=False)]
    restart[1]["evidence"]["measurements"] = [{"was_killed": True}]
    history = [*restart, {**step, "retried_by": ["client"], "failed_assertions": []}]
    finding = Finding("records", TWICE, "Twice.", prefix_end=90)
    (check,) = name_confirmed_step(spec_of(tmp_path, [COMMIT], [TWICE]), [violation(finding)], history)
    assert "it was lost" in check.findings[0].sentence


@pytest.mark.slow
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
    history = [*injection(), {**step.as_event(), "time": 50}]
    creates = [{"type": "ok", "call": time - 4, "return": time} for time in acknowledged]
    findings = [Finding("records", "lost element", "Lost.", operations=[create]) for create in creates]
    (check,) = name_confirmed_step(spec_of(tmp_path, [COMMIT], [LOST]), [violation(*findings)], history)
    assert check.findings[0].sentence == f"The order was acknowledged but lost: {cause}."


@pytest.mark.long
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
    assert not {"the leader is replaced", "one replica connects two sides"} & {
        *search.plans[0].reason_by_skipped_pattern
    }

    exchanges = [Exchange("client", "api", "", 1), Exchange("api", "store", "", 1)]
    exchanges += [Exchange("api", "api", "", 1)] * do_replicas_talk
    search.record(next(search.targeted_trials()), RunOutcome("valid", "", "", exchanges=exchanges))
    (plan,) = search.plans
    assert plan.pattern_names[:3] == ["store is isolated", "store is paused", "store is killed"]
    assert Search(subjects, search.state).plans[0].pattern_names == plan.pattern_names
    assert "leader" not in " ".join(map(plan.describe, plan.pattern_names))
    faults = [item for trial in search.patterns.first_pass() for item in trial.choice.faults]
    isolated = {item["partition"]["target"] for item in faults if "partition" in item}
    assert isolated == ({"store", "one", "n1", "n2"} if do_replicas_talk else {"store"})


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


@pytest.mark.slow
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


@pytest.mark.long
@pytest.mark.parametrize(("image", "is_store"), [("ghcr.io/shopify/toxiproxy:2.13.0", True), ("postgres", False)])
def test_a_store_behind_its_own_toxiproxy_is_no_application(tmp_path: Path, image: str, is_store: bool) -> None:
    services = {"store": {"image": "a", "deploy": {"replicas": 3}}, "other": {"image": image}}
    (tmp_path / "compose.yaml").write_text(json.dumps({"services": services}))
    operations = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}}
    description = {"compose": "compose.yaml", "replicas": ["store"], "http": {"port": 80, "operations": operations}}
    (tmp_path / "store.yaml").write_text(json.dumps(description))
    subjects = subjects_of(tmp_path / "store.yaml")
    (plan,) = Search(subjects, new_state(subjects, 1)).plans
    assert bool(step_runs(plan, ())) != is_store
    assert can_be_measured(plan) == is_store

    (tmp_path / "plan.yaml").write_text("{systems: store.yaml, faults: [kill: {target: one}]}")
    subjects = subjects_of(tmp_path / "plan.yaml")
    (plan,) = Search(subjects, new_state(subjects, 1)).plans
    assert bool(point_run(plan, "one replica crashes at each point", 10, 1)) == is_store
