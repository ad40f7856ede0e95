"""Collects the violations in a Kafka-style log, and describes the first few of each kind."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.kafka.steps import POLL_ALL, AssignStep, PollStep, SendStep
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS, RuleModel
from rashomon.checking.checkers.models.shared.wording import action, in_order
from rashomon.checking.checkers.result import Finding, Omission
from rashomon.checking.checkers.text.describe import doubt_failures
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.checking.history.operations import HistoryOperation, precedes
from rashomon.checking.history.values import canonical, show

_PAIRS_AROUND = 2
"""A long response is shortened to the wrong pair, and so many pairs on each side of it."""
_MAX_MESSAGE_LENGTH = 30


class KnownEntry(NamedTuple):
    """A message at an offset, with the operation that shows it to be there."""

    key: str
    offset: int
    message: Any
    identity: Hashable
    """The message in canonical form."""
    witness: HistoryOperation
    is_sent: bool
    """Whether the witness is the send of the message, rather than a poll."""


class Position(NamedTuple):
    """The offset at which a poll has to start."""

    offset: int
    cause: HistoryOperation | None
    """The poll or `assign` that left the consumer there, or None if the poll names the offset itself."""
    is_after_poll: bool
    """Whether the same client's previous poll ended just before this offset."""


_Fact = tuple[HistoryOperation, str]
"""An operation of a proof, and the line that describes it."""


class Findings:
    """The violations of one history. Each method reports one kind, and ignores a violation that was already reported."""

    def __init__(self, model: RuleModel) -> None:
        self._model = model
        self._subjects_by_anomaly: dict[str, set[Hashable]] = defaultdict(set)
        self.described: list[Finding] = []

    @property
    def counts(self) -> dict[str, int]:
        """The number of violations of each kind, including those that were not described."""
        return {anomaly: len(subjects) for anomaly, subjects in self._subjects_by_anomaly.items() if subjects}

    def is_taken_twice(self, key: str, offset: int) -> bool:
        return (key, offset) in self._subjects_by_anomaly["log position taken twice"]

    def offset_taken_twice(self, first: KnownEntry, second: KnownEntry) -> None:
        if self._count("log position taken twice", first.key, first.offset):
            headline = f"Two messages have offset {first.offset} in log {show(first.key)}."
            self._add("log position taken twice", first.key, headline, [_entry(first), _entry(second)])

    def appended_twice(self, send: SendStep, first: KnownEntry, second: KnownEntry) -> None:
        if self._count("appended twice", first.key, first.identity):
            headline = f"{_subject(send)} was sent once, but has offsets {first.offset} and {second.offset}."
            facts = [_entry(first), _entry(second), *([] if first.is_sent else [_send(send)])]
            self._add("appended twice", first.key, headline, facts)

    def from_nowhere(self, entry: KnownEntry) -> None:
        if self._count("value from nowhere", entry.key, entry.identity):
            self._add(
                "value from nowhere", entry.key, f"{_subject(entry)} was polled, but never sent.", [_entry(entry)]
            )

    def from_the_future(self, entry: KnownEntry, send: SendStep) -> None:
        if self._count("value from the future", entry.key, entry.identity):
            headline = f"{_subject(entry)} was polled before it was sent."
            self._add("value from the future", entry.key, headline, [_entry(entry), _send(send)])

    def failed_send_seen(self, entry: KnownEntry, send: SendStep) -> None:
        if self._count("failed write seen", entry.key, entry.identity):
            headline = f"{_subject(entry)} was polled, although its send had failed."
            facts = [_send(send), _entry(entry)]
            self._add("failed write seen", entry.key, headline, facts, doubt_failures([send.operation]))

    def send_went_back(self, previous: KnownEntry, send: SendStep, entry: KnownEntry, is_same_assignment: bool) -> None:
        if self._count("offset went back", send.key, entry.identity):
            headline = f"A client's messages are in the wrong order in log {show(send.key)}."
            facts = [_entry(previous), _send(send), *([] if send.offset is not None else [_entry(entry)])]
            rule = f"The later message needs an offset above {previous.offset}."
            gap = None if is_same_assignment else MaelstromGap.SENDS_ACROSS_ASSIGN
            self._add("offset went back", send.key, headline, facts, rule, gap)

    def poll_out_of_order(self, poll: PollStep, key: str, before: int, after: int) -> None:
        if self._count("offset went back", key, poll.operation):
            wrong = f"offset {after} twice" if after == before else f"offset {after} after offset {before}"
            headline = f"A poll of log {show(key)} returned {wrong}."
            rule = "A poll must return the messages of a log in ascending order of their offsets."
            self._add("offset went back", key, headline, [_response(poll, key, before)], rule)

    def poll_went_back(self, poll: PollStep, key: str, position: Position, first: int) -> None:
        if self._count("offset went back", key, poll.operation):
            headline = f"A poll of log {show(key)} returned offset {first}, but had to start at {position.offset}."
            facts = [*_position(key, position), _response(poll, key, first)]
            gap = None if position.is_after_poll else MaelstromGap.POLL_START
            self._add("offset went back", key, headline, facts, gap=gap)

    def skipped(
        self, entry: KnownEntry, poll: PollStep, position: Position | None, after: int, was_polled: bool
    ) -> None:
        """Report that a poll jumped over `entry` to the offset `after`. `position` is given if it did so at its start."""
        anomaly = "skipped entry" if was_polled else "lost entry"
        if not self._count(anomaly, entry.key, entry.identity):
            return
        facts = [_entry(entry), *_position(entry.key, position), _response(poll, entry.key, after)]
        omission = _omission(entry.witness if entry.is_sent else None, entry.message, poll)
        if was_polled:
            headline = f"A poll of log {show(entry.key)} skipped offset {entry.offset}, which holds a message."
            rule = f"A poll may stop early, but must not return offset {after} without offset {entry.offset}."
            gap = MaelstromGap.POLL_START if position is not None and not position.is_after_poll else None
            self._add(anomaly, entry.key, headline, facts, rule, gap, omission)
        else:
            note = f"This poll skipped offset {entry.offset}, and no other poll returned the message."
            self._add(anomaly, entry.key, f"{_subject(entry)} was lost.", facts, note, omission=omission)

    def passed_over(self, send: SendStep, poll: PollStep, offset: int) -> None:
        if self._count("lost entry", send.key, canonical(send.message)):
            note = f"Consumers reached offset {offset}, but no poll returned offset {send.offset}."
            facts = [_send(send), _response(poll, send.key, offset)]
            omission = _omission(send.operation, send.message, poll)
            self._add("lost entry", send.key, f"{_subject(send)} was lost.", facts, note, omission=omission)

    def missing_at_the_end(self, send: SendStep, final: PollStep, polled: KnownEntry | None) -> None:
        if self._count("lost entry", send.key, canonical(send.message)):
            note = "The final polls reached the end of the log, and none of them returned the message."
            facts = [_send(send), _response(final, send.key, send.offset or 0)]
            if polled is not None and not precedes(send.operation, final.operation):
                facts.append(_entry(polled))
            gap = None if polled is None else MaelstromGap.POLLED_ONCE
            omission = _omission(send.operation, send.message, final)
            self._add("lost entry", send.key, f"{_subject(send)} was lost.", facts, note, gap, omission)

    def committed_too_high(self, assign: AssignStep, committed: int, missed: KnownEntry) -> None:
        if self._count("committed offset too high", missed.key, committed):
            headline = f"Log {show(missed.key)} has the committed offset {committed}, which no client committed."
            listed = action(assign.operation, f"was told that offset {committed} is committed")
            note = (
                f"No client had polled as far as offset {missed.offset} by then, so a consumer that resumes at "
                f"{committed} misses that message."
            )
            facts = [_entry(missed), (assign.operation, listed)]
            self._add("committed offset too high", missed.key, headline, facts, note, MaelstromGap.COMMITTED_OFFSETS)

    def _count(self, anomaly: str, *subject: Hashable) -> bool:
        """Count a violation. Return whether it needs a description, because it is new and among the first of its kind."""
        subjects = self._subjects_by_anomaly[anomaly]
        is_new = subject not in subjects
        subjects.add(subject)
        return is_new and len(subjects) <= MAX_FINDINGS

    def _add(
        self,
        anomaly: str,
        key: str,
        headline: str,
        facts: Sequence[_Fact],
        conclusion: str = "",
        gap: MaelstromGap | None = None,
        omission: Omission | None = None,
    ) -> None:
        proof = [operation for operation, _ in facts]
        finding = self._model.finding(
            anomaly, [headline, *in_order(*facts), conclusion], proof, gap=gap, omission=omission
        )
        self.described.append(replace(finding, key=key))


def _omission(send: HistoryOperation | None, message: Any, poll: PollStep) -> Omission:
    return replace(Omission.of(send, poll.operation), value=message)


def _message(message: Any) -> str:
    return show(message, _MAX_MESSAGE_LENGTH)


def _subject(holder: SendStep | KnownEntry) -> str:
    return f"The message {_message(holder.message)} of log {show(holder.key)}"


def _send(send: SendStep) -> _Fact:
    operation = send.operation
    message = _message(send.message)
    if operation.type == "fail":
        return operation, action(operation, f"failed to send {message}")
    offset = "" if send.offset is None or operation.type != "ok" else f" and was given offset {send.offset}"
    return operation, action(operation, f"sent {message}{offset}")


def _entry(entry: KnownEntry) -> _Fact:
    if entry.is_sent:
        return _send(SendStep(entry.witness, entry.key, entry.message, entry.offset))
    return entry.witness, action(entry.witness, f"polled {_message(entry.message)} at offset {entry.offset}")


def _position(key: str, position: Position | None) -> list[_Fact]:
    if position is None or position.cause is None:
        return []
    moved = f"polled up to offset {position.offset - 1}" if position.is_after_poll else "went to the start of the log"
    return [(position.cause, action(position.cause, moved))]


def _response(poll: PollStep, key: str, offset: int) -> _Fact:
    """Describe a poll with the part of its response that is around `offset`."""
    pairs = poll.pairs_by_key.get(key, ())
    above = next((index for index, pair in enumerate(pairs) if pair[0] >= offset), len(pairs))
    middle = next((index for index, pair in enumerate(pairs) if pair[0] == offset), above)
    first, end = max(0, middle - _PAIRS_AROUND), middle + _PAIRS_AROUND + 1
    shown = [f"[{shown_offset}, {_message(message)}]" for shown_offset, message in pairs[first:end]]
    listed = ", ".join([*(["..."] if first else []), *shown, *(["..."] if end < len(pairs) else [])])
    start = (poll.start_by_key or {}).get(key)
    request = "polled" if start is None else f"polled from offset {start}"
    if poll.operation.f == POLL_ALL:
        request = "polled the whole log"
    return poll.operation, action(poll.operation, f"{request} and received {f'[{listed}]' if pairs else 'nothing'}")
