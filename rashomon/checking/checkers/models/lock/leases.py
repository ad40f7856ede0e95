"""The variant of the `lock` model for locks that expire, or that may be refused under contention.

Both depend on when operations ran, which a sequential specification cannot see, so this variant is a rule model.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.lock.grants import expiry_ns, is_granted
from rashomon.checking.checkers.models.lock.lease_rules import LeaseRules, LeaseViolation
from rashomon.checking.checkers.models.lock.model import Lock
from rashomon.checking.checkers.models.lock.terms import owner_in, states_terms, terms_problem
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS, RuleModel, operations_by_key
from rashomon.checking.checkers.result import CheckResult, Finding, sort_findings
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, calls_of
from rashomon.checking.history.values import is_boolean_or_null, show
from rashomon.common.text import counted


class LeasedLock(RuleModel, Lock):
    """A lock whose acquires state their terms (`terms.py`), together with the resource that the lock protects."""

    functions = {
        **Lock.functions,
        "write": "the value names the owner; returns true or null if the resource accepted the write, and otherwise false",
    }

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.f == "write" and not is_boolean_or_null(operation.result):
            return f"a write to the resource returns true, null or false, not {show(operation.result)}"
        if operation.f in self.functions and owner_in(operation.value) is None:
            return f"this {operation.f} does not name an owner; a lock with leases needs the owner in every value"
        return terms_problem(operation.value) or super().problem(operation)

    def missing_evidence(self, successes: Iterable[HistoryOperation]) -> str | None:
        for acquire in successes:
            if acquire.f == "acquire" and is_granted(acquire):
                expiry = expiry_ns(acquire)
                if expiry is None or (acquire.return_ns or 0) < expiry:
                    return None
        return (
            "nobody ever held the lock, because every lease ended before its `acquire` returned: check the unit of the "
            "times, or use a longer lease"
        )

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        if not (record.has_times and record.has_invocations):
            sentence = "leases cannot be checked without times: record when each operation was called and returned"
            return CheckResult(self.name, "unknown", sentence)
        acquires = calls_of(record.operations, "acquire")
        counts = {"acquired": sum(map(is_granted, acquires)), "refused": sum(map(self.pure, acquires))}
        counts |= {"writes": 0, "writes_after_lease": 0, "writes_rejected": 0}
        findings = []
        anomalies = Counter[str]()
        for operations in operations_by_key(record).values():
            budget.check()
            rules = LeaseRules(operations)
            for write, grant in rules.grant_by_write.items():
                expiry = expiry_ns(grant.acquire)
                counts["writes"] += 1
                counts["writes_after_lease"] += expiry is not None and expiry < write.call_ns
                counts["writes_rejected"] += write.result is False
            for violation in rules.violations():
                anomalies[violation.anomaly] += 1
                if anomalies[violation.anomaly] <= MAX_FINDINGS:
                    findings.append(self._explain(violation))
        total = counted(counts["acquired"], "acquisition")
        if findings:
            found = ", ".join(f"{anomaly} ({count:,})" for anomaly, count in anomalies.items())
            return CheckResult(self.name, "violation", f"{total}: {found}", sort_findings(findings), counts)
        if not counts["acquired"]:
            return CheckResult(self.name, "unknown", "there is nothing to check: no client got a lock", [], counts)
        sentence = f"{total}: there were never two holders"
        if counts["writes"]:
            sentence += (
                f"; {counts['writes_after_lease']:,} of {counts['writes']:,} writes came after their lease, "
                f"and the resource rejected {counts['writes_rejected']:,}"
            )
        return CheckResult(self.name, "valid", sentence, statistics=counts)

    def _explain(self, violation: LeaseViolation) -> Finding:
        """Return a finding whose operations show only their owners. Its text states the leases."""
        proof = [replace(shown, value=owner_in(shown.value)) for shown in set(violation.proof) if shown is not None]
        return self.finding(violation.anomaly, violation.lines, proof)


def variant_for(record: PairedOperations) -> LeasedLock | None:
    """Return this variant of the model if any `acquire` in the history states terms."""
    operations = record.with_failed()
    has_terms = any(operation.f == "acquire" and states_terms(operation.value) for operation in operations)
    return LeasedLock() if has_terms else None
