"""The `eventual-set` model and its checker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Sequence
from dataclasses import replace
from itertools import islice

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.eventual_set.elements import Element, Elements, follow_elements
from rashomon.checking.checkers.models.eventual_set.stability import Stability, measure_stability
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS
from rashomon.checking.checkers.models.shared.convergence import (
    EventualModel,
    KeyAssessment,
    KeyOperations,
    describe_nodes,
    node_of,
    split_operations,
)
from rashomon.checking.checkers.models.shared.repeated_elements import describe_repeated_elements
from rashomon.checking.checkers.models.shared.signatures import is_array_or_null
from rashomon.checking.checkers.models.shared.wording import acknowledged, fact, failed_write_seen, invoked
from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.checkers.rule_checker import RuleChecker, check_run_by_rules
from rashomon.checking.checkers.text.describe import called, returned, via, who
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation, PairedOperations
from rashomon.checking.history.values import canonical, show
from rashomon.common.text import counted, list_names


class EventualSet(EventualModel):
    """A grow-only set of JSON values that is eventually consistent, such as the messages of a broadcast.

    A read may be stale, but it must not contain an element that no client can have added yet. Each node's final read must
    contain every element that had been acknowledged, or had been returned by an earlier read. See
    [Eventual consistency](../concepts/consistency-models.md#eventual-consistency).
    """

    name = "eventual-set"
    relaxes = "set"
    functions = {
        "add": "adds the value to the set",
        "broadcast": "the same as `add`",
        "read": "returns an array of the elements that the node has, in any order; null means that it has none",
    }
    changes = ("add", "broadcast")
    observations = ("read",)
    takes_no_value = ("read",)
    result_types = {"read": (is_array_or_null, "a read of a set returns an array")}

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        keys = split_operations(record)
        sets = [follow_elements(operations, budget) for operations in keys]
        result = self.conclude(keys, list(map(self._assess, keys, sets)))
        stability = measure_stability(
            (element for elements in sets for element in elements.added.values()), record.has_times
        )
        sentence = "; ".join(filter(None, (result.sentence, describe_repeated_elements(record))))
        return replace(result, sentence=sentence, statistics=result.statistics | stability.as_statistics())

    def _assess(self, operations: KeyOperations, elements: Elements) -> KeyAssessment:
        missing = [element for element in elements.added.values() if element.lacking_reads]
        unexpected = islice(elements.unexpected.items(), MAX_FINDINGS)
        counts = Counter(
            acknowledged=sum(element.add.type == "ok" for element in elements.added.values()),
            missing=len(missing) if operations.final.can_prove_violation else 0,
            unexpected=len(elements.unexpected),
        )
        return KeyAssessment(
            [self._explain_missing(element, operations.final.reads) for element in missing[:MAX_FINDINGS]],
            [self._explain_unexpected(value, read, operations) for value, read in unexpected],
            counts,
            elements.final_reads_agree,
            bool(elements.unexpected),
        )

    def summarize(self, counts: Counter[str], is_violated: bool) -> str:
        if not is_violated:
            acknowledged_elements = f"every acknowledged element ({counts['acknowledged']:,} in all)"
            return f"the final reads of {describe_nodes(counts['nodes'])} contain {acknowledged_elements}"
        problems = {"missing": "missing from a final read", "unexpected": "read without having been added"}
        return ", and ".join(
            f"{counted(counts[name], 'element was', 'elements were')} {problem}"
            for name, problem in problems.items()
            if counts[name]
        )

    def _explain_missing(self, element: Element, final_reads: Sequence[HistoryOperation]) -> Finding:
        add, read = element.add, element.lacking_reads[0]
        proof = element.proof_before(read) or add
        value = show(add.value)
        node, *others = lacking = list(dict.fromkeys(map(node_of, element.lacking_reads)))
        count = len(set(map(node_of, final_reads)))
        lines = [
            f"{node} still lacks the element {value} in its final read.",
            acknowledged(add) if proof is add else fact(add, _describe_add),
            "" if proof is add else f"{who(proof)} saw {value}{via(proof)} by {returned(proof)}, so it had been added.",
            f"{who(read)}'s final read{via(read)} began at {called(read)}, and did not contain {value}.",
            f"{len(lacking):,} of {count:,} nodes lack it: {list_names(lacking)}." if others else "",
        ]
        gap = None if element.is_missing_from_last_read else MaelstromGap.ONLY_LAST_READ
        return self.finding("lost element", lines, [add, proof, read], gap=gap, omission=Omission.of(add, read))

    def _explain_unexpected(self, element: Hashable, read: HistoryOperation, operations: KeyOperations) -> Finding:
        value = show(next(value for value in read.result if canonical(value) == element))
        seen = f"{who(read)} saw {value}{via(read)} by {returned(read)}."
        adds = (*operations.updates, *operations.failed_updates)
        add = next((add for add in adds if canonical(add.value) == element), None)
        gap = MaelstromGap.UNEXPECTED_ELEMENTS
        if add is None:
            headline = f"A read returned the element {value}, which no client added."
            return self.finding("phantom element", [headline, seen, _hint_about_type(value, adds)], [read], gap=gap)
        if add.type == "fail":
            sentence = failed_write_seen(f"A read returned the element {value}, although adding it failed.", add, seen)
            return self.finding("failed write seen", [sentence], [add, read], gap=gap)
        headline = f"A read returned the element {value} before any client had begun to add it."
        return self.finding("value from the future", [headline, seen, invoked(add)], [read, add], gap=gap)


def _describe_add(add: HistoryOperation) -> str:
    return f"{who(add)} tried to add {show(add.value)}{via(add)}"


def _hint_about_type(value: str, adds: Sequence[HistoryOperation]) -> str:
    """Return a sentence about an added element that differs from `value` only in being a string, or "" if there is none."""
    similar = next((add for add in adds if show(add.value).strip('"') == value.strip('"')), None)
    if similar is None or show(similar.value) == value:
        return ""
    return f"{who(similar)} added {show(similar.value)}, which is a different JSON value."


def stability_of_run(history: Sequence[Event], limits: Limits | None = None) -> Stability | None:
    """Measure the history of a run. Returns None if it is not that of a grow-only set, or if a limit is reached."""
    return Stability.from_statistics(check_run_by_rules(history, EventualSet(), limits or Limits()).statistics)


class EventualSetChecker(RuleChecker):
    """Checks a grow-only set or a broadcast against the model [`eventual-set`](models.md#eventual-set).

    The statistics `stable`, `lost`, `stale` and `never_read` count elements, and `stable_latencies_ms` has the quantiles of the
    time that elements took to become permanently visible.
    [Eventual consistency](../concepts/consistency-models.md#eventual-consistency) defines them.
    """

    name = EventualSet.name
    question = "Does every node have every acknowledged element in the end, and no element that nobody added?"
    model = EventualSet
