"""Final reads wait for replicas, and are repeated while a write is missing. The stores are simulated, so waiting is quick."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot
from pydantic import Field

from rashomon import check
from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.isolation.durability import find_missing_writes
from rashomon.checking.checkers.run.conditions import DATA_SEEN_AGAIN, recorded_conditions
from rashomon.checking.checkers.run.final_reads import LAST_ROUND, REPEATING, final_reads_begin, harness_events
from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.checkers.run.liveness import SILENT, observation
from rashomon.checking.history.events import FINAL_READS, HARNESS
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.node.protocol import Outcome, ProtocolOptions
from rashomon.simulation.explore.simulate_and_check import FindingKind
from rashomon.simulation.shrink.shrink import shrink
from rashomon.simulation.simulator.run import simulate, write_result
from tests.support.broken_stores import Correct, ForgetsOnRestart
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast

RECOVERY_SECONDS = 30
TRANSACTION_WORKLOADS = ["list-append", "rw-register", "bank"]


class Options(ProtocolOptions):
    seconds: float = Field(default=10.0, description="how long the trouble lasts after a restart")


class Restarting(Correct):
    """Knows whether it was restarted less than `seconds` ago. It reports no digest, like a system that is not built in."""

    Options = Options

    def recover(self, records):
        self.records, self.is_starting = records, bool(records)
        self.io.append({"effect": None})
        if self.is_starting:
            self.io.set_timer("started", self.options.seconds)

    def on_timer(self, name):
        self.is_starting = False
        super().recover(self.records)

    def status(self):
        return {**super().status(), "digest": ""}


class LoadsItsDataLate(Restarting):
    """After a restart it serves reads from an empty state, and rejects writes."""

    def on_request(self, request):
        if self.is_starting and not self.machine.is_query(request.operation):
            self.io.reply(request, Outcome.fail("starting"))
        else:
            super().on_request(request)


class Proxies(Restarting):
    """All replicas pass requests on to n1, except while they start."""

    def on_request(self, request):
        if self.is_starting:
            self.while_starting(request)
        elif self.io.id == "n1":
            super().on_request(request)
        else:
            self.waiting = {**getattr(self, "waiting", {}), request.token: request}
            self.io.send("n1", {"token": request.token, "operation": request.operation})

    def while_starting(self, request):
        self.io.reply(request, Outcome.fail("starting"))

    def on_message(self, sender, message):
        if "operation" in message:
            self.io.send(sender, {"token": message["token"], "result": self.machine.apply(message["operation"])})
        elif request := getattr(self, "waiting", {}).get(message["token"]):
            self.io.reply(request, Outcome.ok(message["result"]))


class HangingProxies(Proxies):
    def while_starting(self, request):
        pass


class ThirdNeverServes(Proxies):
    def on_request(self, request):
        if self.io.id != "n3":
            super().on_request(request)


class Standbys(Proxies):
    """n2 is a standby from the start, and n3 becomes one when it restarts. Neither names a leader."""

    error = "{} is a standby"
    roles = ("replica",)
    leader_role = "replica"

    def on_request(self, request):
        if self.io.id == "n2" or self.records:
            self.io.reply(request, Outcome.fail(self.error.format(self.io.id)))
        else:
            super().on_request(request)


class StandbysWithoutSessions(Standbys):
    error = "cannot connect: the session of {} is read-only"


class ClientCrashesOnMissingKeys(Restarting):
    def on_request(self, request):
        if request.operation["f"] == "read" and self.machine.execute(request.operation).result is None:
            self.io.reply(request, Outcome.info("KeyError (mistake in client.py:9)"))
        else:
            super().on_request(request)


class ThirdIsAlwaysStarting(Proxies):
    def on_request(self, request):
        if self.io.id == "n3":
            self.while_starting(request)
        else:
            super().on_request(request)


class RejectsReadsAfterRestart(Restarting):
    def on_request(self, request):
        if self.is_starting and self.machine.is_query(request.operation):
            self.io.reply(request, Outcome.fail("cannot read"))
        else:
            super().on_request(request)


def spec_for(tmp_path, system, workload="register", replicas=1, victim="n1", options="{}", more=""):
    name = system if isinstance(system, str) else f"{system.__module__}:{system.__name__}"
    (tmp_path / "campaign.yaml").write_text(
        f"systems: {{'{name}': {options}}}\nworkloads: {workload}\ncluster: simulated\nreplicas: {replicas}\n"
        f"duration_seconds: 4\nrecovery_seconds: {RECOVERY_SECONDS}\nsimulation: {{liveness_seconds: 0}}\n"
        f"clients: {{concurrency: 6, rate_per_second: 60, mode: pinned}}\n"
        f"faults: {{kill: {{target: {victim}, at_seconds: [3], for_seconds: 1}}}}\n{more}"
    )
    (spec,) = load_campaign(tmp_path / "campaign.yaml")
    return spec


class Run:
    def __init__(self, spec, events=None):
        print("seed", spec.seed)
        self.events = simulate(spec).events if events is None else events
        without = set(SIMULATION_CHECKERS) - {"liveness"}
        results = run_checkers(make_checkers(spec, without=without), self.events, check_options(spec, Limits(jobs=1)))
        self.results = {result.checker: result for result in results}
        self.begin = final_reads_begin(self.events)
        self.final = [event for event in self.events[self.begin :] if isinstance(event["process"], int)]
        self.seconds = (self.final[-1]["time"] - self.events[self.begin]["time"]) / 1e9
        self.silent = self.results["liveness"].statistics.get("silent_replicas", [])

    def keys_read_on(self, replica):
        return {event["key"] for event in self.final if event["type"] == "ok" and event["replica"] == replica}


@pytest.mark.slow
@pytest.mark.parametrize("system", first_is_fast([Proxies, HangingProxies]))
def test_a_replica_that_comes_back_late_is_waited_for_and_read(tmp_path, system):
    run = Run(spec_for(tmp_path, system, replicas=3, victim="n3"))
    assert run.keys_read_on("n3") == run.keys_read_on("n1") != set()
    assert run.seconds < RECOVERY_SECONDS / 2
    assert run.silent == []


@pytest.mark.slow
@pytest.mark.parametrize("system", [Proxies, HangingProxies])
def test_a_replica_that_never_comes_back_is_named(tmp_path, system):
    run = Run(spec_for(tmp_path, system, replicas=3, victim="n3", options="{seconds: 1000}"))
    assert run.silent == ["n3"]
    assert run.seconds >= RECOVERY_SECONDS - 1
    assert (run.results["liveness"].verdict, run.results["conditions"].verdict) == ("valid", "violation")
    assert snapshot("n3 served no operation after healing") in wording(run.results["liveness"].sentence)


@pytest.mark.slow
def test_a_replica_that_never_served_is_named_but_not_waited_for(tmp_path):
    run = Run(spec_for(tmp_path, ThirdNeverServes, replicas=3, victim="n2", options="{seconds: 0.01}"))
    assert run.silent == ["n3"]
    assert run.seconds < 5


@pytest.mark.slow
@pytest.mark.parametrize("system", first_is_fast([Standbys, StandbysWithoutSessions]))
def test_a_replica_that_has_become_a_standby_is_not_waited_for(tmp_path, system):
    assert Run(spec_for(tmp_path, system, replicas=3, victim="n3")).seconds < 5


@pytest.mark.slow
def test_a_former_leader_that_names_the_leader_is_neither_waited_for_nor_named(tmp_path):
    run = Run(spec_for(tmp_path, "raft", replicas=3, victim="leader"))
    assert (run.silent, run.results["linearizable"].verdict) == ([], "valid")
    assert run.seconds < 5


@pytest.mark.slow
def test_a_write_that_appears_late_is_not_lost(tmp_path):
    result = Run(spec_for(tmp_path, LoadsItsDataLate, "{register: {cas: 0}}")).results["linearizable"]
    assert (result.verdict, result.gone) == ("violation", "")
    assert {finding.anomaly for finding in result.findings} == {"stale read"}


@pytest.mark.long
def test_a_write_that_stays_missing_is_lost(tmp_path):
    run = Run(spec_for(tmp_path, LoadsItsDataLate, "{register: {cas: 0}}", options="{seconds: 1000}"))
    assert "were lost" in run.results["linearizable"].gone
    assert run.seconds >= RECOVERY_SECONDS


@pytest.mark.slow
def test_the_wait_ends_when_all_replicas_report_the_same_state(tmp_path):
    run = Run(spec_for(tmp_path, ForgetsOnRestart))
    assert "were lost" in run.results["linearizable"].gone
    assert run.seconds < 5


@pytest.mark.slow
@pytest.mark.parametrize("workload", TRANSACTION_WORKLOADS)
def test_transactions_that_appear_late_are_stale_reads_which_are_listed_as_allowed(tmp_path, workload):
    # Without a minimum of operations, the final reads begin although no write works yet.
    run = Run(spec_for(tmp_path, LoadsItsDataLate, workload, more="minimum_operations: 0"))
    result = run.results["isolation"]
    assert (result.verdict, result.findings, result.gone) == ("valid", [], "")
    assert {finding.anomaly for finding in result.allowed} == {"stale read"}
    assert REPEATING in harness_events(run.events, run.begin)


@pytest.mark.long
@pytest.mark.parametrize("workload", TRANSACTION_WORKLOADS)
def test_transactions_that_stay_missing_are_lost_though_they_are_serializable(tmp_path, workload):
    checks = "checks: {options: {isolation: {level: serializable}}}"
    run = Run(spec_for(tmp_path, LoadsItsDataLate, workload, options="{seconds: 1000}", more=checks))
    result = run.results["isolation"]
    assert (result.verdict, [finding.anomaly for finding in result.findings]) == ("violation", ["lost write"])
    assert "serializable" in result.statistics["demand"] and "satisfy" not in result.sentence
    assert "on n1" in result.findings[0].sentence
    assert run.seconds >= RECOVERY_SECONDS


@pytest.mark.long
@pytest.mark.parametrize(("workload", "checker"), [("list-append", "isolation"), ("causal", "convergent")])
def test_a_run_that_ends_while_writes_are_missing_is_not_valid(tmp_path, workload, checker):
    spec = spec_for(tmp_path, LoadsItsDataLate, workload, options="{seconds: 1000}")
    whole = Run(spec)
    cut = whole.events[: harness_events(whole.events, whole.begin)[LAST_ROUND]]
    assert "lost write" not in [finding.anomaly for finding in Run(spec, cut).results[checker].findings]
    assert Run(spec, cut).results[checker].verdict != "valid"


@pytest.mark.long
def test_a_run_that_ends_while_writes_are_missing_reports_none_as_lost(tmp_path):
    spec = spec_for(tmp_path, LoadsItsDataLate, "{register: {cas: 0}}", options="{seconds: 1000}")
    whole = Run(spec)
    cut = whole.events[: harness_events(whole.events, whole.begin)[LAST_ROUND]]
    assert Run(spec, cut).results["linearizable"].gone == ""


@pytest.mark.long
@pytest.mark.parametrize("model", ["read-uncommitted", "serializable", "isolation"])
def test_a_stored_run_that_lost_a_write_is_a_violation_whichever_level_is_named(tmp_path, model):
    spec = spec_for(tmp_path, LoadsItsDataLate, "list-append", options="{seconds: 1000}")
    write_result(tmp_path, simulate(spec))
    spec.save(tmp_path / "run.yaml")
    result = check(tmp_path, model)
    assert (result.verdict, result.findings[0].anomaly) == ("violation", "lost write")
    assert snapshot("found the write on no replica") in wording(result.findings[0].sentence)


@pytest.mark.long
@pytest.mark.parametrize(("workload", "checker"), [("list-append", "isolation"), ("causal", "convergent")])
@pytest.mark.parametrize(("error", "is_lost"), [("IndexError (mistake in client.py:9)", False), ("TimeoutError", True)])
def test_a_write_is_not_lost_if_the_client_fails_to_read_another_replica(tmp_path, workload, checker, error, is_lost):
    spec = spec_for(tmp_path, LoadsItsDataLate, workload, options="{seconds: 1000}")
    whole = Run(spec)
    events = list(whole.events)
    for number, read in enumerate(event for event in whole.final if event["type"] == "invoke"):
        call = {**read, "process": 10_000 + number, "replica": "n2", "time": events[-1]["time"]}
        events += [call, {**call, "type": "info", "error": error}]
    result = Run(spec, [{**event, "index": index} for index, event in enumerate(events)]).results[checker]
    assert ("lost write" in [finding.anomaly for finding in result.findings]) == is_lost
    assert result.verdict != "valid"


@pytest.mark.slow
def test_an_operation_on_which_the_client_crashes_is_not_waited_for(tmp_path):
    assert Run(spec_for(tmp_path, ClientCrashesOnMissingKeys, options="{seconds: 0.01}")).seconds < RECOVERY_SECONDS - 1


def test_a_write_is_missing_if_the_register_holds_the_value_that_it_replaced():
    def transaction(process, outcome, *steps):
        event = {"process": process, "f": "transaction", "key": "", "value": list(steps), "replica": "n1"}
        return [{**event, "type": "invoke"}, {**event, "type": outcome, "result": list(steps)}]

    history = transaction(0, "info", ["w", "x", 1]) + transaction(1, "ok", ["r", "x", 1], ["w", "x", 2])
    history.append({"process": HARNESS, "type": "info", "f": "note", "value": FINAL_READS})
    assert [write.value for write in find_missing_writes(history + transaction(2, "ok", ["r", "x", 1]))] == [2]
    assert find_missing_writes(history + transaction(2, "ok", ["r", "x", 2])) == []


@pytest.mark.slow
def test_without_a_leader_no_error_makes_a_replica_a_standby(tmp_path):
    run = Run(spec_for(tmp_path, ThirdIsAlwaysStarting, replicas=3, victim="n2"))
    assert run.silent == ["n3"]
    assert run.keys_read_on("n2")


@pytest.mark.slow
def test_waiting_for_one_replica_is_no_outage(tmp_path):
    run = Run(spec_for(tmp_path, HangingProxies, replicas=3, victim="n3", options="{seconds: 1000}"))
    _, end = run.results["availability"].statistics["longest_unavailable_window"]
    assert end <= round(run.events[run.begin]["time"] / 1e9, 3)


@pytest.mark.long
@pytest.mark.parametrize("workload", ["register", "list-append"])
@pytest.mark.parametrize("is_verified", [True, False])
def test_a_run_in_which_no_final_read_succeeds_is_unknown(tmp_path, monkeypatch, workload, is_verified):
    monkeypatch.setattr(RunSpec, "verifies_recovery", is_verified)
    spec = spec_for(
        tmp_path, RejectsReadsAfterRestart, workload, options="{seconds: 1000}", more="minimum_operations: 0"
    )
    result = Run(spec).results["conditions" if is_verified else "liveness"]
    assert result.verdict == "unknown"
    assert snapshot("no final read succeeded within 30 s") in wording(result.sentence)
    assert "cannot read" in result.sentence


@pytest.mark.long
def test_a_write_that_only_a_replica_had_which_then_stopped_responding_may_be_lost(tmp_path):
    spec = spec_for(tmp_path, LoadsItsDataLate, "list-append", options="{seconds: 1000}")
    whole = Run(spec)
    lists = {}
    for event in whole.events[: whole.begin]:
        for f, key, value in event["value"] if event["type"] == "ok" and event["f"] == "transaction" else ():
            lists.setdefault(key, []).extend([value] if f == "append" else [])
    call = {**whole.final[0], "process": 10_000, "replica": "n2", "value": [["r", key, None] for key in lists]}
    early_read = [call, {**call, "type": "ok", "result": [["r", key, found] for key, found in lists.items()]}]
    events = [*whole.events[: whole.begin + 1], *early_read, *whole.events[whole.begin + 1 :]]
    result = Run(spec, [{**event, "index": index} for index, event in enumerate(events)]).results["isolation"]
    assert result.verdict == "unknown"
    assert snapshot("n2 had the write and then stopped responding") in wording(result.sentence)


@pytest.mark.long
def test_the_finding_names_the_replicas_that_could_not_be_read(tmp_path):
    spec = spec_for(tmp_path, LoadsItsDataLate, "list-append", options="{seconds: 1000}")
    events = Run(spec).events
    events.append({**observation(SILENT, "", ["n2"]), "index": len(events), "time": events[-1]["time"]})
    assert snapshot("that responded (n2 did not respond)") in wording(
        Run(spec, events).results["isolation"].findings[0].sentence
    )


@pytest.mark.slow
def test_all_keys_of_transactions_are_read_or_the_data_was_not_seen_again(tmp_path):
    def is_met(final_keys):
        spec = spec_for(tmp_path, Correct, f"{{rw-register: {{final_keys: {final_keys}, writes_per_key: 1}}}}")
        return recorded_conditions(simulate(spec).events)[DATA_SEEN_AGAIN]["is_met"]

    assert is_met(10)
    assert not is_met(1)


@pytest.mark.long
def test_allowed_anomalies_have_readable_times(tmp_path):
    (finding, *_) = Run(spec_for(tmp_path, LoadsItsDataLate, "list-append")).results["isolation"].allowed
    assert all(operation["place"].isprintable() for operation in finding.operations)


@pytest.mark.slow
def test_keys_that_are_not_read_prove_nothing(tmp_path):
    spec = spec_for(tmp_path, LoadsItsDataLate, "{list-append: {final_keys: 0}}", options="{seconds: 1000}")
    result, *_ = run_checkers(make_checkers(spec)[:1], simulate(spec).events, check_options(spec))
    assert (result.checker, result.verdict) == ("isolation", "valid")


@pytest.mark.long
def test_earlier_keys_are_read_too(tmp_path):
    workload = "{list-append: {final_keys: 10, writes_per_key: 1}}"
    spec = spec_for(tmp_path, ForgetsOnRestart, workload).model_copy(update={"duration_seconds": 8.0})
    assert Run(spec).results["isolation"].findings[0].anomaly == "lost write"


@pytest.mark.long
@pytest.mark.parametrize("workload", TRANSACTION_WORKLOADS)
def test_lagging_replicas_stay_valid(tmp_path, workload):
    options = "{spread: pull, ttl_seconds: 3}"
    run = Run(spec_for(tmp_path, "read-only-replicas", workload, replicas=3, victim="n3", options=options))
    assert run.results["isolation"].verdict == "valid"
    assert run.results["isolation"].allowed


@pytest.mark.slow
def test_a_run_without_patient_final_reads_reads_each_key_once(tmp_path):
    spec = spec_for(tmp_path, LoadsItsDataLate, "list-append").model_copy(update={"patient_final_reads": False})
    assert "patient_final_reads" not in spec.as_yaml()
    run = Run(spec)
    assert run.seconds < 1
    assert run.results["isolation"].verdict == "unknown", "the writes may be lost or late"


@pytest.mark.long
def test_a_lost_write_can_be_shrunk(tmp_path):
    spec = spec_for(tmp_path, ForgetsOnRestart, "list-append")
    shrunk = shrink(spec, FindingKind("isolation", "lost write"), max_attempts=100)
    assert shrunk.finding.kind.anomaly == "lost write"
    assert (shrunk.after.operations, shrunk.after.faults) == (1, 1)
