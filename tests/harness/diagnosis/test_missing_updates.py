"""Why n3 lacks 157, which n1 got at 1 s and acknowledged at 2 s. The read at n3 lasts from 19 to 20 s."""

from dataclasses import dataclass, replace

import pytest
from inline_snapshot import snapshot

from rashomon.harness.diagnosis.explanation.missing_update import MissingUpdate, undelivered_before
from tests.support.timed_trace import TimedTrace, fault, ns, times

CUT = ["n1->n3"]


@dataclass
class EveryMessage:
    """Takes every message for one with the value."""

    messages: list
    is_readable: bool = True
    is_uncertain: bool = False

    def carriers(self, element):
        return self.messages

    def may_have_received(self, node, first_ns, last_ns):
        return self.is_uncertain

    def may_have_sent(self, node, first_ns, last_ns):
        return False


@pytest.fixture
def trace():
    return TimedTrace()


def update(trace, is_recorded=False, **fields):
    """`is_recorded` says that the messages come from packets."""
    traffic = trace.traffic(shows_every_send=not is_recorded)
    acknowledged_ns = ns(2) if is_recorded else None
    return replace(MissingUpdate(traffic, "n1", "n3", ns(1), ns(20), ns(19), acknowledged_ns), **fields)


def follow(trace, is_readable=True, is_uncertain=False, **fields):
    missing = update(trace, **fields)
    cause = missing.follow_element(157, EveryMessage(missing.traffic.messages, is_readable, is_uncertain))
    return cause.summary, times(cause.messages)


# ---- The update never arrived


def test_the_first_five_attempts_and_the_last_are_shown(trace):
    for at in range(2, 10):
        trace.send(at, "n1", "n3", outcome="lost")
    assert follow(trace) == snapshot(
        (
            "n3 never received 157: n1 sent it 8 times, from 2.000 s to 9.000 s, and the network lost all 8 messages.",
            [2.0, 3.0, 4.0, 5.0, 6.0, 9.0],
        )
    )


def test_attempts_to_reach_the_node_are_shown_with_the_route_to_their_senders(trace):
    trace.send(2, "n1", "n2")
    trace.send(3, "n2", "n10")
    trace.send(4, "n1", "n4", outcome="lost")
    trace.send(5, "n10", "n3", outcome="lost")
    trace.send(6, "n2", "n3", outcome="lost")
    assert follow(trace) == snapshot(
        (
            "n3 never received 157: n2 and n10 sent it once each, from 5.000 s to 6.000 s, and the network lost both messages.",
            [5.0, 6.0, 3.0, 2.0, 2.0],
        )
    )


def test_a_message_that_was_on_its_way_had_not_arrived(trace):
    trace.send(20, "n1", "n3", arrival=21)
    trace.send(21, "n1", "n3")
    assert follow(trace) == snapshot(
        ("n3 never received 157: n1 sent it once, at 20.000 s, and it had not arrived by the time of the read.", [20.0])
    )


def test_all_nodes_with_the_update_were_killed(trace):
    trace.send(2, "n1", "n2")
    trace.step(3, "kill", "n2")
    trace.step(4, "kill", "n1")
    assert follow(trace) == snapshot(
        ("n3 never received 157: n1 and n2 had it, but nobody sent it to n3. n1 and n2 were killed by 4.000 s.", [2.0])
    )


def test_packets_do_not_show_who_lost_a_message_and_leave_kills_to_another_line(trace):
    trace.send(2, "n1", "n3", outcome="lost")
    trace.step(4, "kill", "n1")
    assert follow(trace, is_recorded=True) == snapshot(
        ("n3 never received 157: n1 sent it once, at 2.000 s, and it did not arrive.", [2.0])
    )


def test_packets_that_may_hide_the_value_give_no_reason(trace):
    trace.send(2, "n1", "n3", outcome="lost")
    trace.send(21, "n1", "n3")
    assert follow(trace, is_recorded=True, is_uncertain=True) == snapshot(
        ("157 was not seen to reach n3, but a message such as a snapshot may have hidden it.", [2.0])
    )


def test_an_absence_that_is_certain_only_until_before_the_read_has_that_time(trace):
    trace.send(15, "n1", "n3")
    assert follow(trace, is_recorded=True, read_ns=ns(10), is_before_read=True) == snapshot(
        ("n3 had not received 157 by 10.000 s.", [])
    )


@pytest.mark.parametrize(
    ("injection", "is_named"),
    [
        (fault("partition", 0, 9, links=CUT), True),
        (fault("partition", 0, None, links=["n3->n1"]), True),
        (fault("partition", 0, 9, "n3", links=["n2->n3"]), False),
        (fault("kill", 2, 9, "n3"), True),
        (fault("kill", 3, 9, "n3"), False),
        (fault("pause", 0, 1, "n3"), True),
        (fault("pause", 0, 0.5, "n3"), False),
        (fault("kill", 0, 9, "n2"), False),
        (fault("kill", 0, 9, "n3", proof="ineffective"), False),
    ],
)
def test_a_fault_is_named_if_it_hit_the_node_or_its_link_during_the_write(trace, injection, is_named):
    trace.faults.append(injection)
    reason = f": it was written during {injection.fault} #1" if is_named else ""
    assert follow(trace, is_recorded=True) == (f"n3 never received 157{reason}.", [])


def test_no_fault_is_named_without_the_time_of_the_acknowledgment(trace):
    trace.faults.append(fault("partition", 0, 9, links=CUT))
    assert update(trace).hindrance() is None


# ---- The update arrived late


def test_a_late_update_is_shown_with_its_first_arrival_and_its_route(trace):
    trace.send(2, "n1", "n2")
    trace.send(3, "n1", "n3", arrival=30)
    trace.send(4, "n1", "n4", arrival=21)
    trace.send(5, "n2", "n3", arrival=25)
    assert follow(trace, is_recorded=True) == ("n3 received 157 only at 25.000 s.", [5, 2])


@pytest.mark.parametrize(("healed", "word"), [(25, "after"), (26, "during"), (None, "during")])
def test_a_late_update_arrived_during_or_after_the_fault(trace, healed, word):
    trace.faults.append(fault("partition", 0, healed, links=CUT))
    trace.send(25, "n1", "n3")
    assert follow(trace, is_recorded=True)[0] == f"n3 received 157 only at 25.000 s, {word} partition #1."


def test_the_node_that_forwarded_the_write_gets_it_back(trace):
    assert follow(trace, is_recorded=True, forwarder="n3")[0] == "157 never came back to n3."
    trace.send(25, "n1", "n3")
    assert follow(trace, is_recorded=True, forwarder="n3")[0] == "n3 got 157 back only at 25.000 s."


# ---- The update arrived in time


@pytest.mark.parametrize("arrival", [19, 20])
def test_an_update_that_arrived_during_the_read(trace, arrival):
    trace.send(2, "n1", "n2")
    trace.send(3, "n2", "n3", arrival=arrival)
    summary = f"n3 received 157 from n2 at {arrival}.000 s, when the read had already begun."
    assert follow(trace) == (summary, [3, 2])


def test_repeated_arrivals_are_counted_until_the_read(trace):
    trace.send(2, "n1", "n2")
    trace.send(2, "n2", "n3")
    trace.send(4, "n1", "n3", arrival=20)
    trace.send(5, "n1", "n3", arrival=21)
    assert follow(trace) == snapshot(
        (
            "n3 received 157 from n2 at 2.000 s (2 times in all, until 20.000 s), but did not return it in the read.",
            [2.0, 2.0, 4.0],
        )
    )


def test_the_origin_itself_lacks_the_update(trace):
    trace.send(2, "n1", "n2")
    trace.send(3, "n2", "n3")
    assert follow(trace, node="n1") == snapshot(
        ("n1 received 157 from a client at 1.000 s, but did not return it in the read.", [2.0])
    )
    assert follow(trace, node="n1", is_readable=False)[1] == []


def test_only_the_last_copy_that_came_back_to_the_origin_is_named(trace):
    for at, source, arrival in [(1, "n3", 1), (3, "n3", 3), (4, "n3", 4), (5, "n2", 20), (6, "n3", 21)]:
        trace.send(at, source, "n1", arrival=arrival)
    trace.step(10, "kill", "n1")
    assert follow(trace, node="n1", forwarder="n3") == snapshot(
        ("n1 received 157 from n3 at 1.000 s and from n3 at 4.000 s, and was killed at 10.000 s.", [4.0])
    )


def test_the_forwarded_request_is_no_copy_that_came_back(trace):
    trace.send(1, "n3", "n1")
    assert follow(trace, node="n1", forwarder="n3") == snapshot(
        ("n1 received 157 from n3 at 1.000 s, but did not return it in the read.", [])
    )


def test_messages_for_a_node_that_was_down_were_never_received(trace):
    trace.step(0, "kill", "n3")
    trace.send(0, "n1", "n3", {"delta": 1})
    assert undelivered_before(trace.traffic(), "n3", ns(20)).summary == snapshot(
        "n3 never received 1 message that n1 sent at 0.000 s: it found n3 down. An update is missing for good unless a later message makes up for it."
    )
