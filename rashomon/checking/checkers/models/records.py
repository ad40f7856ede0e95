"""The `records` model and its checker: an eventually consistent set in which no element may appear twice."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from rashomon.checking.checkers.checker import CheckOptions, Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.eventual_set.elements import Element, Elements, follow_elements
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.records_by_id import (
    LOST,
    READ_BACK,
    check_by_id,
    has_found_a_record,
    read_records,
    reads_by_id,
)
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS
from rashomon.checking.checkers.models.shared.convergence import (
    EventualModel,
    KeyAssessment,
    KeyOperations,
    describe_nodes,
    node_of,
    split_operations,
)
from rashomon.checking.checkers.models.shared.repeated_elements import elements_of
from rashomon.checking.checkers.models.shared.signatures import is_array_or_null
from rashomon.checking.checkers.models.shared.wording import acknowledged, fact, failed_write_seen, invoked
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.checkers.rule_checker import RuleChecker
from rashomon.checking.checkers.run.conditions import CAUGHT_UP, recorded_conditions
from rashomon.checking.checkers.run.replica_gap import ReplicaGap
from rashomon.checking.checkers.text.describe import called, returned, what
from rashomon.checking.history.events import RESENT_WITHOUT_ID, Event
from rashomon.checking.history.operations import (
    HistoryOperation,
    PairedOperations,
    end_of,
    pair_events,
    precedes,
    successes_of,
)
from rashomon.checking.history.values import canonical, show
from rashomon.common.text import counted, join_names, list_names

CREATE, LIST = "create", "list"
_TWICE = "created twice"
_SEVERAL = 3


class Records(EventualModel):
    """A collection of records with unique values, such as the orders of a shop.

    Each final list must contain a record exactly once if it was acknowledged or has been listed before, and at most once
    otherwise. No list may contain a record whose `create` failed. Values that no client tried to create are ignored, so the
    collection need not be empty at the start.
    """

    name = "records"
    functions = {
        CREATE: "creates a record with the value",
        LIST: "returns an array with the value of every record, in any order; null means that there are none",
        READ_BACK: "instead of `list`, with a key for each record: takes the result of `create`, and returns the value or null",
    }
    changes = (CREATE,)
    observations = (LIST, READ_BACK)
    takes_no_value = (LIST,)
    result_types = {LIST: (is_array_or_null, "a list of records returns an array")}
    traits = ModelTraits(missing_updates_rule="rashomon.checking.checkers.models.records:find_missing_records")

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f in self.observations

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        if reads_by_id(record):
            return check_by_id(self, record)
        keys = split_operations(record, LIST)
        return self.conclude(keys, [self._assess(operations, budget) for operations in keys])

    def _assess(self, operations: KeyOperations, budget: Budget) -> KeyAssessment:
        finals = operations.final.reads
        elements = follow_elements(operations, budget)
        created = Counter(canonical(create.value) for create in operations.updates)
        create_by_value = {canonical(create.value): create for create in operations.failed_updates}
        create_by_value |= {value: element.add for value, element in elements.added.items()}
        unexpected = [(value, read) for value, read in elements.unexpected.items() if value in create_by_value]
        missing, doubt = _proven_losses(operations, elements)
        repeated = {
            value: (read, count)
            for read in finals
            for value, count in Counter(map(canonical, read.result or ())).items()
            if count > created.get(value, count)
        }
        agree = bool(doubt) or _lists_agree(operations)
        if not doubt and (reused := next((value for value, count in created.items() if count > 1), None)):
            doubt = f"{show(create_by_value[reused].value)} was created more than once: give each record its own value"
        lost = [self._explain_missing(element, finals) for element in missing[:MAX_FINDINGS]]
        surplus = [
            *(
                self._explain_repeated(create_by_value[value], *seen)
                for value, seen in [*repeated.items()][:MAX_FINDINGS]
            ),
            *(self._explain_unexpected(create_by_value[value], read) for value, read in unexpected[:MAX_FINDINGS]),
        ]
        listed = {value for read in finals for value in elements_of(read)}
        counts = Counter(
            acknowledged=sum(element.add.type == "ok" for element in elements.added.values()),
            repeated=len(repeated),
            missing=len(missing) if operations.final.can_prove_violation else 0,
            missing_everywhere=sum(canonical(element.add.value) not in listed for element in missing),
            unexpected=len(unexpected),
        )
        return KeyAssessment(lost, surplus, counts, agree, bool(surplus), doubt)

    def summarize(self, counts: Counter[str], is_violated: bool) -> str:
        if not is_violated:
            records = f"every acknowledged record ({counts['acknowledged']:,} in all)"
            return f"the final lists of {describe_nodes(counts['nodes'])} contain {records} exactly once"
        problems = {"repeated": "created twice", "missing": "lost", "unexpected": "listed without having been created"}
        return join_names(
            [
                f"{counted(counts[name], 'record was', 'records were')} {problem}"
                for name, problem in problems.items()
                if counts[name]
            ]
        )

    def _explain_repeated(self, create: HistoryOperation, read: HistoryOperation, count: int) -> Finding:
        times = "twice" if count == 2 else f"{count:,} times"
        lines = [
            f"The record {show(create.value)} was created {times}.",
            acknowledged(create) if create.type == "ok" else fact(create, lambda create: f"{what(create)} began"),
            f"The final list of {node_of(read)} contained it {times} at {returned(read)}.",
        ]
        return self.finding(_TWICE, lines, [create, read])

    def _explain_missing(self, element: Element, finals: Sequence[HistoryOperation]) -> Finding:
        create, read = element.add, element.lacking_reads[0]
        lacking = list(dict.fromkeys(map(node_of, element.lacking_reads)))
        holder = _holder(element, finals)
        proof = element.proof_before(read) or create
        record = f"The {'acknowledged' if proof is create else 'listed'} record {show(create.value)}"
        lines = [
            f"{record} was lost." if holder is None else f"{record} is still missing on {list_names(lacking)}.",
            acknowledged(create)
            if proof is create
            else f"A list of {node_of(proof)} contained it at {returned(proof)}.",
            f"The final list of {node_of(read)} began at {called(read)}, and did not contain it.",
            "" if holder is None else f"The final list of {node_of(holder)} contained it.",
        ]
        return self.finding(LOST, lines, [create, proof, read], omission=Omission.of(create, read))

    def _explain_unexpected(self, create: HistoryOperation, read: HistoryOperation) -> Finding:
        value = show(create.value)
        seen = f"A list of {node_of(read)} contained it at {returned(read)}."
        if create.type == "fail":
            sentence = failed_write_seen(f"The record {value} exists, although creating it failed.", create, seen)
            return self.finding("failed write seen", [sentence], [create, read])
        headline = f"The record {value} was listed before any client had begun to create it."
        return self.finding("value from the future", [headline, seen, invoked(create)], [read, create])


def _lists_agree(operations: KeyOperations) -> bool:
    created = {canonical(create.value) for create in operations.updates if not create.is_final}
    return len({frozenset(created & elements_of(read)) for read in operations.final.reads}) <= 1


def _missing(elements: Elements) -> list[Element]:
    """Return the records that a final list lacks. Those created among the final lists only test whether the list grows."""
    return [element for element in elements.added.values() if element.lacking_reads and not element.add.is_final]


def _proven_losses(operations: KeyOperations, elements: Elements) -> tuple[list[Element], str]:
    """Return the missing records that no page explains, and why there may be none although records are missing."""
    if not (missing := _missing(elements)):
        return [], ""
    if doubt := _doubt_about_values(operations, missing):
        return [], doubt
    pages = _possible_pages(operations)
    lost = [
        replace(element, lacking_reads=lists)
        for element in missing
        if (lists := [read for read in element.lacking_reads if read not in pages])
    ]
    if lost:
        return lost, ""
    return [], (
        f"`list` stayed at {counted(len(pages[0].result), 'record')} while more were acknowledged, so it may return only "
        "a page: make it return all records, with `next` or a larger limit. If it already does, the later records were lost"
    )


def _possible_pages(operations: KeyOperations) -> list[HistoryOperation]:
    """Return the final lists that may be a full page: no list was ever longer, and a later create did not lengthen them."""
    size = max(len(read.result or ()) for read in operations.reads)
    full = min((read for read in operations.reads if len(read.result or ()) == size), key=end_of)
    later = [create for create in successes_of(operations.updates) if precedes(full, create)]
    finals = (read for read in operations.final.reads if size and len(read.result or ()) == size)
    return [read for read in finals if any(precedes(create, read) for create in later)]


def _doubt_about_values(operations: KeyOperations, missing: Sequence[Element]) -> str:
    """Return a hint if `list` seems to return something other than the values of the records, or else ""."""
    first, last = operations.reads[0], operations.final.reads[-1]
    created = {canonical(create.value) for create in (*operations.updates, *operations.failed_updates)}
    new_values = elements_of(last) - (set() if first.is_final else elements_of(first))
    has_grown = len(missing) >= _SEVERAL and 2 * len(new_values) >= len(missing)
    if has_grown and all(created.isdisjoint(elements_of(read)) for read in operations.reads):
        example = next(value for value in last.result if canonical(value) in new_values)
        return (
            f"`list` returned values such as {show(example)}, but never a value that was created, such as "
            f"{show(missing[0].add.value)}: make its result the array of the created values"
        )
    return ""


def find_missing_records(history: Sequence[Event], model: Model) -> Iterator[ReplicaGap]:
    """Yield a record for each replica whose latest final list lacks some, unless that list may be a page."""
    record = pair_events(history)
    if reads_by_id(record):
        for create, reads, holder in read_records(record):
            yield from (ReplicaGap(create.key, create, read, holder) for read in reads if holder or read.result is None)
        return
    for operations in split_operations(record, LIST):
        lost, _ = _proven_losses(operations, follow_elements(operations, Budget(Limits())))
        element_by_list = {read: element for element in lost for read in element.lacking_reads}
        for read, element in element_by_list.items():
            yield ReplicaGap(operations.key, element.add, read, _holder(element, operations.final.reads))


def unsettled_keys(history: Sequence[Event]) -> set[str]:
    """Return the keys whose latest final lists lack a record, or differ. A list that looks like a page may still grow."""
    keys = split_operations(pair_events(history), LIST)
    return {key.key for key in keys if not _lists_agree(key) or _missing(follow_elements(key, Budget(Limits())))}


def keys_not_read_back(history: Sequence[Event], is_whole: bool) -> set[str]:
    """Return the keys of the records that a latest final read lacks. `is_whole` is false if `history` has only some keys."""
    record = pair_events(history)
    if is_whole and not has_found_a_record(record):
        return set()
    return {found.create.key for found in read_records(record) if found.lacking_reads}


def _holder(element: Element, finals: Sequence[HistoryOperation]) -> HistoryOperation | None:
    """Return a final list that contains the record, or None."""
    return next((read for read in finals if canonical(element.add.value) in elements_of(read)), None)


class RecordsChecker(RuleChecker):
    """Checks the final lists of an application against the model [`records`](models.md#records).

    A missing record is a violation only if it is still missing when `recovery_seconds` end. The verdict is `unknown` if
    the lists seem to contain something other than the created values, or may be limited to one page: a list is not empty, none
    was ever longer, and it did not grow although later creates were acknowledged.
    """

    name = Records.name
    question = "Does every acknowledged record exist exactly once in the end, and no refused one?"
    model = Records

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        result = super().check(history, options)
        findings = [_with_attempts(finding, history) for finding in result.findings]
        if options.verifies_recovery and (doubt := _doubt_about_missing_records(result, history)):
            findings = [finding for finding in findings if finding.anomaly != LOST]
            if not findings:
                return replace(result, verdict="unknown", sentence=doubt, findings=[], unmet=CAUGHT_UP)
        return replace(result, findings=findings)


def _doubt_about_missing_records(result: CheckResult, history: Sequence[Event]) -> str:
    """Return why the records that the final lists of a run lack may still appear, or ""."""
    if not any(finding.anomaly == LOST for finding in result.findings):
        return ""
    condition = recorded_conditions(history).get(CAUGHT_UP)
    if condition is None:
        return "the run ended while it was waiting for missing records to appear: run it again"
    if not condition["is_met"]:
        return "" if "anomaly" in condition else str(condition["value"])
    if result.statistics["missing_everywhere"]:
        return ""
    return "only some replicas lack acknowledged records, and these replicas do not have to catch up, or stopped responding"


def _with_attempts(finding: Finding, history: Sequence[Event]) -> Finding:
    """Add to the finding about a duplicate whether the client or the application repeated the request."""
    if finding.anomaly != _TWICE:
        return finding
    value = next(operation["value"] for operation in finding.operations if operation["f"] == CREATE)
    events = [event for event in history if event.get("f") == CREATE and event["value"] == value]
    attempts = max(event.get("attempts", 1) for event in events)
    same_id = "" if any(RESENT_WITHOUT_ID in event for event in events) else ", with the same request ID"
    sent = "only once" if attempts == 1 else f"{attempts:,} times{same_id}"
    return replace(finding, sentence=f"{finding.sentence}\nThe client sent the request {sent}.")
