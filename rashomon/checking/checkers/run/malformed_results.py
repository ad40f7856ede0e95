"""Decides the verdict of a run in which some results have the wrong type, such as a `cas` that returned "busy".

Such a result does not say whether its operation took effect, so that outcome counts as unknown. A violation that the other
operations prove is reported. The run is never `valid`, because either the system or its client has returned nonsense.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from copy import deepcopy
from typing import NamedTuple

from rashomon.checking.checkers.checker import Checker
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.result import CheckResult, RejectedOperation
from rashomon.checking.checkers.run.conditions import Conditions
from rashomon.checking.checkers.run.readings import with_unknown_outcome, without_doubtful_proofs, without_violation
from rashomon.checking.history.events import NON_CLIENTS, Event
from rashomon.checking.history.operations import HistoryOperation

_ERROR = "the result has the wrong type"


class _MalformedResult(NamedTuple):
    event: Event
    problem: str


def despite_malformed_results(
    history: Sequence[Event],
    checkers: Sequence[Checker],
    model: Model | None,
    check: Callable[[Sequence[Checker], Sequence[Event]], list[CheckResult]],
) -> list[CheckResult]:
    """Return the results of `check` that do not depend on a result which the model rejects."""
    malformed: dict[int, _MalformedResult] = {}
    if model is not None:
        with suppress(Exception):  # the checkers report a bug in the model
            malformed = dict(_find_malformed(history, model))
    if not malformed:
        return check(checkers, history)
    doubtful = [result.event for result in malformed.values()]
    revised = [
        with_unknown_outcome(event, _ERROR) if position in malformed else without_doubtful_proofs(event, doubtful)
        for position, event in enumerate(history)
    ]
    position, (event, problem) = next(iter(malformed.items()))
    rejected = RejectedOperation(event["f"], problem)
    sentence = f"the result at event {event.get('index', position)} cannot be checked: {problem}"
    doubt = CheckResult(Conditions.name, "unknown", sentence, rejected=rejected)
    cautious = check(deepcopy(checkers), revised)  # a checker may keep its findings
    if any(result.verdict == "violation" for result in cautious):
        return [*cautious, doubt]
    results = [without_violation(result, sentence) for result in check(checkers, history)]
    return results if any(result.rejected for result in results) else [*results, doubt]


def _find_malformed(history: Sequence[Event], model: Model) -> Iterator[tuple[int, _MalformedResult]]:
    """Yield, with their positions, the successes that the model rejects, but would accept with an unknown outcome."""
    for position, event in enumerate(history):
        if event.get("type") != "ok" or event.get("process") in NON_CLIENTS:
            continue
        request = event["process"], event["f"], event.get("key", ""), event.get("value")
        operation = HistoryOperation(*request, event.get("result"), "ok", 0, 0, None, position, position, position)
        if (problem := model.problem(operation)) is not None:
            unknown = HistoryOperation(*request, None, "info", 0, None, None, position, position, None)
            if model.problem(unknown) is None:
                yield position, _MalformedResult(event, problem)
