"""The key `require` of a campaign: its forms, its errors, and its effect on a whole run."""

from __future__ import annotations

import json
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

from rashomon.checking.checkers.run.machine_delays import MachineDelays
from rashomon.cli.explore_simulated import load_simulated_cases
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.engine.machine_watch import watch_machine
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocol import Outcome
from rashomon.node.protocols.raft import Raft
from rashomon.search.real.candidates import smaller_versions
from rashomon.search.real.pattern_search import randomized_run
from rashomon.search.real.plan import Plan
from rashomon.search.real.search import Search
from rashomon.search.real.state import SearchState
from rashomon.search.real.trials import RunOutcome
from rashomon.simulation.explore.exploration import CaseResult
from rashomon.simulation.explore.simulate_and_check import ExploredRun, explore_run, findings_of
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.shrink.shrink import shrink
from tests.support.search_runs import (
    no_required_kinds,  # noqa: F401
    subjects_of,
)

CASE = """\
cluster: simulated
systems: raft
replicas: 3
duration_seconds: 4
recovery_seconds: 3
clients: {rate_per_second: 40, timeout_seconds: 0.5}
faults: {kill: {target: leader, at_seconds: [1], for_seconds: 2}}
"""


def load(tmp_path, text, case=CASE):
    path = tmp_path / "limits.yaml"
    path.write_text(f"{case}{text}\n")
    return load_campaign(path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("typed", "clean"),
    [
        *(
            (f"failover_seconds: {text}", "failover_seconds: 3")
            for text in ("3s", "3 s", "'3'", "3000ms", "3e0", "3 Seconds")
        ),
        ("outage_seconds: 2min", "outage_seconds: 120"),
        ("reads: {p95_ms: 0.2s}", "reads: {p95_ms: 200}"),
        ("success_rate: 99.9%", "success_rate: 0.999"),
        ("all_replicas_recover: false", ""),
    ],
)
def test_a_limit_may_have_a_unit(tmp_path, typed, clean):
    assert load(tmp_path, f"require: {{{typed}}}") == load(tmp_path, f"require: {{{clean}}}")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("require: {failover_seconds: }", "`failover_seconds` has no number"),
        ("require: {failover_seconds}", "`failover_seconds` has no number"),
        *(
            (f"require: {{outage_seconds: {value}}}", "give a number of seconds above 0")
            for value in ("-1", "0", ".nan", ".inf", "true", "fast", "3%", "[3]", "<3", "1e999")
        ),
        ("require: {success_rate: 90}", "cannot be 90: give a fraction above 0 and at most 1"),
        ("require: {failover_seconds:3}", "write `failover_seconds: 3`"),
        ("require: {failover: 3}", "did you mean 'failover_seconds'?"),
        ("require: {reads: {p95: 3}}", "did you mean 'p95_ms'?"),
        ("require: {reads: {all_replicas_recover: true}}", "belongs directly under `require`"),
        ("require: {all_replicas_recover: }", "has no value"),
        ("require: {all_replicas_recover: 3}", "valid boolean"),
        *((f"require: {value}", "as in `{failover_seconds: 3}`") for value in ("", "3", "[failover_seconds: 3]")),
        ("checks: {options: {availability: {max_outage_seconds: 3}}}", "`require: {outage_seconds: 5}`"),
        ("checks: {max_outage_seconds: 3}", "`require: {outage_seconds: 5}`"),
        ("checks: {require: {p95_ms: 3}}", "`require` belongs next to `checks`"),
        ("failover_seconds: 3", "`require: {failover_seconds: 3}`"),
        ("cases: [{slo: {p95_ms: 3}}]", "under the case's key `require`"),
    ],
)
def test_a_mistake_is_reported_with_its_line(tmp_path, text, message):
    with pytest.raises(BadInput, match=r"limits\.yaml:8: ") as raised:
        load(tmp_path, text)
    assert message in str(raised.value)


@pytest.mark.slow
def test_a_case_inherits_replaces_or_lifts_the_limits(tmp_path):
    text = "require: {failover_seconds: 3}\ncases: [{}, {require: {writes: {p95_ms: 9}}}, {require: {}}]"
    cases = load(tmp_path, text)
    assert [list(case.require.numeric_limits()) for case in cases] == [
        [("failover_seconds", "all", 3)],
        [("p95_ms", "writes", 9)],
        [],
    ]
    assert [checker_names(case)[-1] for case in cases] == ["requirements", "requirements", "liveness"]
    _, replacing, lifting = cases
    assert "require" not in lifting.as_yaml()
    replacing.save(tmp_path / "run.yaml")
    assert read_spec(tmp_path) == replacing


@pytest.mark.parametrize(
    ("workload", "f", "value", "is_read"),
    [
        ("register", "read", None, True),
        ("register", "cas", [1, 1], False),
        ("set", "contains", 1, True),
        ("queue", "dequeue", None, False),
        ("list-append", "transaction", [["r", "x", None]], True),
        ("list-append", "transaction", [["r", "x", None], ["append", "x", 1]], False),
    ],
)
def test_a_workload_tells_reads_from_writes(workload, f, value, is_read):
    assert WORKLOADS[workload].is_read({"f": f, "key": "", "value": value}) == is_read


def test_the_model_names_the_reads_if_the_state_machine_does_not():
    class Custom(WORKLOADS["queue"]):
        model = "auction"

    assert [Custom.is_read({"f": f, "key": "", "value": None}) for f in ("look", "bid")] == [True, False]


def test_the_harness_records_when_it_wakes_up_late():
    class History(list):
        time = 0

        def now(self):
            return self.time

    history = History()
    task = watch_machine(history)
    next(task)
    for milliseconds in (11, 311, 322):
        history.time = milliseconds * 1_000_000
        task.send(False)
    with pytest.raises(StopIteration):
        task.send(True)
    assert MachineDelays(history).within(0, 10**9) == 290_000_000


def failover_in(path):
    """Compute the failover time from a history file, without the code under test."""
    events = [json.loads(line) for line in path.read_text().splitlines()]
    killed, called = next(event["applied"] for event in events if "applied" in event), {}
    for event in events:
        is_write = event["f"] == "write" or (event["f"] == "cas" and event.get("result"))
        if event["type"] == "invoke":
            called[event["process"]] = event["time"]
        elif event["type"] == "ok" and is_write and called[event["process"]] > killed:
            return (event["time"] - killed) / 1e9
    raise AssertionError("no write succeeded after the kill")


@pytest.mark.long
def test_a_broken_limit_fails_the_build(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    every_limit = "failover_seconds: 3, outage_seconds: 5, p95_ms: 900, success_rate: 0.5, all_replicas_recover: true"
    load(
        tmp_path,
        f"""cases:
  - require: {{{every_limit}}}
  - {{require: {{failover_seconds: 0.05}}, expect: {{violation: slow failover}}, seeds: 2}}
  - {{require: {{failover_seconds: 0.05}}, checks: {{checkers: [linearizable]}}, seeds: 3}}""",
    )
    outcome = CliRunner().invoke(main, ["run", "limits.yaml", "-v"])
    assert outcome.exit_code == 1, outcome.output
    directories = sorted(tmp_path.glob("results/limits/*-seed-?"), key=lambda path: path.name[-1])
    results = [json.loads((directory / "results.json").read_text()) for directory in directories]
    assert [(result["verdict"], result["as_expected"]) for result in results] == [
        ("valid", True),
        ("violation", True),
        ("violation", False),
    ]
    for directory, result in zip(directories, results, strict=True):
        assert result["failover_seconds"] == pytest.approx(failover_in(directory / "history.jsonl"), abs=0.001)
        assert f"{result['failover_seconds']:.2f} s" in (directory / "report.html").read_text()
        assert f"failover: {result['failover']}" in outcome.output
    assert (
        results[2]["headline"]
        == f"The wait for a write took {results[2]['failover_seconds']:.2f} s, but the limit is 0.05 s"
    )
    (failure,) = ElementTree.parse(tmp_path / "results/limits/junit.xml").iter("failure")
    assert results[2]["headline"] in failure.get("message")
    assert [CliRunner().invoke(main, ["check", str(directory)]).exit_code for directory in directories] == [0, 1, 1]


@pytest.mark.long
def test_the_simulators_liveness_test_is_not_an_outage(tmp_path):
    case = CASE.replace("faults: {kill", "# {kill")
    for spec in load(tmp_path, "require: {outage_seconds: 0.2, success_rate: 1}\nseeds: [1, 2, 3]", case):
        outcome = explore_run(spec, 2 * spec.seed + 1)
        assert (outcome.findings, outcome.undecided) == ((), ())


@pytest.mark.long
def test_exploring_and_shrinking_keep_the_cluster_that_the_limits_describe(tmp_path):
    (case,) = load(tmp_path, "require: {failover_seconds: 0.3}")
    assert not generate_run(case, 2).require
    spec = generate_run(case, 3)
    assert spec.differs_only_by_seed(case)
    result = shrink(spec, max_attempts=15)
    assert result.finding.kind.anomaly == "slow failover"
    assert result.after.operations < result.before.operations
    assert (result.spec.replicas, result.spec.system, result.spec.clients) == (3, case.system, case.clients)


def test_exploring_adds_no_replicas_or_faults_to_a_case_with_limits(tmp_path):
    (case,) = load(tmp_path, "require: {p95_ms: 50}", "cluster: simulated\nsystems: raft\n")
    (explored,) = load_simulated_cases(tmp_path / "limits.yaml")
    assert generate_run(explored, 3).differs_only_by_seed(case)
    result = CaseResult(explored, first_seed=1)
    result.add(1, ExploredRun())
    assert "the limits were checked only for odd seeds" in result.reason


def real_subject(tmp_path, text):
    description = 'run: exec true\nhttp: {port: 8000, operations: {read: {request: "GET /{key}", result: ""}, '
    (tmp_path / "store.yaml").write_text(description + 'write: {request: "PUT /{key}", body: "{value}"}}}\n')
    (case,) = load(tmp_path, "require: {outage_seconds: 3}", f"systems: store.yaml\n{text}\n")
    (subject,) = subjects_of(tmp_path / "limits.yaml")
    return case, subject


@pytest.mark.slow
@pytest.mark.parametrize("faults", ["faults: {ours: [kill]}", ""])
def test_a_search_in_a_real_system_limits_only_the_runs_of_the_case_as_written(tmp_path, faults):
    case, subject = real_subject(tmp_path, faults)
    plan = Plan(subject, 1)
    choices = [randomized_run(plan, ["register"], number).choice for number in range(7)]
    assert [number for number, choice in enumerate(choices) if choice.has_limits] == [0, 3, 6]
    for choice in choices[::3]:
        spec = plan.subject.case(choice)
        for key in ("replicas", "system", "workload", "clients", "duration_seconds", "require"):
            assert getattr(spec, key) == getattr(case, key)
        assert [fault.at_seconds for fault in planned_injections(spec.model_copy(update={"seed": case.seed}))] == [
            fault.at_seconds for fault in planned_injections(case)
        ]
    assert all(choice.has_limits for _, choice in smaller_versions(choices[0]))


@pytest.mark.long
@pytest.mark.parametrize("verdict", ["valid", "unknown"])
@pytest.mark.usefixtures("no_required_kinds")
def test_a_search_in_a_real_system_cannot_pass_limits_that_no_run_verified(tmp_path, verdict):
    search = Search([real_subject(tmp_path, "workloads: register")[1]], SearchState(fingerprint="", seed=1))
    for outcome in (verdict, "valid", "valid"):
        search.record(search.next_trial(), RunOutcome(outcome, "", "", set_aside="limits"))
    assert search.outcome().verdict == verdict


def test_a_replica_that_rejects_everything_after_its_restart_has_not_recovered(tmp_path, monkeypatch):
    (spec,) = load(tmp_path, "require: {all_replicas_recover: true}\nsimulation: {liveness_seconds: 0}")
    first_instances, on_request = {}, Raft.on_request
    initialize = Raft.__init__

    def remember(self, *arguments, **options):
        initialize(self, *arguments, **options)
        first_instances.setdefault(self.io.id, self)

    def reject_after_restart(self, request):
        if first_instances[self.io.id] is self:
            return on_request(self, request)
        return self.io.reply(request, Outcome.fail("still loading"))

    monkeypatch.setattr(Raft, "__init__", remember)
    monkeypatch.setattr(Raft, "on_request", reject_after_restart)
    (finding,) = findings_of(spec)
    assert finding.kind.anomaly == "replica not recovered"
    assert finding.sentence.startswith("n1 did not recover")
    assert "still loading" in finding.sentence
