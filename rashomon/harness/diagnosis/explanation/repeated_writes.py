"""Explains a write that took effect twice, because a client resent it or a replica forwarded it twice."""

from __future__ import annotations

import re

from rashomon.checking.checkers.result import MessageExplanation, TracedMessage
from rashomon.harness.diagnosis.explanation.packets.carriers import SightedValue
from rashomon.harness.diagnosis.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.diagnosis.explanation.path_cause import REPEATED_REQUEST, FoundCause
from rashomon.harness.diagnosis.explanation.traffic import seconds

_SHAPE_WORDS = 8


def explain_repeated_write(run: RecordedRun, tracer: str) -> MessageExplanation | None:
    """Explain a value that took effect twice, if its request was forwarded twice or resent."""
    value = run.follow(tracer)
    cause = forwarded_twice(run, value, value.write.call_ns, float("inf")) if value else None
    if run.values.was_resent(tracer):
        cause = _resent(run, tracer)
    if cause is None:
        return None
    return MessageExplanation("", list(cause.messages), [], cause.phrase, [cause.line or ""], cause_kind=cause.kind)


def _resent(run: RecordedRun, tracer: str) -> FoundCause | None:
    """Say that a client has resent a write, if another operation shows that an attempt has taken effect."""
    if not run.values.reads_of(tracer, float("inf")):
        return None
    write = run.values.write_by_tracer[tracer]
    line = f"p{write.process} sent the {write.f} of {tracer} more than once."
    return FoundCause("a client resent one request", line, kind=REPEATED_REQUEST)


def forwarded_twice(run: RecordedRun, value: SightedValue, first_ns: float, last_ns: float) -> FoundCause | None:
    """Find a second copy of a forwarded request that arrived between two times. A leader's repetitions are no such copies."""
    sent = [message for message in value.messages if message.source == value.entry and message.arrival_ns <= last_ns]
    if len(sent) < 2 or run.values.was_resent(value.tracer) or not run.forwards(value.entry, sent[0].time_ns):
        return None
    first = value.for_results(sent[0], run.excerpts)
    for message in sent[1:]:
        if message.arrival_ns < first_ns or not run.forwards(value.entry, message.time_ns):
            continue
        second = value.for_results(message, run.excerpts)
        if _shape(first) == _shape(second) and first.arrival is not None:
            line = (
                f"{value.entry} got the {value.write.f} of {value.tracer} once, and forwarded it twice: it reached "
                f"{first.target} at {seconds(first.arrival)}, and {second.target} at {seconds(message.arrival_ns)}."
            )
            return FoundCause(f"{value.entry} forwarded one request twice", line, [first, second], REPEATED_REQUEST)
    return None


def _shape(message: TracedMessage) -> list[str]:
    """Return the first words of a message. Numbers can differ between two attempts."""
    text = f"{message.body.get('request')} {message.body.get('text')}"
    return re.findall("[A-Za-z]+", text)[:_SHAPE_WORDS]
