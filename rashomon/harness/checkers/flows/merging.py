"""Merges the causes of different flows of a recording, in which many pairs can show the same bug."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import NamedTuple

from rashomon.harness.checkers.flows.causes import RaceCause, find_causes, held_message, need_separate_fixes
from rashomon.harness.checkers.flows.harmless import is_log_table
from rashomon.harness.checkers.flows.serial import Deviation, SerialModel


class FlowCause(NamedTuple):
    model: SerialModel
    cause: RaceCause


class MergedCause(NamedTuple):
    """A confirmed cause, which becomes a finding."""

    model: SerialModel
    cause: RaceCause
    proof: Deviation
    similar: list[FlowCause]
    """The other causes that probably are the same bug. They need not be confirmed."""

    @property
    def only_repeats_entry(self) -> bool:
        """Whether a recording's requests got their usual responses, and only added more rows to a log."""
        model = self.model
        proof = self.proof
        if not (model.plan.recording and proof.fields) or proof.trial.schedule.fault:
            return False
        read = {table for message in proof.trial.result.messages if not message.writes for table in message.tables}
        is_usual = set(model.kinds.of(proof.trial)) == set(model.kinds.of(proof.closest))
        for observer, table, *part in proof.fields:
            seen, usual = (trial.result.state[observer].body.get(table, {}) for trial in (proof.trial, proof.closest))
            is_repeated = (
                part[:1] == ["inserted"] and len(seen.get("inserted", ())) > len(usual.get("inserted", ())) > 0
            )
            if not (is_repeated and (is_log_table(table) or (is_usual and table not in read))):
                return False
        return True


def merge_causes(models: Iterable[SerialModel]) -> list[MergedCause]:
    """Return the confirmed causes. Those that only repeat an entry of a log come last."""
    causes = [FlowCause(model, cause) for model in models for cause in find_causes(model)]
    merged: list[MergedCause] = []
    for model, cause in sorted(causes, key=lambda found: found.cause.proof is None):
        if same := next((known for known in merged if _is_same_bug(known, model, cause)), None):
            same.similar.append(FlowCause(model, cause))
        elif cause.proof is not None:
            merged.append(MergedCause(model, cause, cause.proof, []))
    return sorted(merged, key=lambda found: found.only_repeats_entry)


def is_known_cause(known: Sequence[MergedCause], model: SerialModel, cause: RaceCause) -> bool:
    return any(_is_same_bug(earlier, model, cause) for earlier in known)


def _is_same_bug(known: MergedCause, model: SerialModel, cause: RaceCause) -> bool:
    """Return whether a cause resembles a known cause. With another pair, it must also damage no other tables."""
    if not (known.model.plan.recording and model.plan.recording):
        return False
    if known.model.plan.pairs != model.plan.pairs and not _damaged_tables(cause) <= _damaged_tables(known.cause):
        return False
    return any(_are_alike(model, first, second) for first in known.cause.deviations for second in cause.deviations)


def _are_alike(model: SerialModel, first: Deviation, second: Deviation) -> bool:
    schedule = first.trial.schedule
    other = second.trial.schedule
    if need_separate_fixes(schedule, other):
        return False
    routes = model.plan.routes_of(schedule.actions)
    other_routes = model.plan.routes_of(other.actions)
    shares_field = not set(first.fields).isdisjoint(second.fields)
    if sorted(routes) == sorted(other_routes) and (shares_field or not second.fields):
        return True
    is_same_write = _held_write(first) == _held_write(second) != ""
    return is_same_write and (routes[0] == other_routes[0] or shares_field)


def _damaged_tables(cause: RaceCause) -> set[tuple[str, ...]]:
    return {path[:2] for deviation in cause.deviations for path in deviation.fields}


def _held_write(deviation: Deviation) -> str:
    """Return the held statement. A commit is named by the write before it."""
    if (held := held_message(deviation.trial)) is None:
        return ""
    earlier = takewhile(lambda message: not message.is_held, deviation.trial.result.messages)
    writes = [message for message in earlier if message.writes and message.tables]
    message = writes[-1] if writes and not held.tables else held
    return message.point.text
