"""The virtual network: how messages are delivered, and that pings and probes measure it correctly."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import CLEAR, CLIENT, Condition, Link, Mode, NetworkError, PacketFaults
from rashomon.harness.spec.run import SimulationSpec
from rashomon.node.codec import encode
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, EventLoop
from rashomon.simulation.simulator.network import Delivery, VirtualNetwork

LINK = Link("n1", "n2")


class Lab:
    """A network of two replicas that records each delivered message and its arrival time."""

    def __init__(self, overrides: dict[str, Delivery] | None = None, seed: int = 1, **settings: Any) -> None:
        plain = {"delay_ms": 1.0, "jitter_ms": 4.0, "distribution": "uniform"}
        self.loop = EventLoop()
        world = SimulationSpec.model_validate({**plain, **settings})
        self.network = VirtualNetwork(self.loop, seed, world, ("n1", "n2"), overrides)
        self.arrived: list[tuple[float, Any]] = []

    def send(self, messages: Iterable[Any], kind: str = "note", link: Link = LINK, every_ms: float = 0.0) -> Mode:
        mode = Mode.CLEAR
        for message in messages:
            mode = self.network.send(self.network.requests[link], kind, encode(message), self._take, message)
            self.run(every_ms)
        return mode

    def _take(self, message: Any, text: bytes) -> None:
        assert text == encode(message)
        self.arrived.append((self.loop.now / MILLISECOND, message))

    def run(self, milliseconds: float) -> None:
        self.loop.run(self.loop.now + round(milliseconds * MILLISECOND))

    @property
    def messages(self) -> list[Any]:
        return [message for _, message in self.arrived]


def test_messages_are_delayed_and_keep_their_order() -> None:
    lab = Lab()
    lab.send(range(100), every_ms=0.1)
    lab.run(100)
    assert lab.messages == list(range(100))
    assert all(1.0 <= time - number * 0.1 <= 15.0 for time, number in lab.arrived)


def test_messages_are_reordered_if_that_is_enabled() -> None:
    lab = Lab(overtaking=1.0)
    lab.send(range(100))
    lab.run(10)
    assert lab.messages != list(range(100))
    assert sorted(lab.messages) == list(range(100))


def test_messages_of_one_type_may_be_slower_than_all_others() -> None:
    kinds = [f"type {number}" for number in range(20)]
    lab = Lab(uneven_ms=100.0)
    for number in range(5):
        for kind in kinds:
            lab.send([(kind, number)], kind)
    lab.run(200)
    firsts = [kind for kind, number in lab.messages if number == 0]
    assert sorted(firsts) == sorted(kinds) and firsts != kinds
    for kind in kinds:
        assert [number for message_kind, number in lab.messages if message_kind == kind] == list(range(5)), (
            "each type keeps its order"
        )


def test_old_messages_are_redelivered_when_something_begins() -> None:
    lab = Lab(old_copies=1.0)
    lab.network.begun = True
    lab.send(range(30), every_ms=30)
    assert lab.messages[:20] == list(range(20)), "nothing begins"
    for election in range(100, 120):
        lab.run(600)
        lab.send([election], "vote")
    lab.run(100)
    notes = [message for message in lab.messages if message < 100]
    assert len(notes) > 30 and max(notes.count(note) for note in notes) == 2, "each copy arrives once"
    assert len(notes) - 30 <= lab.network.counts()["duplicated"]["note"]


@pytest.mark.parametrize("old_answers", [False, True])
@pytest.mark.parametrize("ids", [(1, 2, 3), ("0.1", "0.2", "0.3")])
def test_an_old_response_is_redelivered_when_its_id_is_reused(old_answers: bool, ids: Sequence[int | str]) -> None:
    lab = Lab(old_answers=old_answers)
    lab.network.begun = True

    def send_request(number: int | str) -> None:
        lab.send([{"type": "ask", "number": number}], "ask")

    def response(number: int | str) -> None:
        lab.send([{"type": "answer", "number": number, "found": True}], "answer", Link("n2", "n1"))

    for number in ids[:2]:
        send_request(number)
        send_request(number)  # sent twice, since there is no response yet
        response(number)
    lab.run(1_000)
    assert len(lab.messages) == 6
    send_request(ids[0])
    send_request(ids[2])
    lab.run(1_000)
    again = sorted(lab.messages[6:], key=str)
    old_response = [{"type": "answer", "number": ids[0], "found": True}] if old_answers else []
    assert again == [*old_response, {"type": "ask", "number": ids[0]}, {"type": "ask", "number": ids[2]}]


@pytest.mark.slow
def test_an_exponential_delay_has_its_mean_and_its_tail() -> None:
    lab = Lab(distribution="exponential", overtaking=1.0)
    lab.send(range(2_000))
    lab.run(1_000)
    times = [time for time, _ in lab.arrived]
    assert sum(times) / len(times) == pytest.approx(5.0, abs=0.5)
    assert min(times) < 1.1 and 20 < max(times) <= 81


@pytest.mark.parametrize("mode", [Mode.DROP, Mode.RESET, Mode.REFUSE])
def test_a_cut_link_also_loses_messages_in_flight(mode: Mode) -> None:
    lab = Lab()
    lab.send(["under way"])
    lab.network.apply({LINK: Condition(mode)})
    assert lab.send(["lost"]) is mode
    lab.send(["the other way"], link=Link("n2", "n1"))
    lab.run(100)
    lab.network.apply({LINK: CLEAR})
    lab.send(["later"])
    lab.run(100)
    assert lab.messages == [snapshot("the other way"), "later"]


def test_latency_is_added_only_to_the_selected_requests() -> None:
    lab = Lab()
    lab.network.apply({LINK: Condition(Mode.LATENCY, "requests", latency_ms=100)})
    lab.send(["late"])
    lab.network.apply({LINK: Condition(Mode.LATENCY, "responses", latency_ms=100)})
    lab.send(["in time"], kind="other", link=Link("n2", "n1"))
    lab.run(200)
    (soon, first), (late, second) = lab.arrived
    assert (first, second) == ("in time", "late")
    assert soon <= 5 and 101 <= late <= 105


def test_a_slow_link_queues_messages_and_drops_them_when_the_queue_is_too_long() -> None:
    lab = Lab(jitter_ms=0)
    lab.network.apply({LINK: Condition(Mode.SLOW, rate_bytes_per_second=1_000)})
    lab.send(range(10))
    lab.run(5_000)
    times = [time for time, _ in lab.arrived]
    assert times[0] == pytest.approx(1 + 61, abs=1)
    assert all(later - earlier == pytest.approx(61, abs=1) for earlier, later in pairwise(times))
    lab.send(range(100))
    lab.run(10_000)
    assert len(lab.arrived) == 10 + 16


@pytest.mark.slow
def test_packet_faults_affect_their_share_of_messages() -> None:
    lab = Lab(lost=0.1)
    lab.network.set_packet_faults({LINK: PacketFaults(lost=0.1, duplicated=0.2, late=0.3, late_ms=500)})
    lab.send(range(5_000), every_ms=1)
    lab.run(2_000)
    counts = lab.network.counts()
    assert counts["sent"]["note"] == 5_000
    assert counts["lost"]["note"] == pytest.approx(950, abs=120)
    assert counts["duplicated"]["note"] == pytest.approx(1_000, abs=120)
    assert len(lab.arrived) == 5_000 - counts["lost"]["note"] + counts["duplicated"]["note"]
    lateness = [time - number for time, number in lab.arrived]
    assert 400 < max(lateness) <= 1_010


def test_probing_delivery_measures_packet_faults_and_changes_nothing() -> None:
    lab, undisturbed = Lab(), Lab()
    for each_lab in (lab, undisturbed):
        each_lab.network.set_packet_faults({LINK: PacketFaults(lost=0.3, duplicated=0.1, late=0.2, late_ms=50)})
    stats = lab.network.probe_delivery(LINK, 2_000)
    assert stats.lost == pytest.approx(600, abs=90)
    assert stats.duplicated == pytest.approx(200, abs=60)
    assert stats.late == pytest.approx(240, abs=70)
    calm = lab.network.probe_delivery(Link("n2", "n1"), 100)
    assert (calm.lost, calm.duplicated, calm.late) == (0, 0, 0)
    for each_lab in (lab, undisturbed):
        each_lab.send(range(100))
        each_lab.run(1_000)
    assert lab.arrived == undisturbed.arrived


def delivered_messages(lab: Lab) -> list[Any]:
    lab.run(1_000)
    return sorted(message for message in lab.messages if not str(message).startswith("extra"))


def test_the_delivery_of_a_message_does_not_depend_on_other_messages() -> None:
    plain, busy = Lab(lost=0.5), Lab(lost=0.5)
    plain.send(range(50))
    for number in range(50):
        busy.send([f"extra {number}"], kind="other")
        busy.send([f"extra back {number}"], link=Link("n2", "n1"))
        busy.send([number])
    assert delivered_messages(plain) == delivered_messages(busy)
    assert 10 < len(delivered_messages(plain)) < 40


def test_neither_pings_nor_conditions_change_the_delivery_of_messages() -> None:
    plain, shaken = Lab(lost=0.5), Lab(lost=0.5)
    plain.send(range(50))
    for number in range(50):
        late = Condition(Mode.LATENCY, latency_ms=5)
        shaken.network.apply({LINK: late if number % 2 else CLEAR})
        shaken.network.ping(LINK, 1.0, "up")
        shaken.send([number])
    assert delivered_messages(plain) == delivered_messages(shaken)


def test_overrides_change_the_delivery_of_single_messages() -> None:
    overrides: dict[str, Delivery] = {"n1->n2 note 2": "lost", "n1->n2 note 3": "duplicated", "n1->n2 note 4": "late"}
    lab = Lab(overrides)
    lab.send([1, 2, 3, 4, 5], every_ms=10)
    lab.run(1_000)
    assert sorted(lab.messages) == [1, 3, 3, 4, 5]
    stormy = Lab({f"n1->n2 note {number}": "on time" for number in range(1, 51)}, lost=0.9)
    stormy.send(range(50))
    stormy.run(1_000)
    assert stormy.messages == list(range(50))


@pytest.mark.parametrize(
    ("condition", "outcome"),
    [
        (CLEAR, "ok"),
        (Condition(Mode.DROP), "timeout"),
        (Condition(Mode.DROP, "responses"), "timeout"),
        (Condition(Mode.REFUSE), "refused"),
        (Condition(Mode.RESET), "closed"),
        (Condition(Mode.LATENCY, latency_ms=2_000), "timeout"),
    ],
)
@pytest.mark.parametrize("link", [LINK, Link(CLIENT, "n1")])
def test_a_ping_is_subject_to_the_condition_of_its_link(link: Link, condition: Condition, outcome: str) -> None:
    lab = Lab()
    lab.network.apply({link: condition})
    assert lab.network.ping(link, 1.0, "up").outcome == outcome


def test_a_ping_takes_as_long_as_its_link_does() -> None:
    lab = Lab()
    lab.network.apply({LINK: Condition(Mode.LATENCY, "requests", latency_ms=120)})
    assert 0.122 <= lab.network.ping(LINK, 1.0, "up").seconds <= 0.130
    lab.network.apply({LINK: Condition(Mode.SLOW, rate_bytes_per_second=1_000)})
    assert 0.120 <= lab.network.ping(LINK, 1.0, "up").seconds <= 0.5
    assert lab.network.ping(Link("n2", "n1"), 1.0, "up").seconds <= 0.010


def test_a_ping_reports_the_state_of_its_target() -> None:
    lab = Lab()
    assert lab.network.ping(LINK, 0.5, "down").outcome == "closed"
    assert lab.network.ping(LINK, 0.5, "paused").outcome == "timeout"


def test_unknown_conditions_and_links() -> None:
    lab = Lab()
    lab.network.apply({LINK: Condition(Mode.DROP)})
    assert lab.network.conditions()[LINK] == Condition(Mode.DROP)
    assert lab.network.conditions()[Link("n2", "n1")] == CLEAR
    assert lab.network.tainted is None
    with pytest.raises(NetworkError, match="no link n1->n9"):
        lab.network.apply({Link("n1", "n9"): CLEAR})
    assert lab.loop.now < SECOND
