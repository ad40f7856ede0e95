"""Merges the causes of different flows of a recording, in which many pairs can show the same bug."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from rashomon.flows.checkers.causes import RaceCause, before_hold, find_causes, held_message, need_separate_fixes
from rashomon.flows.checkers.fields import name_of_field
from rashomon.flows.checkers.harm import Harm, harm_of, harm_of_field
from rashomon.flows.checkers.serial import Deviation, SerialModel
from rashomon.flows.checkers.tables import worst_fields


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
    def harm(self) -> Harm:
        return harm_of(self.model, self.proof)

    @property
    def worst_damage(self) -> list[str]:
        """The names of the fields with the worst harm."""
        harm_by_path = {
            path: harm_of_field(self.model, self.proof, path) for path in worst_fields(self.model, self.proof)
        }
        worst = min(harm_by_path.values(), default=None)
        paths = [path for path, harm in harm_by_path.items() if harm == worst]
        paths.sort(key=lambda path: path in self.model.noise.rules)  # an exact value is the clearer headline
        return list(map(name_of_field, paths))


def merge_causes(models: Iterable[SerialModel]) -> list[MergedCause]:
    """Return the confirmed causes. The worst come first."""
    causes = [FlowCause(model, cause) for model in models for cause in find_causes(model)]
    merged: list[MergedCause] = []
    for model, cause in sorted(causes, key=_proved_harm):
        if same := next((known for known in merged if _is_same_bug(known, model, cause)), None):
            same.similar.append(FlowCause(model, cause))
        elif cause.proof is not None:
            merged.append(MergedCause(model, cause, cause.proof, []))
    return sorted(merged, key=lambda found: (found.harm, -len(found.worst_damage) if found.model.plan.recording else 0))


def _proved_harm(found: FlowCause) -> float:
    return harm_of(found.model, found.cause.proof) if found.cause.proof else math.inf


def is_known_cause(known: Sequence[MergedCause], model: SerialModel, cause: RaceCause) -> bool:
    return any(_is_same_bug(earlier, model, cause) for earlier in known)


def _is_same_bug(known: MergedCause, model: SerialModel, cause: RaceCause) -> bool:
    """Return whether a cause resembles a known cause, and is no worse. Another pair must also damage no other tables."""
    if not (known.model.plan.recording and model.plan.recording):
        return False
    if harm_of(model, cause.proof or cause.deviations[0]) < known.harm:
        return False
    if known.model.plan.pairs != model.plan.pairs and not _damaged_tables(cause) <= _damaged_tables(known.cause):
        return False
    if _routes(model) != _routes(known.model) and not _has_worst_damage(known, cause):
        return False
    return any(_are_alike(model, first, second) for first in known.cause.deviations for second in cause.deviations)


def _routes(model: SerialModel) -> list[str]:
    return sorted(model.plan.routes_of(model.plan.pairs[0]))


def _has_worst_damage(known: MergedCause, cause: RaceCause) -> bool:
    """Return whether a cause damages the table of a known cause's headline. A common log says nothing about the bug."""
    return all(path[:2] in _damaged_tables(cause) for path in worst_fields(known.model, known.proof)[:1])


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
    earlier = before_hold(deviation.trial.result.messages)
    writes = [message for message in earlier if message.writes and message.tables]
    message = writes[-1] if writes and not held.tables else held
    return message.point.text
