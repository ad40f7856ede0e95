"""Lays out the trial behind a finding of the `flows` checker as a table, with a lane for each request and a row for each step.

ms      redeem (n1)                   redeem (n2)
0.0     sent
4.1     SELECT FROM coupons
4.8   | UPDATE coupons, held
8.0   |                               sent
22.4  |                               status 200
279.3 | released
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Literal

from rashomon.checking.history.flow_trials import ActionResponse, FlowTrial, TrialMessage
from rashomon.checking.history.request_steps import name_of
from rashomon.harness.clusters.executables.statements import MAX_WHOLE_LENGTH
from rashomon.harness.report.text import plain_text, value_text

_MAX_UNFOLDED_ROWS = 40
_CONTEXT_ROWS = 3
"""How many messages stay visible before and after the other rows in a long trial."""
_MAX_BODY_LENGTH = 80


@dataclass(frozen=True)
class LaneRow:
    """One step of a trial. `time` is in nanoseconds on the history's clock."""

    time: int
    lane: int
    kind: Literal["request", "message", "held", "released", "fault", "response", "folded"]
    text: str
    remark: str = ""
    is_related: bool = False
    """Whether the message touches the data of the held message."""
    is_contended: bool = False
    """Whether this is the first message of its kind that touches the data of the other request."""
    detail: str = ""
    """The line of a request, or the whole statement of a message."""


@dataclass(frozen=True)
class TrialLanes:
    titles: list[str]
    rows: list[LaneRow]
    held_lane: int | None
    held_rows: range
    """The rows from the held message to its release, or to the end of the fault."""


def lay_out_trial(trial: FlowTrial) -> TrialLanes:
    """Return the lanes of a trial. Messages that belong to no request get an additional lane."""
    requests = trial.schedule.requests
    messages = list(_message_rows(trial))
    rows = sorted([*_request_rows(trial), *messages, *_fault_rows(trial, messages)], key=lambda row: row.time)
    rows = list(_folded(rows)) if len(rows) > _MAX_UNFOLDED_ROWS else rows
    titles = [plain_text(f"{request.action} ({request.replica})", 80) for request in requests]
    if any(row.lane == len(requests) for row in rows):
        titles.append("either request" if trial.schedule.kind == "at once" else "background work")
    hold = [index for index, row in enumerate(rows) if row.kind in ("held", "released", "fault")]
    if not hold:
        return TrialLanes(titles, rows, None, range(0))
    return TrialLanes(titles, rows, rows[hold[0]].lane, range(hold[0], hold[-1] + 1))


def _request_rows(trial: FlowTrial) -> Iterator[LaneRow]:
    for lane, last in enumerate(trial.result.responses):
        for attempt, response in enumerate([*trial.result.earlier_attempts, last]):
            line = plain_text(response.request, MAX_WHOLE_LENGTH)
            yield LaneRow(response.began, lane, "request", "sent again" if attempt else "sent", detail=line)
            yield _response_row(lane, response)


def _fault_rows(trial: FlowTrial, messages: Sequence[LaneRow]) -> Iterator[LaneRow]:
    """Yield the beginning and the end of the trial's fault, in the lane of the message at which it struck."""
    schedule = trial.schedule
    result = trial.result
    if schedule.fault is None or result.released is None or not result.responses:
        return
    if held := next((row for row in messages if row.kind == "held"), None):
        began = held.time
        lane = held.lane
    else:
        # Without a held message between services, the fault follows the response, or is the reason why there was none.
        responded = (*result.earlier_attempts, *result.responses)[0].ended
        began = responded if schedule.hold is None else min(responded - 1, result.released)
        lane = 0
    yield LaneRow(began, lane, "fault", plain_text(schedule.fault_description, 300))
    yield LaneRow(max(began, result.released), lane, "fault", "the fault ends")


def _response_row(lane: int, response: ActionResponse) -> LaneRow:
    body = response.body if isinstance(response.body, str) else value_text(response.body)
    text = "no response" if response.status is None else f"status {response.status}"
    remark = "" if body == "null" else plain_text(body, _MAX_BODY_LENGTH)
    return LaneRow(response.ended, lane, "response", text, remark)


def _message_rows(trial: FlowTrial) -> Iterator[LaneRow]:
    messages = trial.result.messages
    background = len(trial.schedule.requests)
    held_tables = {table for message in messages if message.is_held for table in message.tables if table}
    competing = [trial.messages_of(1), trial.messages_of(0), []]
    for message, request in zip(messages, _requests_of(messages), strict=True):
        point = message.point
        lane = background if request is None else request
        ends = plain_text(f"{name_of(point.source)} → {name_of(point.target)}", 80)
        is_related = not held_tables.isdisjoint(message.tables)
        is_contended = point.occurrence == 1 and message.conflicts_with(competing[lane])
        text = plain_text(str(point), 200)
        detail = plain_text(message.statement, MAX_WHOLE_LENGTH)
        yield LaneRow(
            message.time, lane, "held" if message.is_held else "message", text, ends, is_related, is_contended, detail
        )
        if message.is_held and trial.result.released is not None and trial.schedule.fault is None:
            yield LaneRow(max(message.time, trial.result.released), lane, "released", text)


def _requests_of(messages: Sequence[TrialMessage]) -> Iterator[int | None]:
    """Yield the request of each message, or None if its sender is a worker, which no request has called."""
    called = {message.point.source for message in messages[:1]}
    for message in messages:
        if message.point.source in called:
            called.add(message.point.target)
            yield message.request
        else:
            yield None


def _folded(rows: Sequence[LaneRow]) -> Iterator[LaneRow]:
    """Replace each series of messages that matter little by one row that counts them."""
    landmarks = [index for index, row in enumerate(rows) if row.kind != "message"]
    kept = {index + offset for index in landmarks for offset in range(-_CONTEXT_ROWS, _CONTEXT_ROWS + 1)}
    kept |= {index for index, row in enumerate(rows) if row.is_contended}
    for (is_kept, lane), indexes in groupby(range(len(rows)), key=lambda index: (index in kept, rows[index].lane)):
        series = [rows[index] for index in indexes]
        if is_kept or len(series) <= _CONTEXT_ROWS:
            yield from series
        else:
            yield LaneRow(series[0].time, lane, "folded", f"{len(series):,} more messages")
