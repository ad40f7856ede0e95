"""The interface of a model that is defined by rules about a whole history, instead of by a sequential specification.

Some services promise less than linearizability: an eventually consistent set, for example, may return stale reads, as long as
every node has every element in the end. The model of such a service checks the history itself:

    class Tickets(RuleModel):
        name = "tickets"
        functions = {"take": "returns a ticket"}

        def check(self, record, budget):
            tickets = [operation.result for operation in record.operations if operation.type == "ok"]
            if len(set(tickets)) < len(tickets):
                return CheckResult(self.name, "violation", "a ticket was given twice")
            return CheckResult(self.name, "valid", f"{len(tickets)} tickets, each given once")

`rashomon check` calls the model directly. A run needs a `RuleChecker` (`checkers/rule_checker.py`) that names it.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, ClassVar

from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.result import Finding, Omission
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.checking.history.operations import (
    HistoryOperation,
    PairedOperations,
    grouped,
    in_call_order,
    proof_as_json,
)

if TYPE_CHECKING:
    from rashomon.checking.checkers.limits import Budget
    from rashomon.checking.checkers.result import CheckResult

MAX_FINDINGS = 10
"""The number of findings of one kind that a rule model reports. Its statistics count all violations."""


class RuleModel(Model):
    """A model that checks a whole history by its own rules. It has no states, so it cannot be checked for linearizability."""

    relaxes: ClassVar[str] = ""
    """The name of the sequential model of which this model is the eventually consistent variant, if there is one.

    Both models accept the same operations, so `rashomon check` needs other evidence to choose this one.
    """

    @abstractmethod
    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        """Return the verdict on operations that `problem` has accepted. At least one of them has succeeded.

        `record.failed` has not been validated. Call `budget.check` in long loops; the caller handles `Stopped`.
        """

    def shows_change(self, observations: Iterable[HistoryOperation]) -> bool:
        """Return whether these successful observations show that some change took effect."""
        return any(observation.result for observation in observations)

    def missing_evidence(self, successes: Iterable[HistoryOperation]) -> str | None:
        """Return why none of these successful operations could have revealed a violation and what to change, or None."""
        return None

    def initial(self) -> State:
        return None

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        raise NotImplementedError(describe_missing_specification(self))

    def finding(
        self,
        anomaly: str,
        lines: Sequence[str],
        proof: Iterable[HistoryOperation],
        *,
        minimal: bool = True,
        gap: MaelstromGap | None = None,
        omission: Omission | None = None,
    ) -> Finding:
        """Return a finding of this model. `lines` are its headline and its details; empty lines are left out."""
        operations = in_call_order(set(proof))
        return Finding(
            self.name,
            anomaly,
            "\n".join(filter(None, lines)),
            operations[-1].key or None,
            proof_as_json(operations),
            max(operation.return_ns or operation.call_ns for operation in operations),
            minimal,
            maelstrom_gap=gap,
            omission=omission,
        )


def describe_missing_specification(model: RuleModel) -> str:
    """Return the message for an attempt to check a rule model for linearizability or sequential consistency."""
    return f"the model {model.name} has its own rules instead of a sequential specification"


def operations_by_key(record: PairedOperations) -> dict[str, list[HistoryOperation]]:
    """Return the operations of each key, including the failed ones, in the order of their invocations."""
    return grouped(in_call_order(record.with_failed()), attrgetter("key"))
