"""A simulated replica keeps the guarantees that `rashomon.node.protocol` gives to protocols."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.trace import Trace
from rashomon.faults.cluster import ClusterError, DiskState
from rashomon.harness.invariants.observations import InvariantChecker
from rashomon.node.machine import Operation
from rashomon.node.observations import IsMember
from rashomon.node.protocol import Message, Outcome, Protocol, Record, Request, Status
from rashomon.simulation.simulator.cluster import SimulatedCluster
from rashomon.simulation.simulator.event_loop import MILLISECOND
from rashomon.simulation.simulator.replica import Written
from rashomon.simulation.simulator.world import World
from tests.support.simulations import simulated_spec
from tests.support.snapshots import message_contains, wording

SYNC_MS = 10


class Scribe(Protocol):
    """Stores every request, broadcasts it to all peers, and replies with the number of stored requests."""

    name = "scribe"
    promises = "nothing"

    def recover(self, records: Sequence[Record]) -> None:
        self.records = list(records)
        self.heard: list[Any] = []
        self.rung: list[str] = []
        for name in ("late", "soon"):
            self.io.set_timer(name, {"soon": 100.0, "late": 200.0}[name])

    def on_request(self, request: Request) -> None:
        match request.operation["key"]:
            case "raise":
                raise RuntimeError("out of ink")
            case "silent":
                self.io.reply(request, Outcome.ok("nothing written"))
                return
            case "soon":
                self.io.set_timer("soon", 0.004)
                self.io.set_timer("late", 0.006)
                self.io.set_timer("cancelled", 0.005)
                self.io.cancel_timer("cancelled")
        record = {"value": request.operation["value"]}
        self.records.append(record)
        self.io.append(record)
        for peer in self.io.peers:
            self.io.send(peer, {"type": "news", "value": record["value"]})
        self.io.reply(request, Outcome.ok(len(self.records)))
        record["value"] = "changed after it was handed over"

    def on_message(self, sender: str, message: Message) -> None:
        self.heard.append((sender, message["value"]))

    def on_timer(self, name: str) -> None:
        self.rung.append(name)

    def status(self) -> Status:
        return {
            "role": "replica",
            "leader": None,
            "term": None,
            "log_index": len(self.records),
            "commit_index": len(self.records),
            "digest": "",
        }


class Lab:
    """Two `Scribe` replicas. Records each outcome that a client receives, with its time in milliseconds."""

    def __init__(self, protocol: str = f"{__name__}:Scribe", **simulation: Any) -> None:
        plain = {"sync_ms": SYNC_MS, "delay_ms": 1.0, "jitter_ms": 0.0}
        spec = simulated_spec(replicas=2, system={"name": protocol}, simulation={**plain, **simulation})
        self.world = World.from_spec(spec, trace=Trace())
        self.cluster = SimulatedCluster(self.world, spec.clients.timeout_seconds)
        self.outcomes: list[tuple[float, Outcome]] = []
        self._requests_sent = 0
        for replica in self.cluster.hosts.values():
            replica.start()

    def __getitem__(self, replica: str) -> Any:
        return self.cluster.hosts[replica].protocol

    def send_write(self, value: Any, key: str = "x", replica: str = "n1") -> None:
        operation: Operation = {"f": "write", "key": key, "value": value}
        self._requests_sent += 1
        self.cluster.requests.send(replica, "c", self._requests_sent, operation, self._record_outcome)

    def _record_outcome(self, outcome: Outcome) -> None:
        self.outcomes.append((self.world.loop.now / MILLISECOND, outcome))

    def run(self, milliseconds: float) -> None:
        self.world.loop.run(self.world.loop.now + round(milliseconds * MILLISECOND))

    def steps(self, kind: str) -> list[dict[str, Any]]:
        assert self.world.trace is not None
        return [step for step in self.world.trace.steps if step["what"] == kind]

    @property
    def durable(self) -> list[Any]:
        return [record["value"] for record in self.cluster.hosts["n1"].disk.records()]


def test_no_output_leaves_before_it_is_durable() -> None:
    lab = Lab()
    lab.send_write("a")
    lab.run(4)
    assert (lab.durable, lab["n2"].heard, lab.outcomes) == ([], [], [])
    lab.run(30)
    assert lab.durable == ["a"]
    assert lab["n2"].heard == [("n1", "a")]
    [(time, outcome)] = lab.outcomes
    assert outcome == Outcome.ok(1)
    assert 1 + SYNC_MS / 2 + 1 <= time <= 1 + SYNC_MS * 1.5 + 1


def test_requests_that_arrive_during_a_sync_share_the_next_sync() -> None:
    lab = Lab()
    lab.send_write("a")
    lab.run(2)
    for value in "bcde":
        lab.send_write(value)
    lab.run(60)
    assert lab.durable == list("abcde")
    assert [step["replica"] for step in lab.steps("sync")] == ["n1", "n1"]
    assert len({time for time, _ in lab.outcomes}) == 2


def test_a_response_that_needs_no_sync_waits_for_the_previous_response() -> None:
    lab = Lab()
    lab.send_write("a")
    lab.run(2)
    lab.send_write(None, key="silent")
    lab.run(2)
    assert lab.outcomes == []
    lab.run(60)
    assert [outcome.result for _, outcome in lab.outcomes] == [1, "nothing written"]


@pytest.mark.parametrize("seed", range(12))
def test_a_kill_during_a_sync_loses_the_output_and_tears_the_write(seed: int) -> None:
    lab = Lab()
    lab.world.seed = seed
    lab.send_write("a")
    lab.run(3)
    lab.cluster.kill("n1")
    assert lab.cluster.state("n1") == "down"
    assert lab.durable in ([], ["a"])
    lab.run(100)
    assert [outcome.type for _, outcome in lab.outcomes] == ["info"]
    assert lab["n2"].heard in ([], [("n1", "a")] if lab.durable else [])
    lab.cluster.restart("n1")
    assert [record["value"] for record in lab["n1"].records] == lab.durable


@pytest.mark.parametrize(("written", "durable"), [("nothing", []), ("all", ["a"])])
def test_a_kill_can_choose_what_the_sync_has_written(written: Written, durable: list[str]) -> None:
    for seed in range(6):
        lab = Lab()
        lab.world.seed = seed
        lab.send_write("a")
        lab.run(3)
        lab.cluster.hosts["n1"].kill(written=written)
        assert lab.durable == durable


def test_a_filter_drops_single_messages() -> None:
    lab = Lab()
    lab.world.message_filter = lambda sender, receiver, kind, text: b"secret" not in text
    lab.send_write("secret")
    lab.send_write("public")
    lab.run(100)
    assert lab["n2"].heard == [("n1", "public")]


def test_a_torn_write_may_keep_nothing_or_everything() -> None:
    kept = set()
    for seed in range(12):
        lab = Lab()
        lab.world.seed = seed
        lab.send_write("a")
        lab.run(3)
        lab.cluster.kill("n1")
        kept.add(len(lab.durable))
    assert kept == {0, 1}


def test_a_killed_replica_loses_its_memory() -> None:
    lab = Lab()
    lab.send_write("a", key="soon")
    lab.run(50)
    lab.send_write("b", replica="n2")
    lab.cluster.kill("n1")
    lab.run(50)
    lab.cluster.restart("n1")
    lab.run(50)
    assert lab["n1"].rung == [] and lab["n1"].heard == []
    assert lab.cluster.hosts["n1"].incarnation == 2
    assert [step["incarnation"] for step in lab.steps("start") if step["replica"] == "n1"] == [1, 2]


def test_timers_expire_in_order_and_canceled_timers_never() -> None:
    lab = Lab(sync_ms=0.1)
    lab.send_write("a", key="soon")
    lab.run(4.9)
    assert lab["n1"].rung == []
    lab.run(0.3)
    assert lab["n1"].rung == ["soon"]
    lab.run(50)
    assert lab["n1"].rung == ["soon", "late"]


def test_timers_that_expire_during_a_sync_are_handled_first_and_in_order() -> None:
    lab = Lab(sync_ms=20)
    lab.send_write("a", key="soon")
    lab.run(60)
    assert lab["n1"].rung == ["soon", "late"]


def test_timers_use_the_clock_of_the_replica() -> None:
    fast, slow = Lab(sync_ms=0.1), Lab(sync_ms=0.1)
    fast.cluster.set_clock("n1", 0.0, 2.0)
    slow.cluster.set_clock("n1", 0.0, 0.5)
    for lab in (fast, slow):
        lab.send_write("a", key="soon")
        lab.run(3.5)
    assert (fast["n1"].rung, slow["n1"].rung) == (["soon"], [])
    slow.run(6)
    assert slow["n1"].rung == ["soon"]


def test_a_clock_that_is_set_forward_makes_timers_due() -> None:
    lab = Lab()
    lab.cluster.set_clock("n1", 150.0, 1.0)
    lab.run(1)
    assert lab["n1"].rung == ["soon"]
    reading = lab.cluster.clock("n1")
    assert reading is not None and reading.shown_seconds - reading.true_seconds == pytest.approx(150.0)


def test_a_restart_resets_the_clock() -> None:
    lab = Lab()
    lab.cluster.set_clock("n1", 50.0, 3.0)
    lab.run(1_000)
    lab.cluster.kill("n1")
    lab.cluster.restart("n1")
    for _ in range(2):
        reading = lab.cluster.clock("n1")
        assert reading is not None and reading.shown_seconds == pytest.approx(reading.true_seconds)
        lab.run(1_000)


def test_a_paused_replica_resumes_as_if_no_time_had_passed() -> None:
    lab = Lab()
    lab.send_write("a")
    lab.run(3)
    lab.cluster.pause("n1")
    lab.send_write("b")
    lab.run(500)
    assert (lab.cluster.state("n1"), lab.cluster.status("n1")) == ("paused", None)
    assert lab.outcomes == [] and lab.durable == []
    lab.cluster.resume("n1")
    lab.run(50)
    assert lab.durable == ["a", "b"]
    assert [outcome.result for _, outcome in lab.outcomes] == [1, 2]


def test_an_exception_in_a_handler_ends_the_replica_before_its_output_leaves() -> None:
    lab = Lab()
    lab.send_write("a")
    lab.send_write(None, key="raise")
    lab.run(50)
    assert lab.cluster.state("n1") == "down"
    assert [outcome.type for _, outcome in lab.outcomes] == ["ok", "info"]
    (death,) = lab.cluster.deaths()
    assert death.sentence.startswith(
        "n1 crashed: a handler of the protocol raised RuntimeError: out of ink (test_replica.py, line "
    )
    assert lab.cluster.deaths() == []


@pytest.mark.parametrize("disk", [DiskState(full=True), DiskState(sync_fails=True)])
def test_a_replica_exits_when_its_disk_fails(disk: DiskState) -> None:
    lab = Lab()
    lab.cluster.set_disk("n1", disk)
    lab.send_write("a")
    lab.run(50)
    assert lab.cluster.state("n1") == "down"
    assert [outcome.type for _, outcome in lab.outcomes] == ["info"]
    assert lab["n2"].heard == []
    (death,) = lab.cluster.deaths()
    assert death.by_fault and snapshot("cannot write the journal") in wording(death.sentence)
    assert lab.cluster.probe_disk("n1").outcome == ("full" if disk.full else "failed")


def test_a_slow_disk_delays_syncs() -> None:
    lab = Lab()
    lab.cluster.set_disk("n1", DiskState(slow_ms=200))
    lab.send_write("a")
    lab.run(190)
    assert lab.outcomes == []
    lab.run(50)
    assert [outcome.type for _, outcome in lab.outcomes] == ["ok"]
    assert lab.cluster.probe_disk("n1").seconds == pytest.approx(0.21)
    assert lab.cluster.probe_disk("n2").seconds == pytest.approx(0.01)


def test_a_wiped_replica_comes_back_empty() -> None:
    lab = Lab()
    lab.send_write("a")
    lab.run(50)
    wiped = lab.cluster.wipe("n1")
    assert (wiped.bytes_before, wiped.bytes_after) == (len('{"value":"a"}'), 0)
    assert lab.cluster.state("n1") == "down"
    lab.cluster.restart("n1")
    assert lab["n1"].records == []


class Broken(Scribe):
    """A protocol that cannot read its own records."""

    name = "broken"

    def recover(self, records: Sequence[Record]) -> None:
        if records:
            raise ValueError("illegible")
        super().recover(records)


def test_a_replica_that_fails_to_restart_reports_why() -> None:
    lab = Lab(f"{__name__}:Broken")
    lab.send_write("a")
    lab.run(50)
    lab.cluster.kill("n1")
    with pytest.raises(
        ClusterError,
        check=message_contains(snapshot("n1 did not start: a handler of the protocol raised ValueError: illegible")),
    ):
        lab.cluster.restart("n1")
    assert lab.cluster.state("n1") == "down"


def test_a_request_to_a_replica_that_is_down_is_cut_as_behind_a_proxy() -> None:
    lab = Lab()
    lab.cluster.kill("n1")
    lab.send_write("a")
    lab.run(50)
    [(_, outcome)] = lab.outcomes
    assert outcome == Outcome.info(snapshot("connection closed before the answer"))


def test_a_request_that_the_machine_does_not_know_is_rejected() -> None:
    lab = Lab()
    lab.send_write("a", key="")
    lab.run(50)
    [(_, outcome)] = lab.outcomes
    assert outcome.type == "fail" and snapshot("kv needs a key") in wording(str(outcome.error))


def test_a_late_response_is_dropped() -> None:
    lab = Lab()
    lab.cluster.pause("n1")
    lab.send_write("a")
    lab.run(2_100)
    lab.cluster.resume("n1")
    lab.run(100)
    [(time, outcome)] = lab.outcomes
    assert outcome == Outcome.info(snapshot("no answer within 2 s")) and time == 2_000
    assert lab.durable == ["a"]


def test_invariants_are_checked_when_a_turn_is_durable_and_before_its_output_leaves(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = Lab()
    heard: list[tuple[str, int]] = []

    def record_observation(self: InvariantChecker, time_ns: int, replica: str, claims: Any) -> None:
        heard.append((replica, len(lab.durable)))

    monkeypatch.setattr(InvariantChecker, "observe", record_observation)
    monkeypatch.setattr(Scribe, "observe", lambda self: [IsMember(True)])
    lab.send_write("a")
    lab.run(3)
    assert heard == []
    lab.run(50)
    assert heard[0] == ("n1", 1)
    order = [step["what"] for step in lab.world.trace.steps if step["what"] in ("sync", "send", "reply")]  # type: ignore[union-attr]
    assert order.index("sync") < order.index("reply")
