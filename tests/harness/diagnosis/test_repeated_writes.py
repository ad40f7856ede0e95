"""A write took effect twice if a follower forwarded it twice, or a client resent it. n2 gets it at 1000 ms, and n1 leads."""

import math

import pytest

from rashomon.checking.checkers.result import MessageExplanation
from rashomon.harness.diagnosis.explanation.repeated_writes import explain_repeated_write, forwarded_twice
from tests.support.packet_runs import KEY, NEW, PacketRun, ms

FORWARD = b"forward 1000025"


def forwarding(*messages, replica="n2", **fields):
    """Return a run in which a replica sends these messages to the other of n1 and n2, at 1100, 1200 and so on."""
    run = PacketRun()
    run.operation(1000, 2000, replica, "write", KEY, NEW, **fields)
    for number, data in enumerate(messages, 1):
        run.send(1000 + 100 * number, replica, "n1" if replica == "n2" else "n2", data)
    return run


def copies(run, first=0, last=math.inf):
    recorded = run.recorded(is_plain=True)
    cause = forwarded_twice(recorded, recorded.follow(str(NEW)), first * ms(1), last * ms(1))
    return cause and [message.time / ms(1) for message in cause.messages]


def explained(run):
    return explain_repeated_write(run.recorded(is_plain=True), str(NEW))


def test_both_copies_of_a_forwarded_request_are_shown():
    explanation = explained(forwarding(FORWARD, FORWARD))
    assert (explanation.cause, explanation.cause_kind) == ("n2 forwarded one request twice", "repeated request")
    assert (explanation.summary, explanation.lines, len(explanation.messages)) == ("", [], 2)


@pytest.mark.parametrize(
    ("first", "second", "is_copy"),
    [
        (b"forward 1 1000025", b"forward 2 1000025", True),
        (b"forward 1000025", b"ack 1000025", False),
        (b"SET 1000025", b"ACK 1000025", False),
        (b"PUT /set HTTP/1.1\r\n\r\n1000025", b"PUT /ack HTTP/1.1\r\n\r\n1000025", False),
        (b"a b c d e f g h 1000025", b"a b c d e f g x 1000025", True),
        (b"a b c d e f g 1000025", b"a b c d e f x 1000025", False),
    ],
)
def test_two_copies_of_a_request_begin_with_the_same_words(first, second, is_copy):
    assert bool(copies(forwarding(first, second))) == is_copy


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "last", "expected"),
    [(1200, 1200, [1100, 1200]), (1201, 1300, [1100, 1300]), (1301, 1400, None), (0, 1199, None)],
)
def test_the_second_copy_must_arrive_between_two_times(first, last, expected):
    assert copies(forwarding(FORWARD, FORWARD, FORWARD), first, last) == expected


@pytest.mark.slow
def test_the_repetitions_of_a_leader_or_of_another_replica_are_no_copies():
    other = forwarding(FORWARD)
    other.send(1200, "n3", "n1", FORWARD)
    assert copies(other) is copies(forwarding(FORWARD, FORWARD, replica="n1")) is None


@pytest.mark.parametrize("leaders", [[(0, "n1"), (3000, "n2")], [(0, "n2"), (1500, "n1")]])
def test_the_sender_must_be_a_follower_at_both_times(leaders):
    run = forwarding(FORWARD)
    run.leaders = leaders
    run.send(4000, "n2", "n1", FORWARD)
    assert copies(run) is None


def test_the_copies_of_a_resent_request_are_not_blamed_on_the_replica():
    assert copies(forwarding(FORWARD, FORWARD, attempts=2)) is None


def test_a_resent_write_is_the_cause_only_if_it_has_taken_effect():
    run = forwarding(attempts=2)
    assert explained(run) is None
    run.operation(3000, 3010, "n1", "read", KEY, None, result=NEW)
    facts = ["p0 sent the write of 1000025 more than once."]
    assert explained(run) == MessageExplanation(
        "", [], [], "a client resent one request", facts, cause_kind="repeated request"
    )


def test_a_write_whose_replica_is_unknown_is_not_explained():
    run = forwarding(FORWARD, FORWARD)
    run.send(1001, "client", "n3", b"encrypted")
    assert explained(run) is None
