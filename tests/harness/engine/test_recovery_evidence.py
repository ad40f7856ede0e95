"""After healing, a run must see its data again on every replica, and the system must work again."""

from __future__ import annotations

import math
import threading

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.run.conditions import CAUGHT_UP, DATA_SEEN_AGAIN, WORKS_AGAIN
from rashomon.checking.checkers.run.final_reads import final_reads_begin
from rashomon.checking.history.events import SavedHistory
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.engine.recovery.evidence import _spread_over_batches
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.systems.by_name import make_system
from rashomon.node.protocol import Outcome
from rashomon.simulation.explore.simulate_and_check import FindingKind
from rashomon.simulation.shrink.shrink import shrink
from tests.support.broken_stores import STAND_INS, Correct

pytestmark = pytest.mark.slow


class Restarted(Correct):
    """Knows whether it was restarted, and which keys it had by then."""

    error = "the data file is missing"

    def recover(self, records):
        super().recover(records)
        self.is_restarted = bool(records) or self.io.now() > 1
        self.old_keys = {record["key"] for record in records}

    def store(self, operation):
        if (effect := self.machine.execute(operation).effect) is not None:
            self.io.append({"effect": effect, "key": operation["key"]})
            self.machine.apply_effect(effect)

    def on_request(self, request):
        if self.is_restarted and self.refuses(request.operation):
            self.io.reply(request, Outcome.info(self.error))
        else:
            super().on_request(request)

    def refuses(self, operation):
        return operation["key"] in self.old_keys


class ClientFailsOnOldKeys(Restarted):
    error = "KeyError (mistake in client.py:9)"


class ReadableLater(Restarted):
    def refuses(self, operation):
        return super().refuses(operation) and self.io.now() < 7


class StaysReadOnly(Restarted):
    def refuses(self, operation):
        return operation["f"] != "read"


class LosesCas(Restarted):
    def refuses(self, operation):
        return operation["f"] == "cas"


class AcceptsOneChangePerKey(Restarted):
    def refuses(self, operation):
        return operation["f"] != "read" and self.machine.execute({**operation, "f": "read"}).result is not None


class SecondRefusesOldKeys(Correct):
    """All replicas share one state, but n2 refuses the keys that it had before its restart."""

    def recover(self, records):
        self.old_keys = {record["key"] for record in records}
        if self.io.id == "n1":
            SecondRefusesOldKeys.shared = type(self.machine)()

    def on_request(self, request):
        if request.operation["key"] in self.old_keys:
            self.io.reply(request, Outcome.fail("status 500"))
        else:
            self.io.append({"key": request.operation["key"]})
            self.io.reply(request, Outcome.ok(self.shared.apply(request.operation)))


class SecondRefusesNewKeys(SecondRefusesOldKeys):
    """After its restart, n2 serves only the keys that it already had, as if replication had stopped."""

    def on_request(self, request):
        if self.old_keys and request.operation["key"] not in self.old_keys:
            self.io.reply(request, Outcome.fail("status 404"))
        else:
            self.io.append({"key": request.operation["key"]})
            self.io.reply(request, Outcome.ok(self.shared.apply(request.operation)))


class RefusesOldLists(Restarted):
    def refuses(self, operation):
        return any(key == "0" for _, key, _ in operation["value"])


class CannotCommit(Restarted):
    def refuses(self, operation):
        return operation["f"] == "poll" and any(self.machine.execute(operation).result.values())


class PollsOnlyFromTheStart(Correct):
    def on_request(self, request):
        if request.operation["f"] == "poll" and any(request.operation["value"].values()):
            self.io.reply(request, Outcome.ok({}))
        else:
            super().on_request(request)


class ForgetsTheFirstKey(Restarted):
    def recover(self, records):
        super().recover([record for record in records if record["key"] != records[0]["key"]])

    def refuses(self, operation):
        return False


class NeverReplicates(Correct):
    pass


class NeverConverges(Correct):
    @classmethod
    def stale_seconds(cls, options):
        return math.inf


def spec_for(directory, system, **keys):
    campaign = {
        "systems": system if isinstance(system, str | dict) else f"{__name__}:{system.__name__}",
        "cluster": "simulated",
        "replicas": 1,
        "duration_seconds": 3,
        "recovery_seconds": 10,
        "clients": {"rate_per_second": 60, "mode": "pinned"},
        "faults": {"kill": {"at_seconds": [2], "for_seconds": 0.2}},
        "simulation": {"liveness_seconds": 0},
        **keys,
    }
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign))
    return load_campaign(directory / "campaign.yaml")[0]


def run(directory, system, **keys):
    return run_quietly(spec_for(directory, system, **keys), directory / "results", threading.Event())[0]


@pytest.mark.long
def test_a_key_that_no_replica_can_read_is_a_violation(tmp_path):
    result = run(tmp_path, Restarted)
    assert (result.verdict, result.unmet, result.anomalies) == ("violation", DATA_SEEN_AGAIN, ["unreadable key"])
    assert result.headline == snapshot("Acknowledged data can no longer be read")
    assert [operation["type"] for operation in result.findings[0].operations] == ["ok", "info", "ok"]
    assert check(result.directory, "register").verdict == "unknown"


def test_a_key_that_becomes_readable_in_time_is_no_violation(tmp_path):
    assert run(tmp_path, ReadableLater).verdict == "valid"


@pytest.mark.long
def test_a_read_that_fails_in_the_client_is_not_blamed_on_the_system(tmp_path):
    result = run(tmp_path, ClientFailsOnOldKeys)
    assert (result.verdict, result.unmet) == ("unknown", DATA_SEEN_AGAIN)


class SlowOnOldKeys(Restarted):
    error = "no answer within 2 s"


def test_a_read_that_times_out_may_only_be_slow(tmp_path):
    result = run(tmp_path, SlowOnOldKeys)
    assert (result.verdict, result.unmet) == ("unknown", DATA_SEEN_AGAIN)


@pytest.mark.long
def test_refusing_after_a_wipe_is_no_violation(tmp_path):
    faults = {
        "both": [{"wipe": {"at_seconds": [0], "for_seconds": 0.2}}, {"kill": {"at_seconds": [2], "for_seconds": 0.2}}]
    }
    result = run(tmp_path, Restarted, faults=faults)
    assert (result.verdict, result.unmet) == ("unknown", DATA_SEEN_AGAIN)
    assert snapshot("a fault destroyed data") in result.reason


@pytest.mark.long
@pytest.mark.parametrize("store", [StaysReadOnly, LosesCas])
def test_a_function_that_never_works_again_is_unknown(tmp_path, store):
    result = run(tmp_path, store)
    assert (result.verdict, result.unmet) == ("unknown", WORKS_AGAIN)


class RejectsCasForAWhile(Restarted):
    """After its restart, it rejects the first 30 compare-and-sets that follow the clients' work."""

    rejected = 0

    def refuses(self, operation):
        is_refused = operation["f"] == "cas" and self.rejected < 30
        self.rejected += is_refused and self.io.now() > 3
        return is_refused


def test_a_rare_function_that_failed_is_tried_again_without_waiting_for_its_turn(tmp_path):
    workload = {"register": {"read": 5, "write": 5, "cas": 1}}
    assert run(tmp_path, RejectsCasForAWhile, workloads=workload).verdict == "valid"


@pytest.mark.long
def test_a_store_that_accepts_only_one_change_per_key_does_not_work_again(tmp_path):
    assert (
        run(tmp_path, AcceptsOneChangePerKey, workloads={"register": {"cas": 0, "odd_values": 0}}).unmet == WORKS_AGAIN
    )


@pytest.mark.parametrize("store", [CannotCommit, PollsOnlyFromTheStart])
def test_consumers_of_a_log_must_get_new_messages(tmp_path, store):
    result = run(tmp_path, store, workloads=STAND_INS["kafka"])
    assert (result.verdict, result.unmet) == ("unknown", WORKS_AGAIN)
    assert snapshot("no poll of a new message succeeded") in result.reason


@pytest.mark.long
@pytest.mark.parametrize("level", ["strict-serializable", "read-committed"])
def test_maelstrom_transactions_get_final_reads_at_every_level(tmp_path, level):
    result = run(tmp_path, RefusesOldLists, workloads={"txn-list-append": {"consistency_models": [level]}})
    assert result.verdict != "valid"


@pytest.mark.long
@pytest.mark.parametrize(
    ("store", "error"), [(SecondRefusesOldKeys, "status 500"), (SecondRefusesNewKeys, "status 404")]
)
def test_a_replica_that_refuses_only_some_keys_has_not_caught_up(tmp_path, store, error):
    faults = {"kill": {"target": "n2", "at_seconds": [2], "for_seconds": 0.2}}
    result = run(tmp_path, store, replicas=3, faults=faults)
    assert (result.verdict, result.unmet) == ("unknown", CAUGHT_UP)
    assert error in result.reason


@pytest.mark.long
def test_runs_can_switch_conditions_off(tmp_path):
    assert run(tmp_path, StaysReadOnly, minimum_operations=0).verdict == "valid"
    assert run(tmp_path, Restarted, workloads={"register": {"final_reads_per_key": 0}}).verdict == "valid"


@pytest.mark.long
def test_the_oldest_keys_are_read_too(tmp_path):
    workload = {"register": {"final_keys": 2, "operations_per_key": 1, "processes_per_key": 1}}
    assert run(tmp_path, ForgetsTheFirstKey, workloads=workload, checks={"checkers": ["linearizable"]}).anomalies == [
        "lost write"
    ]


@pytest.mark.long
def test_a_sample_of_the_keys_is_not_enough(tmp_path):
    workload = {"register": {"final_keys": 1, "operations_per_key": 1, "processes_per_key": 1, "read": 0}}
    result = run(tmp_path, Correct.__module__ + ":Correct", workloads=workload)
    assert (result.verdict, result.unmet) == ("unknown", DATA_SEEN_AGAIN)
    assert "`final_keys`" in result.reason


@pytest.mark.long
def test_all_keys_are_read_even_if_that_outlasts_the_recovery_timeout(tmp_path):
    workload = {"register": {"final_keys": 10, "operations_per_key": 1, "processes_per_key": 1, "read": 0}}
    result = run(tmp_path, Correct, workloads=workload, faults="none", recovery_seconds=0.06)
    events = list(SavedHistory(result.directory / "history.jsonl"))
    assert events[-1]["time"] - events[final_reads_begin(events)]["time"] > 0.06e9  # in virtual time
    assert result.verdict == "valid"


WEAK = [
    {"workloads": "rw-register"},
    {"workloads": "causal"},
    {"workloads": "register", "checks": {"checkers": ["staleness"]}},
    {"workloads": "log", "checks": {"checkers": ["availability"]}},
]


@pytest.mark.long
@pytest.mark.parametrize("keys", WEAK, ids=lambda keys: keys["workloads"])
def test_replicas_must_catch_up_unless_the_system_says_otherwise(tmp_path, keys):
    result = run(tmp_path, NeverReplicates, replicas=3, faults="none", **keys)
    assert (result.verdict, result.unmet, result.anomalies) == ("violation", CAUGHT_UP, ["replica behind"])
    assert run(tmp_path, NeverConverges, replicas=3, faults="none", **keys).verdict == "valid"


@pytest.mark.long
@pytest.mark.parametrize(("ttl_seconds", "verdict"), [(5, "valid"), (100, "unknown")])
def test_a_cache_gets_its_time_to_live(tmp_path, ttl_seconds, verdict):
    system = {"read-only-replicas": {"spread": "pull", "ttl_seconds": ttl_seconds, "balancer": "none"}}
    result = run(tmp_path, system, replicas=3, faults="none", checks={"checkers": ["staleness"]})
    assert (result.verdict, result.unmet) == (verdict, None if verdict == "valid" else CAUGHT_UP)


@pytest.mark.parametrize(("line", "seconds"), [("", 0), ("cache_seconds: 90", 90), ("converges: false", math.inf)])
def test_a_description_declares_how_stale_its_replicas_may_be(tmp_path, line, seconds):
    http = "http: {port: 8000, operations: {read: {request: 'GET /{key}', result: ''}}}"
    (tmp_path / "store.yaml").write_text(f"run: exec sleep 9\n{http}\n{line}\n")
    assert make_system(str(tmp_path / "store.yaml")).stale_seconds({}) == seconds


@pytest.mark.long
def test_a_replica_that_is_behind_is_shrunk(tmp_path):
    spec = spec_for(tmp_path, NeverReplicates, replicas=3, faults="none", workloads="causal", duration_seconds=1)
    shrunk = shrink(spec, FindingKind("conditions", "replica behind"))
    assert len(shrunk.spec.scenario.operations) == 1


def test_each_batch_of_older_keys_has_keys_of_every_age():
    assert "".join(_spread_over_batches("abcdefghi", 3)) == "adgbehcfi"
