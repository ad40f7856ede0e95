"""The runtime: one handler at a time, no output before the sync, limits, timers, crashes."""

from __future__ import annotations

import json
import re
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.node.journal import Journal, JournalFailed
from rashomon.node.protocol import Outcome, Request
from rashomon.node.runtime import (
    EXIT_HANDLER_RAISED,
    EXIT_JOURNAL_FAILED,
    Busy,
    EventQueue,
    Received,
    rng_for_incarnation,
)
from tests.support.replica_protocols import DurableReplica, NeverReplies, RuntimeFixture, read, write
from tests.support.waiting import wait_for


def in_thread(function: Any, *arguments: Any) -> Future[Any]:
    """Run the function in a thread."""
    pool = ThreadPoolExecutor(1)
    future = pool.submit(function, *arguments)
    pool.shutdown(wait=False)
    return future


def perform(fixture: RuntimeFixture, key: str = "x", value: Any = 1, timeout_seconds: float = 20) -> Any:
    return json.loads(fixture.runtime.perform("c1", 1, write(key, value), timeout_seconds))


def reply_with(fixture: RuntimeFixture, outcome: Outcome) -> None:
    """Reply to every request with this outcome."""

    def on_each(event: Any) -> None:
        if isinstance(event, Request):
            fixture.protocol.io.reply(event, outcome)

    fixture.protocol.on_each = on_each


# The input and output of handlers


@pytest.mark.slow
def test_a_request_is_handled_and_its_reply_reaches_the_client(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        reply_with(fixture, Outcome.ok({"seen": True}))
        assert perform(fixture) == {"type": "ok", "result": {"seen": True}}
        request = fixture.protocol.seen[0]
        assert (request.client, request.sequence, request.operation) == ("c1", 1, write("x", 1))


@pytest.mark.slow
@pytest.mark.parametrize("outcome", [Outcome.fail("not me", "n2"), Outcome.info("who knows")])
def test_a_reply_carries_error_and_hint(tmp_path: Path, outcome: Outcome) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        reply_with(fixture, outcome)
        assert perform(fixture) == {"type": outcome.type, "error": outcome.error, "leader": outcome.leader}


@pytest.mark.slow
def test_messages_are_handled_in_order_with_their_sender(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.runtime.deliver("n2", [{"n": 1}, {"n": 2}])
        fixture.runtime.deliver("n3", [{"n": 3}])
        wait_for(lambda: len(fixture.protocol.seen) == 3)
        assert fixture.protocol.seen == [("n2", {"n": 1}), ("n2", {"n": 2}), ("n3", {"n": 3})]


@pytest.mark.slow
def test_the_protocol_knows_itself_and_its_peers_by_number(tmp_path: Path) -> None:
    fixture = RuntimeFixture(tmp_path)
    assert (fixture.protocol.io.id, fixture.protocol.io.peers) == ("n1", ("n2", "n3"))
    fixture.runtime.stop()


@pytest.mark.slow
def test_sent_messages_are_copied(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        message = {"list": [1]}

        def on_each(event: Any) -> None:
            fixture.protocol.io.send("n2", message)
            message["list"].append(2)

        fixture.protocol.on_each = on_each
        fixture.runtime.deliver("n3", [{}])
        wait_for(lambda: fixture.links["n2"].sent)
        assert fixture.links["n2"].sent == [b'{"list":[1]}']


@pytest.mark.long
def test_handlers_run_one_at_a_time(tmp_path: Path) -> None:
    inside = 0
    together: list[int] = []
    with RuntimeFixture(tmp_path) as fixture:

        def on_each(event: Any) -> None:
            nonlocal inside
            inside += 1
            together.append(inside)
            time.sleep(0.0005)
            if isinstance(event, Request):
                fixture.protocol.io.reply(event, Outcome.ok(None))
            fixture.protocol.io.set_timer("t", 0)
            inside -= 1

        fixture.protocol.on_each = on_each
        with ThreadPoolExecutor(8) as pool:
            for _ in range(10):
                pool.submit(fixture.runtime.deliver, "n2", [{}] * 5)
                pool.submit(perform, fixture)
        wait_for(lambda: len(fixture.protocol.seen) > 60)
        fixture.protocol.on_each = lambda event: None
        assert set(together) == {1}


@pytest.mark.slow
def test_a_status_is_never_taken_in_the_middle_of_a_handler(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        entered, leave = threading.Event(), threading.Event()

        def on_each(event: Any) -> None:
            entered.set()
            assert leave.wait(20)

        fixture.protocol.on_each = on_each
        fixture.runtime.deliver("n2", [{}])
        assert entered.wait(20)
        status = in_thread(fixture.runtime.protocol_status)
        assert not status.done()
        leave.set()
        assert status.result(20)["role"] == "replica"


# No output leaves before it is durable


@pytest.mark.slow
def test_neither_replies_nor_messages_leave_before_the_sync(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:

        def on_each(event: Any) -> None:
            fixture.protocol.io.send("n2", {"before": "append"})
            fixture.protocol.io.append({"n": 1})
            fixture.protocol.io.reply(event, Outcome.ok("done"))

        fixture.protocol.on_each = on_each
        fixture.journal.entered.clear()
        fixture.journal.gate.clear()
        client = in_thread(perform, fixture)
        assert fixture.journal.entered.wait(20)
        assert not client.done() and fixture.links["n2"].sent == []
        assert stored(fixture) == []
        fixture.journal.gate.set()
        assert client.result(20) == {"type": "ok", "result": "done"}
        assert stored(fixture) == [{"n": 1}]
        assert fixture.links["n2"].sent == [b'{"before":"append"}']


def test_output_of_a_later_handler_waits_for_earlier_appends(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.journal.gate.clear()
        fixture.journal.entered.clear()

        def on_each(event: Any) -> None:
            if event[1]["append"]:
                fixture.protocol.io.append({})
            else:
                fixture.protocol.io.send("n2", {})

        fixture.protocol.on_each = on_each
        fixture.runtime.deliver("n3", [{"append": True}, {"append": False}])
        assert fixture.journal.entered.wait(20)
        assert fixture.links["n2"].sent == []
        fixture.journal.gate.set()
        wait_for(lambda: fixture.links["n2"].sent)


@pytest.mark.slow
def test_many_handlers_share_one_sync(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.protocol.on_each = lambda event: fixture.protocol.io.append({})
        fixture.runtime.deliver("n2", [{}] * 200)
        wait_for(lambda: fixture.journal.record_count == 200 and not fixture.journal.dirty)
        assert fixture.journal.syncs == 1


def test_handlers_that_append_nothing_need_no_sync(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        reply_with(fixture, Outcome.ok(None))
        perform(fixture)
        assert fixture.journal.syncs == 0


@pytest.mark.slow
def test_a_failed_sync_ends_the_replica_and_no_output_leaves(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.journal.failure = JournalFailed("the disk is full")

        def on_each(event: Any) -> None:
            fixture.protocol.io.append({})
            fixture.protocol.io.send("n2", {})
            fixture.protocol.io.reply(event, Outcome.ok(None))

        fixture.protocol.on_each = on_each
        client = in_thread(perform, fixture)
        wait_for(lambda: fixture.crashes)
        assert fixture.crashes == [(EXIT_JOURNAL_FAILED, snapshot("the disk is full"))]
        assert fixture.links["n2"].sent == []
        fixture.runtime.stop()
        assert client.result(20)["type"] == "info"


@pytest.mark.slow
@pytest.mark.parametrize("late", [False, True])
def test_a_handler_that_raises_ends_the_replica_and_no_output_of_its_turn_leaves(tmp_path: Path, late: bool) -> None:
    with RuntimeFixture(tmp_path) as fixture:

        def on_each(event: Any) -> None:
            fixture.protocol.io.send("n2", {})
            fixture.protocol.io.append({})
            if not late or event[1]["n"] == 2:
                raise ValueError("broken")

        fixture.protocol.on_each = on_each
        fixture.runtime.deliver("n2", [{"n": 1}, {"n": 2}, {"n": 3}])
        wait_for(lambda: fixture.crashes)
        ((code, message),) = fixture.crashes
        assert code == EXIT_HANDLER_RAISED
        assert re.fullmatch(
            r"a handler of the protocol raised ValueError: broken \(replica_protocols\.py, line \d+\)", message
        )
        assert fixture.links["n2"].sent == []
        assert stored(fixture) == []
        assert len(fixture.protocol.seen) == (2 if late else 1)


@pytest.mark.parametrize("message", [{"x": {1}}, {"x": float("inf")}])
def test_sending_a_message_that_is_not_json_ends_the_replica(tmp_path: Path, message: dict[str, Any]) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.protocol.on_each = lambda event: fixture.protocol.io.send("n2", message)
        fixture.runtime.deliver("n2", [{}])
        wait_for(lambda: fixture.crashes)


@pytest.mark.slow
@pytest.mark.parametrize("peer", ["n1", "n4"])
def test_sending_to_self_or_to_an_unknown_replica_is_an_error(tmp_path: Path, peer: str) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.protocol.on_each = lambda event: fixture.protocol.io.send(peer, {})
        fixture.runtime.deliver("n2", [{}])
        wait_for(lambda: fixture.crashes)
        assert peer in fixture.crashes[0][1] and "`self.io.peers`" in fixture.crashes[0][1]


def test_recovery_that_raises_ends_the_replica(tmp_path: Path) -> None:
    class Hopeless(NeverReplies):
        def recover(self, records: Any) -> None:
            raise LookupError("nothing makes sense")

    fixture = RuntimeFixture(tmp_path, Hopeless)
    fixture.runtime.start([])
    ((code, message),) = fixture.crashes
    assert code == EXIT_HANDLER_RAISED
    assert message.startswith(
        "a handler of the protocol raised LookupError: nothing makes sense (test_runtime.py, line "
    )
    fixture.runtime.stop()


@pytest.mark.slow
def test_compaction_replaces_the_journal_before_anything_leaves(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:

        def on_each(event: Any) -> None:
            fixture.protocol.io.append({"old": True})
            fixture.protocol.io.compact([{"snapshot": 1}])
            fixture.protocol.io.reply(event, Outcome.ok(None))

        fixture.protocol.on_each = on_each
        perform(fixture)
        assert stored(fixture) == [{"snapshot": 1}]


# Replies without a waiting client, and clients that get no reply


@pytest.mark.slow
def test_a_request_without_a_reply_becomes_info(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path, NeverReplies) as fixture:
        assert perform(fixture, timeout_seconds=0.05) == {
            "type": "info",
            "error": snapshot("no answer within 0.05 s"),
            "leader": None,
        }
        assert fixture.runtime.host_status()["open_requests"] == 0


@pytest.mark.slow
def test_a_reply_that_comes_too_late_or_twice_is_dropped_quietly(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        assert perform(fixture, timeout_seconds=0.05)["type"] == "info"
        late = fixture.protocol.seen[0]

        def on_each(event: Any) -> None:
            fixture.protocol.io.reply(late, Outcome.ok("late"))
            fixture.protocol.io.reply(event, Outcome.ok("first"))
            fixture.protocol.io.reply(event, Outcome.ok("second"))

        fixture.protocol.on_each = on_each
        assert perform(fixture) == {"type": "ok", "result": "first"}
        assert perform(fixture) == {"type": "ok", "result": "first"}
        assert fixture.crashes == []


@pytest.mark.slow
def test_a_stopping_runtime_reports_unknown_outcomes_to_its_clients(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        client = in_thread(perform, fixture)
        wait_for(lambda: fixture.protocol.seen)
        fixture.runtime.stop()
        assert client.result(20)["type"] == "info"
        with pytest.raises(Busy, match="stopping"):
            perform(fixture)
        assert all(link.closed for link in fixture.links.values())


# Bounds


def test_a_mailbox_takes_all_or_nothing() -> None:
    mailbox = EventQueue(3)
    letters = [Received("n2", {"n": n}) for n in range(4)]
    assert not mailbox.offer(letters)
    assert mailbox.offer(letters[:2])
    assert not mailbox.offer(letters[2:])
    assert mailbox.offer(letters[2:3])
    assert mailbox.take(2, 1) == letters[:2]
    assert mailbox.take(9, 1) == letters[2:3]
    assert mailbox.take(9, 0) == []


@pytest.mark.slow
def test_a_full_mailbox_rejects_messages_and_requests(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path, mailbox_limit=2) as fixture:
        leave = threading.Event()
        fixture.protocol.on_each = lambda event: leave.wait(20)
        fixture.runtime.deliver("n2", [{"n": 0}])
        wait_for(lambda: fixture.protocol.seen)
        fixture.runtime.deliver("n2", [{"n": 1}, {"n": 2}])
        with pytest.raises(Busy, match="mailbox"):
            fixture.runtime.deliver("n2", [{"n": 3}])
        with pytest.raises(Busy, match="mailbox"):
            perform(fixture)
        assert fixture.runtime.host_status()["open_requests"] == 0
        leave.set()
        wait_for(lambda: len(fixture.protocol.seen) == 3)
        assert [event[1]["n"] for event in fixture.protocol.seen] == [0, 1, 2]


@pytest.mark.slow
def test_the_number_of_pending_requests_is_bounded(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path, open_requests_limit=2) as fixture:
        clients = [in_thread(perform, fixture), in_thread(perform, fixture)]
        wait_for(lambda: len(fixture.protocol.seen) == 2)
        with pytest.raises(Busy, match="2 requests"):
            perform(fixture)
        assert len(fixture.protocol.seen) == 2, "rejected input must never reach the protocol"
        fixture.protocol.on_each = lambda event: [
            fixture.protocol.io.reply(request, Outcome.ok(None)) for request in fixture.protocol.seen[:2]
        ]
        fixture.runtime.deliver("n2", [{}])
        assert [client.result(20)["type"] for client in clients] == ["ok", "ok"]


# Timers on a skewed clock


@pytest.mark.slow
def test_timers_use_the_skewed_clock(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.protocol.on_each = lambda event: (
            isinstance(event, tuple) and fixture.protocol.io.set_timer("hour", 3600)
        )
        fixture.runtime.deliver("n2", [{}])
        wait_for(lambda: fixture.protocol.seen)
        fixture.clock.set(3601, 1)
        fixture.runtime.wake()
        wait_for(lambda: "hour" in fixture.protocol.seen)
        assert fixture.protocol.seen.count("hour") == 1


@pytest.mark.slow
def test_a_canceled_timer_is_never_delivered(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:

        def on_each(event: Any) -> None:
            if event == "first":
                fixture.protocol.io.cancel_timer("second")
                fixture.protocol.io.set_timer("third", 0)
            elif isinstance(event, tuple):
                fixture.protocol.io.set_timer("first", 0)
                fixture.protocol.io.set_timer("second", 0)

        fixture.protocol.on_each = on_each
        fixture.runtime.deliver("n2", [{}])
        wait_for(lambda: "third" in fixture.protocol.seen)
        assert fixture.protocol.seen[1:] == ["first", "third"]


@pytest.mark.slow
def test_a_timer_that_is_always_due_does_not_keep_messages_waiting(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.protocol.on_each = lambda event: fixture.protocol.io.set_timer("again", 0)
        fixture.runtime.deliver("n2", [{"n": 1}])
        wait_for(lambda: "again" in fixture.protocol.seen)
        fixture.runtime.deliver("n2", [{"n": 2}])
        wait_for(lambda: ("n2", {"n": 2}) in fixture.protocol.seen)
        fixture.protocol.on_each = lambda event: None


# A stateful service


@pytest.mark.slow
def test_a_protocol_recovers_from_the_records_of_its_journal(tmp_path: Path) -> None:
    with RuntimeFixture(tmp_path, DurableReplica) as fixture:
        perform(fixture, "x", 41)
        perform(fixture, "x", 42)
    journal, records = Journal.open(tmp_path / "journal")
    journal.close()
    (tmp_path / "again").mkdir()
    again = RuntimeFixture(tmp_path / "again", DurableReplica)
    again.runtime.start(records)
    assert json.loads(again.runtime.perform("c1", 1, read("x"), 20)) == {"type": "ok", "result": 42}
    again.runtime.stop()


def test_randomness_is_repeatable_within_an_incarnation_and_differs_between_incarnations() -> None:
    incarnations = [(1, "n1", 1), (1, "n1", 2), (1, "n2", 1), (2, "n1", 1)]
    random_values = [rng_for_incarnation(*incarnation).random() for incarnation in incarnations]
    assert len(set(random_values)) == len(incarnations)
    assert [rng_for_incarnation(*incarnation).random() for incarnation in incarnations] == random_values


def stored(fixture: RuntimeFixture) -> list[dict[str, Any]]:
    """Return the records that are currently in the journal file."""
    journal, records = Journal.open(fixture.journal.path)
    journal.close()
    return records


# Protocols that misuse their interface


@pytest.mark.slow
@pytest.mark.parametrize(
    ("handler", "fix"),
    [
        (lambda io, request: io.reply(request, 5), "io.reply needs a valid Outcome"),
        (lambda io, request: io.reply(request, Outcome("done")), "io.reply needs a valid Outcome"),  # type: ignore[arg-type]
        (lambda io, request: io.send("n9", {}), "unknown replica 'n9'"),
        (lambda io, request: io.send("n2", "ack"), "the message passed to io.send must be a dict"),
        (lambda io, request: io.append({"votes": {1}}), "it contains {1}, of type set"),
    ],
)
def test_a_wrong_argument_of_io_is_explained_when_the_replica_exits(tmp_path: Path, handler: Any, fix: str) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.protocol.on_each = lambda request: handler(fixture.protocol.io, request)
        perform(fixture, timeout_seconds=0.01)
        wait_for(lambda: fixture.crashes)
    ((code, message),) = fixture.crashes
    assert (
        code == EXIT_HANDLER_RAISED and message.startswith("a bug in the protocol RecordsEvents: ") and fix in message
    )


def test_a_replica_that_never_has_a_usable_status_exits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with RuntimeFixture(tmp_path) as fixture:
        fixture.protocol.status = lambda: None
        with pytest.raises(Busy, match=r"status\(\) returned None"):
            fixture.runtime.protocol_status()
        assert not fixture.crashes, "the status may still become usable"
        monkeypatch.setattr("rashomon.node.runtime.FIRST_STATUS_SECONDS", -1.0)
        with pytest.raises(Busy):
            fixture.runtime.protocol_status()
    ((code, message),) = fixture.crashes
    assert code == EXIT_HANDLER_RAISED and "a bug in the protocol RecordsEvents: status() returned None" in message


@pytest.mark.slow
def test_a_status_that_fails_later_is_only_logged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("rashomon.node.runtime.FIRST_STATUS_SECONDS", -1.0)
    with RuntimeFixture(tmp_path) as fixture:
        fixture.runtime.protocol_status()
        fixture.protocol.status = lambda: 1 / 0
        for _ in range(2):
            with pytest.raises(Busy):
                fixture.runtime.protocol_status()
    assert not fixture.crashes and caplog.text.count("status() raised ZeroDivisionError") == 1
