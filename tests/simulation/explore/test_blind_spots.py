"""Bugs that the search once missed because it never generated or compared something. Each test covers one such gap."""

from __future__ import annotations

import threading
from typing import Any, Self

import pytest
from inline_snapshot import snapshot
from pydantic import Field, model_validator

from rashomon.harness.spec.run import RunSpec
from rashomon.node.machine import Executed, Machine, Operation
from rashomon.node.machines.kv import KeyValue
from rashomon.node.machines.log import Log
from rashomon.node.machines.write_once import WriteOnce
from rashomon.node.protocol import Message, Outcome, ProtocolOptions, Request
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.raft import Raft, RaftOptions
from rashomon.search.budget import ExplorationBudget
from rashomon.simulation.explore.exploration import Exploration
from rashomon.simulation.explore.simulate_and_check import explore_run
from rashomon.simulation.generate.option_values import describe_unrandomized_options, free_options
from rashomon.simulation.generate.protocol_runs import describe_contradictions
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.selftest.cases import cases
from tests.simulation.explore.test_false_alarms import with_workload
from tests.support.own_protocols import (
    AcceptsAnyResponse,
    ForgetsRequests,
    KeptCopies,
    LosesTheEnd,
    Registers,
    ReusesTaskNumbers,
)
from tests.support.snapshots import wording


class LeadsThoughDeaf(Raft):
    """Bug: a leader that receives no messages stays the leader, and its heartbeats prevent the others from holding an
    election.
    """

    def _resign_if_alone(self) -> None: ...


def promise_of(protocol: type[Any], like: str = "raft") -> RunSpec:
    """Return the default case of a built-in protocol, with the given class in place of that protocol."""
    case = next(case for case in cases([like]) if case.sort == "correct")
    options = {name: value for name, value in case.spec.system.options.items() if name in protocol.Options.model_fields}
    name = f"{protocol.__module__}:{protocol.__name__}"
    system = case.spec.system.model_copy(update={"name": name, "options": options})
    return case.spec.model_copy(update={"system": system})


def first_finding(case: RunSpec, runs: int) -> tuple[int, str]:
    """Return the first seed whose run has a finding, together with that finding."""
    for seed in range(1, runs + 1):
        if findings := explore_run(case, seed).findings:
            return seed, str(findings[0].kind)
    raise AssertionError(f"not found in {runs} runs")


@pytest.mark.long
def test_a_cluster_must_respond_during_a_partition() -> None:
    assert first_finding(promise_of(LeadsThoughDeaf), 20)[1] == snapshot("liveness: no progress")


class FullBatches(Raft):
    """The last place of a full batch holds the entry before it. By default no batch gets full."""

    def _send(self, peer: str, message: Message) -> None:
        entries = message.get("entries", [])
        if 1 < len(entries) == self.options.batch:
            message = {**message, "entries": [*entries[:-1], entries[-2]]}
        super()._send(peer, message)


class EagerOptions(ProtocolOptions):
    eager: bool = False


class Eager(Raft):
    Options = EagerOptions


class HalvesOptions(RaftOptions):
    promise_depends_on = frozenset()

    size: int = Field(default=100, gt=2, lt=256)
    keep: int = Field(default=1, ge=1)

    @model_validator(mode="after")
    def _keeps_less(self) -> Self:
        if self.keep >= self.size:
            raise ValueError("keep must be smaller than size")
        return self


class Halves(Raft):
    Options = HalvesOptions


class EndlessOptions(RaftOptions):
    promise_depends_on = frozenset()

    most: int = 1


class Endless(Raft):
    """With a large `most` its first handler never returns."""

    Options = EndlessOptions

    def on_timer(self, name: str) -> None:
        while self.options.most == 1000:
            pass
        super().on_timer(name)


class ShortLog(Log):
    """A read returns the newest 100 values."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        return Executed(list(state[-100:]), None) if f == "read" else super().compute(state, f, value)


class RoundedNumbers(KeyValue):
    """Bug: a compare-and-set confuses a number with the number before it."""

    def execute(self, operation: Operation) -> Executed:
        if operation["f"] == "cas":
            held, (expected, new) = self._values.get(operation["key"]), operation["value"]
            if type(held) is type(expected) is int and held == expected + 1:
                return Executed(True, [operation["key"], new])
        return super().execute(operation)


class NamelessFields(KeyValue):
    """A compare-and-set doesn't compare the names of fields."""

    def execute(self, operation: Operation) -> Executed:
        if operation["f"] == "cas":
            held, (expected, new) = self._values.get(operation["key"]), operation["value"]
            if held and type(held) is type(expected) is dict and [*held.values()] == [*expected.values()]:
                return Executed(True, [operation["key"], new])
        return super().execute(operation)


class OnceEach(Log):
    """A value that the log has already is taken for the same request, sent again."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        if f == "append" and value in state:
            return Executed(list(state).index(value), None)
        return super().compute(state, f, value)


class SameWriteWins(WriteOnce):
    """Who writes the value that is there has won, too."""

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        if f == "write" and state is not None and state == value:
            return Executed(True, None)
        return super().compute(state, f, value)


def kinds(case: RunSpec, runs: int) -> set[str]:
    return {str(finding.kind) for seed in range(1, runs + 1) for finding in explore_run(case, seed).findings}


def registers(protocol: type[Registers]) -> RunSpec:
    """Return the promise of quorum registers. They would execute a repeated write again, so no client repeats one."""
    case = promise_of(protocol, "quorum")
    return case.model_copy(update={"clients": case.clients.model_copy(update={"attempts": 1})})


@pytest.mark.long
@pytest.mark.parametrize("case", [promise_of(KeptCopies), registers(Registers)], ids=lambda case: case.system.name)
def test_a_correct_user_protocol_has_no_finding(case: RunSpec) -> None:
    assert not kinds(case, 15)


@pytest.mark.long
def test_a_restarted_replica_is_compared_with_what_it_was() -> None:
    assert snapshot("invariants: after a restart the state is what it was") in wording(
        kinds(promise_of(LosesTheEnd), 5)
    )


@pytest.mark.long
def test_a_request_is_executed_once_whatever_the_protocol() -> None:
    assert snapshot("invariants: a request is executed once") in wording(kinds(promise_of(ForgetsRequests), 5))


@pytest.mark.long
def test_a_read_returns_only_state_learned_after_it_arrived() -> None:
    found = kinds(registers(AcceptsAnyResponse), 5)
    assert found == {"invariants: a read is answered only from what was learned after it came"}


@pytest.mark.long
def test_a_stale_response_arrives_while_a_pending_request_has_its_number() -> None:
    assert first_finding(registers(ReusesTaskNumbers), 60)


@pytest.mark.long
def test_sizes_of_a_built_in_protocol_are_generated() -> None:
    assert first_finding(promise_of(FullBatches), 20)


@pytest.mark.long
def test_logs_get_longer_than_code_expects() -> None:
    case = with_workload(next(case for case in cases(["raft"]) if case.sort == "correct"), "log")
    assert first_finding(case.model_copy(update={"machine": f"{__name__}:ShortLog"}), 20)


@pytest.mark.long
@pytest.mark.parametrize("machine", [RoundedNumbers, NamelessFields])
def test_values_near_those_that_were_seen_are_tried(machine: type[KeyValue]) -> None:
    (case,) = (case for case in cases(["raft"]) if case.title == "raft")
    assert first_finding(case.spec.model_copy(update={"machine": f"{__name__}:{machine.__name__}"}), 60)


@pytest.mark.long
@pytest.mark.parametrize(("workload", "machine"), [("log", OnceEach), ("write-once", SameWriteWins)])
def test_equal_values_are_written_again(workload: str, machine: type[Machine]) -> None:
    case = with_workload(next(case for case in cases(["raft"]) if case.sort == "correct"), workload)
    assert first_finding(case.model_copy(update={"machine": f"{__name__}:{machine.__name__}"}), 60)


def test_options_of_a_class_without_declarations_are_not_randomized() -> None:
    class SaysNothing(RaftOptions):
        eager: bool = False

    class Says(SaysNothing):
        promise_depends_on = frozenset({"window"})

    assert set(free_options(SaysNothing)) == {"snapshot_every", "batch", "window"}
    assert free_options(Says)["eager"] == (False, True) and "window" not in free_options(Says)
    assert free_options(ProtocolOptions) == {}


def test_explore_names_the_attribute_that_changes_this() -> None:
    assert all(describe_unrandomized_options(name) is None for name in PROTOCOLS.paths)
    sentence = describe_unrandomized_options(f"{__name__}:Eager")
    assert sentence is not None and snapshot(
        "Eager: eager had the same value in every run; set `promise_depends_on`"
    ) in wording(sentence)


@pytest.mark.long
def test_options_that_contradict_each_other_are_left_out_and_said_once() -> None:
    case = promise_of(Halves)
    problem = "keep must be smaller than size"
    with_both = [generate_run(case, seed).system.options for seed in range(1, 101)]
    assert all(HalvesOptions.model_validate(options) for options in with_both)
    assert len({options.get("size") for options in with_both}) > 3
    sentence = describe_contradictions(case, range(1, 101))
    assert sentence is not None and sentence.count(problem) == 1 and "of 100 runs" in sentence
    assert describe_contradictions(promise_of(Raft), range(1, 101)) is None


@pytest.mark.slow
def test_generated_timeouts_fit_the_timeouts_of_the_campaign() -> None:
    case = promise_of(Raft)
    options = {**case.system.options, "heartbeat_seconds": 0.5}
    slow = case.model_copy(update={"system": case.system.model_copy(update={"options": options})})
    for seed in range(1, 51):
        RaftOptions.model_validate(generate_run(slow, seed).system.options)
    assert snapshot("election_seconds must be larger") in wording(str(describe_contradictions(slow, range(1, 51))))


def test_only_sizes_that_the_option_allows_are_generated() -> None:
    assert free_options(HalvesOptions)["size"] == (5, 5, 20, 100, 128)


@pytest.mark.long
def test_a_size_that_makes_a_run_endless_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    case = promise_of(Endless)
    seed = next(seed for seed in range(1, 100) if generate_run(case, seed).system.options["most"] == 1000)
    monkeypatch.setattr("rashomon.simulation.explore.exploration.RUN_TIMEOUT_SECONDS", 2.0)
    exploration = Exploration([case], ExplorationBudget(runs=1), jobs=1, first_seed=seed)
    exploration.run(threading.Event(), lambda case, seed, new: None, lambda: None)
    (result,) = exploration.cases
    assert result.tally.verdict == "unknown"
    assert (
        snapshot("it did not end within 2 s; randomized options of") in wording(result.reason)
        and "most 1000" in result.reason
    )


class FullTable(Raft):
    """Bug: while 16 requests are waiting, further requests are acknowledged before they are decided."""

    def _append_request(self, request: Request) -> None:
        super()._append_request(request)
        if len(self.pending) > 16:
            self.io.reply(request, Outcome.ok(None))


@pytest.mark.long
def test_a_leader_that_is_cut_off_has_many_requests() -> None:
    case = promise_of(FullTable)
    bursts = [seed for seed in range(1, 200) if generate_run(case, seed).clients.bursts_at]
    assert 10 < len(bursts) < 40
    assert any(explore_run(case, seed).findings for seed in bursts)
