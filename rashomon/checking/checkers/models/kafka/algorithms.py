"""Checks the history of a Kafka-style log.

The check makes a fixed number of passes over the history, and sorts the offsets of each log once:

    steps.py      converts operations into sends, polls and assignments
    logs.py       reconstructs each log, and compares its messages with the sends
    lost.py       looks for the messages that were acknowledged or polled
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.kafka.explain import Findings, KnownEntry, Position
from rashomon.checking.checkers.models.kafka.logs import KnownLog, Logs
from rashomon.checking.checkers.models.kafka.lost import LostMessages
from rashomon.checking.checkers.models.kafka.steps import (
    POLL_ALL,
    SUBSCRIBE,
    AssignStep,
    Pairs,
    PollStep,
    SendStep,
    Step,
    all_steps,
    of_kind,
)
from rashomon.checking.checkers.models.rule_model import RuleModel
from rashomon.checking.checkers.result import CheckResult, sort_findings
from rashomon.checking.history.operations import NEVER, PairedOperations, end_of, in_call_order
from rashomon.checking.history.values import canonical, show
from rashomon.common.text import counted


def check_logs(
    model: RuleModel, record: PairedOperations, budget: Budget, final_polls_are_complete: bool
) -> CheckResult:
    """Return the verdict on validated operations."""
    steps = all_steps(budget.checking(in_call_order(record.with_failed())))
    findings = Findings(model)
    logs = Logs(findings)
    logs.add_sends(budget.checking(of_kind(steps, SendStep)))
    logs.add_polls(budget.checking(of_kind(steps, PollStep)))
    logs.check_origins()
    ClientOrder(logs, findings).check(budget.checking(steps))
    check_committed_offsets(steps, logs, findings)
    unseen = LostMessages(steps, logs, findings).check(budget, final_polls_are_complete)
    sent, polls = (
        sum(step.operation.type == "ok" for step in steps if isinstance(step, kind)) for kind in (SendStep, PollStep)
    )
    keys = sum(bool(log.send_by_message or log.entry_by_offset) for log in logs.by_key.values())
    statistics = {"keys": keys, "sent": sent, "polls": polls, "anomalies": findings.counts}
    summary = f"{counted(sent, 'acknowledged message')} in {counted(keys, 'log')}"
    if findings.described:
        counts = ", ".join(f"{anomaly}: {count:,}" for anomaly, count in findings.counts.items())
        sentence = f"{summary}; {counts}"
        return CheckResult(model.name, "violation", sentence, sort_findings(findings.described), statistics)
    if doubt := _transaction_doubt(steps) or _repetition_doubt(logs) or _unseen_doubt(unseen, steps, record):
        return CheckResult(model.name, "unknown", f"no anomaly was found, but {doubt}", statistics=statistics)
    sentence = f"{summary}; none was lost, repeated, reordered or skipped"
    return CheckResult(model.name, "valid", sentence, statistics=statistics)


def _transaction_doubt(steps: Sequence[Step]) -> str:
    if all(first.operation.began != second.operation.began for first, second in pairwise(steps)):
        return ""
    return "the history has transactions, whose isolation is not checked: use one send or poll per operation"


def _repetition_doubt(logs: Logs) -> str:
    for key, log in logs.by_key.items():
        for message, send in log.send_by_message.items():
            if message in log.repeated_messages:
                return (
                    f"the message {show(send.message)} was sent to log {show(key)} more than once, which can hide "
                    "duplicates and losses: send each message only once"
                )
    return ""


def _unseen_doubt(unseen: Sequence[SendStep], steps: Sequence[Step], record: PairedOperations) -> str:
    if not unseen:
        return ""
    advice = (
        "raise `recovery_seconds`, so that the final polls can finish on every replica"
        if record.is_from_run
        else "end the test with final polls that read each log from its start to its end"
    )
    if unrecorded := sum(poll.lacks_response for poll in of_kind(steps, PollStep)):
        advice = (
            f"{counted(unrecorded, 'poll')} completed without a recorded response; record the responses, or keep "
            "Maelstrom's history.txt, which has them, next to its history.edn"
        )
    return (
        f"no poll confirms {counted(len(unseen), 'acknowledged message')}, such as {show(unseen[0].message)} in log "
        f"{show(unseen[0].key)}, which may be lost or only late: {advice}"
    )


@dataclass
class _Client:
    """The state of one process as a producer and as a consumer."""

    last_sent_by_key: dict[str, KnownEntry] = field(default_factory=dict)
    keys_sent_since_assigned: set[str] = field(default_factory=set)
    """The keys of `last_sent_by_key` that every `assign` since then has kept. Maelstrom compares sends only for these."""
    position_by_key: dict[str, Position] = field(default_factory=dict)
    is_subscribed: bool = False
    """Whether the system assigns the keys. It may then move the consumer at any time."""


class ClientOrder:
    """Checks the order in which each process sent and polled messages."""

    def __init__(self, logs: Logs, findings: Findings) -> None:
        self._logs = logs.by_key
        self._findings = findings
        self._clients: dict[int | str, _Client] = defaultdict(_Client)

    def check(self, steps: Iterable[Step]) -> None:
        for step in steps:
            client = self._clients[step.operation.process]
            if isinstance(step, SendStep):
                self._send(client, step)
            elif isinstance(step, PollStep):
                self._poll(client, step)
            else:
                self._assign(client, step)

    def _send(self, client: _Client, send: SendStep) -> None:
        log = self._logs[send.key]
        message = canonical(send.message)
        if send.offset is not None:
            entry: KnownEntry | None = KnownEntry(
                send.key, send.offset, send.message, message, send.operation, is_sent=True
            )
        elif send.operation.type != "fail" and message not in log.repeated_messages:
            entry = log.entry_by_message.get(message)
        else:
            entry = None
        if entry is None:
            return
        previous = client.last_sent_by_key.get(send.key)
        if previous is not None and entry.offset < previous.offset:
            self._findings.send_went_back(previous, send, entry, send.key in client.keys_sent_since_assigned)
        if send.offset is not None:
            client.last_sent_by_key[send.key] = entry
            client.keys_sent_since_assigned.add(send.key)

    def _assign(self, client: _Client, assign: AssignStep) -> None:
        operation = assign.operation
        kept = client.position_by_key
        client.keys_sent_since_assigned = client.keys_sent_since_assigned.intersection(assign.keys)
        is_ok = operation.type == "ok"
        client.is_subscribed = operation.f == SUBSCRIBE or (client.is_subscribed and not is_ok)
        if client.is_subscribed or not is_ok:
            client.position_by_key = {}
        elif operation.is_final:
            client.position_by_key = dict.fromkeys(assign.keys, Position(0, operation, is_after_poll=False))
        else:
            client.position_by_key = {key: kept[key] for key in assign.keys if key in kept}

    def _poll(self, client: _Client, poll: PollStep) -> None:
        if poll.operation.type != "ok":
            if poll.start_by_key is None:
                client.position_by_key = {}  # the consumer may have advanced
            return
        for key, pairs in poll.pairs_by_key.items():
            position = client.position_by_key.get(key)
            if poll.start_by_key is not None:
                start = poll.start_by_key.get(key)
                continues = position is not None and position.is_after_poll and position.offset == start
                position = None if start is None else Position(start, None, is_after_poll=continues)
            self._check_response(poll, key, pairs, position)
            if not client.is_subscribed and poll.operation.f != POLL_ALL:
                client.position_by_key[key] = Position(pairs[-1][0] + 1, poll.operation, is_after_poll=True)

    def _check_response(self, poll: PollStep, key: str, pairs: Pairs, position: Position | None) -> None:
        log = self._logs[key]
        offsets = [offset for offset, _ in pairs]
        for before, after in pairwise(offsets):
            if after <= before:
                self._findings.poll_out_of_order(poll, key, before, after)
                return
        if position is not None:
            if offsets[0] < position.offset:
                self._findings.poll_went_back(poll, key, position, offsets[0])
            expected = log.first_entry_from(position.offset)
            if expected is not None and expected.offset < offsets[0]:
                self._skipped(log, expected, poll, position, offsets[0])
        for before, after in pairwise(offsets):
            if after != before + 1 and (successor := log.successor_by_offset[before]) != after:
                self._skipped(log, log.entry_by_offset[successor], poll, None, after)

    def _skipped(self, log: KnownLog, entry: KnownEntry, poll: PollStep, position: Position | None, after: int) -> None:
        self._findings.skipped(entry, poll, position, after, was_polled=entry.identity in log.first_polled)


def check_committed_offsets(steps: Sequence[Step], logs: Logs, findings: Findings) -> None:
    """Report the committed offsets that would make a new consumer miss a message that no client has processed.

    Clients commit only what they have polled. A poll that did not succeed may have committed any offset of its keys.
    """
    polled_by_key: dict[str, float] = {}
    """The highest offset that the polls so far may have committed."""
    polls = of_kind(steps, PollStep)
    polls.reverse()
    assigns = [assign for assign in of_kind(steps, AssignStep) if assign.committed_by_key]
    for assign in sorted(assigns, key=lambda assign: end_of(assign.operation)):
        while polls and polls[-1].operation.began < end_of(assign.operation):
            poll = polls.pop()
            if poll.operation.type == "ok":
                for key, pairs in poll.pairs_by_key.items():
                    polled_by_key[key] = max(polled_by_key.get(key, -NEVER), *(offset for offset, _ in pairs))
            elif poll.start_by_key is None:
                return
            else:
                polled_by_key |= dict.fromkeys(poll.start_by_key, NEVER)
        for key, committed in assign.committed_by_key.items():
            missed = logs.by_key[key].last_entry_before(committed)
            if missed is not None and missed.offset > polled_by_key.get(key, -NEVER):
                findings.committed_too_high(assign, committed, missed)
