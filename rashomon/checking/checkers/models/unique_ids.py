"""The `unique-ids` model and its checker."""

from __future__ import annotations

import json
from collections.abc import Sequence

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS, RuleModel
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.rule_checker import RuleChecker
from rashomon.checking.checkers.text.describe import returned, via, who
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, grouped, successes_of
from rashomon.checking.history.values import canonical, show


class UniqueIds(RuleModel, ModelWithSignatures):
    """A generator that never returns the same ID twice. An ID can be any JSON value.

    Two IDs are the same if they are equal as JSON: 1 and 1.0 are the same number, but differ from true and from "1". The
    order of an object's keys does not matter. Each key of the history is a separate generator.
    """

    name = "unique-ids"
    functions = {"generate": "returns an ID that no other operation returns"}
    observations = ("generate",)
    takes_no_value = ("generate",)

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        generated = successes_of(record.operations)
        operations_by_id = grouped(
            budget.checking(generated), lambda operation: (operation.key, canonical(operation.result))
        )
        duplicates = [operations for operations in operations_by_id.values() if len(operations) > 1]
        statistics = {"ids": len(operations_by_id), "duplicate_ids": len(duplicates)}
        if not duplicates:
            sentence = f"{len(generated):,} of {len(generated):,} IDs are unique"
            return CheckResult(self.name, "valid", sentence, statistics=statistics)
        duplicates.sort(key=lambda operations: operations[1].began)
        verb = "was" if len(duplicates) == 1 else "were"
        sentence = f"{len(duplicates):,} of {len(operations_by_id):,} IDs {verb} generated more than once"
        findings = list(map(self._explain, duplicates[:MAX_FINDINGS]))
        return CheckResult(self.name, "violation", sentence, findings, statistics)

    def _explain(self, operations: Sequence[HistoryOperation]) -> Finding:
        """Return the finding for operations that all returned the same ID. The first two are its proof."""
        proof = operations[:2]
        spellings = [json.dumps(operation.result, sort_keys=True) for operation in operations]
        times = "twice" if len(operations) == 2 else f"{len(operations):,} times"
        lines = [
            f"The ID {show(proof[0].result)} was generated {times}.",
            *(f"{who(call)} received {show(call.result)}{via(call)} at {returned(call)}." for call in proof),
            "JSON has only one type of number, so these IDs are equal." if spellings[0] != spellings[1] else "",
        ]
        gap = MaelstromGap.NUMBER_SPELLING if len(set(spellings)) == len(spellings) else None
        return self.finding("duplicate id", lines, proof, gap=gap)


class UniqueIdsChecker(RuleChecker):
    """Checks that no two successful `generate` operations returned the same ID."""

    name = UniqueIds.name
    question = "Was every ID generated only once?"
    model = UniqueIds
