"""Decides the verdict of a run with responses of a form that its learned description does not list.

The history records such a response as its status suggests. In the second reading, the outcome of its operation is unknown. A
finding counts only if it holds under both readings, and so does `valid`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from copy import deepcopy
from dataclasses import replace
from typing import Any

from rashomon.checking.checkers.checker import Checker
from rashomon.checking.checkers.guarantees import guarantee_of
from rashomon.checking.checkers.result import CheckResult, Finding, worst
from rashomon.checking.checkers.run.conditions import RESPONSES_UNDERSTOOD, Conditions
from rashomon.checking.history.events import NEW_RESPONSE, Event
from rashomon.checking.history.operation_errors import LISTED_REFUSAL, OperationError, unexpected_status
from rashomon.checking.history.operations import grouped
from rashomon.checking.history.response_forms import ResponseForm, as_flow_yaml, merge_forms
from rashomon.common.text import counted, join_names

_DEPENDS_ON_RESPONSE = "the verdict depends on a response that the description does not list"
_MAX_QUOTED = 2
_MAX_MERGED = 50
_MEANINGS = {"acknowledged": "a success", "missing": "that the key does not exist", "mismatch": "a mismatch"}


def under_both_readings(
    history: Sequence[Event],
    checkers: Sequence[Checker],
    check: Callable[[Sequence[Checker], Sequence[Event]], list[CheckResult]],
) -> list[CheckResult]:
    """Return the results of `check` that do not depend on the meaning of a new response."""
    doubtful = [event for event in history if NEW_RESPONSE in event]
    if not doubtful:
        return check(checkers, history)
    unused = deepcopy(checkers)  # a checker may keep its findings
    presumed = check(checkers, history)
    verdict = worst(result.verdict for result in presumed)
    # The findings of `Conditions` were recorded under the first reading, in which other findings may hide them.
    violated = {Conditions.name, *(result.checker for result in presumed if result.verdict == "violation")}
    cautious = check(unused, [_in_second_reading(event, doubtful) for event in history])
    if verdict == "valid" and all(result.verdict == "valid" for result in cautious):
        return presumed
    if verdict == "unknown":
        second = {result.checker: result for result in cautious if result.verdict == "unknown"}
        if all(result.checker in second for result in presumed if result.verdict == "unknown"):
            return [second[result.checker] if result.verdict == "unknown" else result for result in presumed]
    proved = [result for result in cautious if result.verdict == "violation" and result.checker in violated]
    guarantees = {guarantee_of(finding.anomaly) for finding in _findings(proved)}
    unproved = [finding for finding in _findings(presumed) if guarantee_of(finding.anomaly) not in guarantees]
    question = CheckResult(Conditions.name, "unknown", _describe(doubtful, unproved), unmet=RESPONSES_UNDERSTOOD)
    proved_by_checker = {result.checker: result for result in proved}
    results = [
        proved_by_checker.pop(result.checker, without_violation(result, _DEPENDS_ON_RESPONSE)) for result in presumed
    ]
    results += proved_by_checker.values()
    return results if proved and not unproved else [*results, question]


def _findings(results: Sequence[CheckResult]) -> Iterator[Finding]:
    return (finding for result in results if result.verdict == "violation" for finding in result.findings)


def without_violation(result: CheckResult, sentence: str) -> CheckResult:
    """Return the result with the verdict `unknown` and this sentence, if it is a violation."""
    if result.verdict != "violation":
        return result
    return replace(result, verdict="unknown", sentence=sentence, findings=[], statistics={}, gone="", unmet=None)


def _in_second_reading(event: Event, doubtful: Sequence[Event]) -> Event:
    if response := event.get(NEW_RESPONSE):
        error = OperationError("RuntimeError", f"{unexpected_status(response['status'])}: {LISTED_REFUSAL}")
        return with_unknown_outcome(event, str(error))
    return without_doubtful_proofs(event, doubtful)


def with_unknown_outcome(completion: Event, error: str) -> Event:
    return {**_without(completion, "result"), "type": "info", "error": error}


def without_doubtful_proofs(event: Event, doubtful: Sequence[Event]) -> Event:
    """Return any event unchanged, but that of a condition without the findings that depend on the doubtful completions."""
    if "of_key" not in event:
        return event
    proofs = [proof for proof in (event, *event.get("others", ())) if not _rests_on_any(proof, doubtful)]
    return {**event, **proofs[0], "others": proofs[1:]} if proofs else _without(event, "anomaly")


def _without(event: Event, field: str) -> Event:
    return {name: value for name, value in event.items() if name != field}


def _rests_on_any(proof: Event, doubtful: Sequence[Event]) -> bool:
    """Return whether a finding of the final reads has a doubtful operation, or a doubtful change may have come after it."""
    completions = _completions(proof["operations"])
    return any(
        (event["process"], event["time"]) in completions or (event["key"] == proof["of_key"] and event["f"] != "read")
        for event in doubtful
    )


def _completions(operations: Collection[dict[str, Any]]) -> set[tuple[Any, Any]]:
    return {(operation.get("process"), operation.get("return")) for operation in operations}


def _describe(doubtful: Sequence[Event], unproved: Sequence[Finding]) -> str:
    """Quote the responses that matter most, each with the entry that settles its meaning."""
    in_proofs = _completions([operation for finding in unproved for operation in finding.operations])

    def weight(events: Sequence[Event]) -> tuple[int, int]:
        return sum((event["process"], event["time"]) in in_proofs for event in events), len(events)

    kinds = sorted(
        grouped(doubtful, lambda event: (event["f"], _form_of(event).shape)).values(), key=weight, reverse=True
    )
    anomalies = list(dict.fromkeys(finding.anomaly for finding in unproved))
    subject = f"a possible {join_names(anomalies)} would rest" if anomalies else "a verdict would rest"
    sentences = [f"{subject} on responses that the description does not list"]
    sentences += map(_describe_kind, kinds[:_MAX_QUOTED])
    if others := kinds[_MAX_QUOTED:]:
        sentences.append(f"history.jsonl has {counted(len(others), 'more form')}, under `{NEW_RESPONSE}`")
    return ". ".join(sentences)


def _describe_kind(events: Sequence[Event]) -> str:
    first = events[0]
    response = first[NEW_RESPONSE]
    samples = events[:: len(events) // _MAX_MERGED + 1]
    entry = as_flow_yaml(merge_forms(list(map(_form_of, samples)))[0].pattern)
    is_empty = (first["f"], response["read_as"]) == ("dequeue", "missing")
    meaning = "that the queue is empty" if is_empty else _MEANINGS[response["read_as"]]
    article = "an" if first["f"].startswith(("a", "e")) else "a"
    return (
        f"{first.get('replica', 'A replica')} responded `{response['text']}` to {article} {first['f']}. "
        f"If that means {meaning}, add `{entry}` to the list `{response['read_as']}` of "
        f"`{first['f']}`. Otherwise add it to its list `refused`"
    )


def _form_of(event: Event) -> ResponseForm:
    return ResponseForm(event[NEW_RESPONSE]["status"], event[NEW_RESPONSE]["like"])
