"""A pending request is completed once, as soon as its outcome is certain. All deliveries of it get the same outcome."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.node.protocol import Outcome, Request
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.protocols.pending import PendingRequests

REASON = "another request was committed there"


class FakeIo:
    """The part of `Io` that pending requests need."""

    def __init__(self) -> None:
        self.time = 0.0
        self.replies: dict[int, Outcome] = {}

    def now(self) -> float:
        return self.time

    def reply(self, request: Request, outcome: Outcome) -> None:
        assert request.token not in self.replies, "replied twice"
        self.replies[request.token] = outcome


class Replica:
    """Pending requests, and the client table that provides their results."""

    def __init__(self) -> None:
        self.io = FakeIo()
        self.clients = ClientTable()
        self.pending = PendingRequests(self.io, self.clients, lambda: "n2")  # type: ignore[arg-type]
        self._tokens = 0

    def add(self, client: str, sequence: int, index: int | None = None) -> int:
        """Add a request, and put it into the log at `index`. Returns its token."""
        self._tokens += 1
        self.pending.add(Request(client, sequence, {"f": "read", "key": "x", "value": None}, self._tokens))
        if index is not None:
            self.pending.record_index(index, [(client, sequence)])
        return self._tokens

    def apply(self, client: str, sequence: int, result: object) -> None:
        self.clients.record(client, sequence, result)
        self.pending.reply_to_applied((client, sequence))


@pytest.fixture
def replica() -> Replica:
    return Replica()


def test_all_deliveries_of_a_request_get_its_result(replica: Replica) -> None:
    first, again, other = replica.add("a", 1, 7), replica.add("a", 1), replica.add("b", 1, 8)
    assert len(replica.pending) == 2 and ("a", 1) in replica.pending
    replica.apply("a", 1, 5)
    replica.pending.reply_to_committed(7, REASON)
    assert replica.io.replies == {first: Outcome.ok(5), again: Outcome.ok(5)}
    assert other not in replica.io.replies and list(replica.pending) == [("b", 1)]


def test_a_request_fails_if_another_request_is_committed_at_its_index(replica: Replica) -> None:
    beaten, later = replica.add("a", 1, 7), replica.add("b", 1, 8)
    replica.pending.reply_to_committed(7, REASON)
    assert replica.io.replies == {beaten: Outcome.fail(REASON, leader="n2")}
    replica.pending.reply_to_committed(7, REASON)
    replica.apply("b", 1, None)
    assert replica.io.replies[later] == Outcome.ok(None)


def test_a_request_moved_to_a_later_index_waits_for_that_index(replica: Replica) -> None:
    token = replica.add("a", 1, 7)
    replica.pending.record_index(9, [("a", 1)])
    replica.pending.reply_to_committed(7, REASON)
    assert replica.io.replies == {}
    replica.pending.reply_to_committed_up_to(9, REASON)
    assert replica.io.replies[token].type == "fail"


def test_a_snapshot_completes_all_requests_that_it_covers(replica: Replica) -> None:
    done, lost, open_ = replica.add("a", 1, 3), replica.add("b", 1, 4), replica.add("c", 1, 5)
    replica.clients.restore({"a": [1, "x"]})
    replica.pending.reply_to_committed_up_to(4, REASON)
    assert replica.io.replies[done] == Outcome.ok("x")
    assert replica.io.replies[lost].type == "fail"
    assert open_ not in replica.io.replies


def test_only_requests_in_the_log_expire_and_their_outcome_is_unknown(replica: Replica) -> None:
    placed, queued = replica.add("a", 1, 3), replica.add("b", 1)
    replica.io.time = 4.0
    young = replica.add("c", 1, 4)
    replica.io.time = 10.5
    replica.pending.expire(10.0, "not yet decided")
    assert replica.io.replies == {placed: Outcome.info(snapshot("not yet decided"), leader="n2")}
    replica.pending.fail(("b", 1), "not the leader")
    assert replica.io.replies[queued] == Outcome.fail(snapshot("not the leader"), leader="n2")
    replica.pending.fail(("nobody", 1), "not the leader")
    replica.apply("a", 1, 1)  # it already has a reply
    assert young not in replica.io.replies and len(replica.pending) == 1
