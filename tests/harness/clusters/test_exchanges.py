"""Where the packet forwarder lets a message begin, and what it remembers between recordings."""

from __future__ import annotations

import struct
from collections import Counter

import pytest

from rashomon.harness.clusters.executables.exchanges import ExchangeTracker
from rashomon.harness.clusters.networks.exchange_watch import ExchangeWatch, Hold
from tests.harness.clusters.test_statement_details import amqp, publish
from tests.harness.clusters.test_statements import SYNC, postgresql, read, redis

LINK = "api->db"
ENCRYPTED = b"\x17\x03\x03\0\x04data"


class ScriptedPackets:
    def __init__(self):
        self.tracker = ExchangeTracker(lambda _: None, lambda _: None, lambda *_: None, Counter())
        self.watch = ExchangeWatch(lambda **request: self.tracker.respond(request))
        self.watch.follow_connections()
        self._sequences = Counter()

    def send(self, data, connection=b"first", part="request", link=LINK):
        """Return whether the packet is withheld."""
        header = b"\x45" + bytes(19) + struct.pack("!4xI4xBB6x", self._sequences[connection, part], 0x50, 0x10)
        self._sequences[connection, part] += len(data)
        return self.tracker.withholds(connection, link, part, header + data, {}, is_measurement=False)

    def exchange(self, data, connection=b"first"):
        self.send(data, connection)
        self.send(b"ok", connection, "response")

    def texts(self):
        return [exchange.text for exchange in self.watch.exchanges()]


def test_a_statement_that_was_prepared_before_the_recording_is_named():
    packets = ScriptedPackets()
    packets.send(postgresql(b"P", b"s1", b"DELETE FROM a") + SYNC)
    packets.exchange(postgresql(b"P", b"s2", b"DELETE FROM b WHERE c = 5") + SYNC)
    packets.watch.close()
    packets.watch.restart()
    packets.exchange(postgresql(b"B", b"", b"s2") + SYNC)
    assert packets.texts() == ["DELETE FROM b"]
    assert packets.watch.whole_statements() == {0: "DELETE FROM b WHERE c = ?"}


@pytest.mark.parametrize(
    ("text", "parts"), [("basic.publish", [publish(), amqp(b"job", kind=3)]), ("PUB", [b"PUB jobs 3\r\n", b"job\r\n"])]
)
def test_each_publish_is_a_message_that_can_be_held(text, parts):
    packets = ScriptedPackets()
    packets.watch.restart(Hold([LINK], "request", text, 2), background=[])
    assert [packets.send(part) for part in parts * 2] == [False, False, True, True]
    assert [(sent.text, sent.is_one_way) for sent in packets.watch.exchanges()] == [(text, True)] * 2


def test_a_publish_of_an_unknown_protocol_is_a_message_in_each_recording():
    packets = ScriptedPackets()
    for _ in range(2):
        packets.watch.restart(background=[])
        packets.send(ENCRYPTED)
        packets.send(ENCRYPTED)
        assert [sent.is_one_way for sent in packets.watch.exchanges()] == [True]


def test_a_command_that_follows_an_unanswered_poll_is_listed():
    packets = ScriptedPackets()
    poll = redis("LPOP", "jobs")
    packets.watch.restart(background=[(LINK, read(poll).shape)])
    packets.send(poll)
    packets.send(redis("INCR", "a"))
    assert packets.texts() == ["INCR"]


def test_the_size_of_a_poll_does_not_make_the_message_of_a_request_a_poll():
    packets = ScriptedPackets()
    packets.watch.restart(background=[])
    packets.exchange(ENCRYPTED, b"poller")
    (poll,) = packets.watch.exchanges()
    packets.watch.restart(background=[(LINK, poll.statement.shape)])
    packets.send(b"POST /pay HTTP/1.1\r\n\r\n", b"client", link="client->api")
    packets.exchange(ENCRYPTED, b"poller")
    packets.exchange(ENCRYPTED, b"handler")
    assert packets.texts() == ["POST /pay", ""]
    assert [ignored.connection for ignored in packets.watch.polls()] == [poll.connection]


def test_only_changed_exchanges_are_transferred_again():
    packets = ScriptedPackets()
    packets.watch.restart()
    packets.exchange(redis("GET", "a"))
    packets.send(redis("INCR", "a"))
    listing = packets.tracker.respond({"exchanges": True, "disarm": False, "known": None})["listing"]
    packets.send(b"ok", part="response")
    changes = packets.tracker.respond({"exchanges": True, "disarm": False, "known": listing})
    assert (changes["unchanged"], len(changes["exchanges"])) == (1, 1)


@pytest.mark.slow
def test_each_watch_gets_the_whole_list_of_exchanges():
    packets = ScriptedPackets()
    other = ExchangeWatch(lambda **request: packets.tracker.respond(request))
    packets.watch.restart()
    packets.send(redis("GET", "a"))
    assert not other.exchanges()[0].has_response
    packets.send(b"ok", part="response")
    assert packets.texts() == ["GET"]
    packets.send(redis("INCR", "a"))
    assert packets.texts() == ["GET", "INCR"]
    assert [exchange.has_response for exchange in other.exchanges()] == [True, False]
    packets.watch.restart()
    assert other.exchanges() == []
