"""The expected outcome of a case: a verdict and, optionally, the anomalies of a violation.

    expect: violation                                         any violation
    expect: {violation: lost write}                           a lost write, and no other anomaly
    expect: {violation: [lost write, stale read]}             at least one of these, and no other anomaly
    expect: {violation: lost write, tolerate: stale read}     a lost write, possibly with unrelated stale reads

A violated invariant is always tolerated. It is the cause of an anomaly rather than a second anomaly, and only some
clusters can detect it. To require it, a case expects `broken invariant`.

The anomalies that an expected loss of data explains are part of that loss (`rashomon.checking.checkers.run.loss_effects`).

`lists differ` is tolerated whenever a lost write is expected. A list that loses an append necessarily contradicts
earlier reads as soon as it grows again. So is the milder `unacknowledged write lost`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any, NamedTuple, get_args

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.anomalies import ANOMALIES, OTHER_ANOMALIES, UNACKNOWLEDGED_WRITE_LOST
from rashomon.checking.checkers.isolation.models import Contradiction
from rashomon.checking.checkers.result import CheckResult, Finding, Verdict
from rashomon.checking.checkers.run.invariants import ReportedViolations
from rashomon.common.yaml_document import to_list, validation_error
from rashomon.harness.campaign.checks import checker_names, is_builtin
from rashomon.harness.spec.run import RunSpec
from rashomon.node.registry import unknown_name

BROKEN_INVARIANT = "broken invariant"
"""The anomaly name that a campaign uses to expect any finding of the `invariants` checker."""
KNOWN_ANOMALIES = frozenset({*ANOMALIES, *OTHER_ANOMALIES, *get_args(Contradiction), BROKEN_INVARIANT})

_FORMS = (
    "write `valid`, `violation` or `unknown`, or list the expected anomalies, as in `expect: {violation: lost write}`"
)


class Expectation(NamedTuple):
    """The expected outcome of a case."""

    verdict: Verdict = "valid"
    anomalies: tuple[str, ...] = ()
    """The anomalies of which at least one must be found. If empty, any violation is accepted."""
    tolerated: tuple[str, ...] = ()
    """The anomalies that may be found in addition to the expected ones."""

    @classmethod
    def from_spec(cls, spec: RunSpec) -> Expectation:
        if spec.expect != "violation":  # the anomalies remain in the spec of a finding whose expectation is overridden
            return cls(spec.expect)
        return cls(spec.expect, spec.expected_anomalies, spec.tolerated_anomalies)

    def as_spec_fields(self) -> dict[str, Any]:
        """Return the fields of `RunSpec` that store this expectation."""
        return {"expect": self.verdict, "expected_anomalies": self.anomalies, "tolerated_anomalies": self.tolerated}

    def __str__(self) -> str:
        return " or ".join(self.anomalies) or self.verdict

    def is_met(self, verdict: str, found: Collection[str]) -> bool:
        """Return whether a verdict, with the anomalies that were found, is the expected one."""
        return verdict == self.verdict and self.mismatch(found) is None

    def unexpected(self, found: Iterable[str]) -> list[str]:
        """Return the anomalies in `found` that are neither expected nor tolerated. Return none if no specific anomaly
        is expected.
        """
        accepted = {*self.anomalies, *self.tolerated, BROKEN_INVARIANT}
        if "lost write" in self.anomalies:
            accepted.update(("lists differ", UNACKNOWLEDGED_WRITE_LOST))
        return [name for name in dict.fromkeys(found) if name not in accepted] if self.anomalies else []

    def is_decided_by(self, found: Collection[str]) -> bool:
        """Return whether a search for violations can stop after finding these anomalies.

        The search has to continue if specific anomalies are expected, but only tolerated anomalies were found.
        """
        return not self.anomalies or any(name in self.anomalies for name in found) or bool(self.unexpected(found))

    def mismatch(self, found: Collection[str]) -> str | None:
        """Describe how the anomalies found differ from the expected anomalies.

        Return None if they match, if no anomaly was found, or if no specific anomaly is expected.
        """
        if not self.anomalies or not found:
            return None
        if not any(name in self.anomalies for name in found):
            return f"expected {self}, but found {', '.join(dict.fromkeys(found))}"
        if unexpected := self.unexpected(found):
            return f"expected {self}, but also found {', '.join(unexpected)}"
        return None


def anomaly_name(checker: str, anomaly: str) -> str:
    """Return the name by which a campaign refers to a finding."""
    return BROKEN_INVARIANT if checker == ReportedViolations.name else anomaly


def anomalies_of(checks: Iterable[CheckResult], expected: Collection[str] = ()) -> list[str]:
    """Return the names of the anomalies in all violations. A violation without findings is named after its checker.

    A finding that an `expected` loss explains has the name of that loss.
    """
    names = [
        anomaly_name(check.checker, anomaly)
        for check in checks
        if check.verdict == "violation"
        for anomaly in [_final_name(finding, expected) for finding in check.findings] or [check.checker]
    ]
    return list(dict.fromkeys(names))


def _final_name(finding: Finding, expected: Collection[str]) -> str:
    return finding.caused_by if finding.caused_by in expected else finding.anomaly


def parse_expectation(value: Any) -> Expectation:
    """Parse the value of `expect` in a campaign. The names of anomalies are checked later, by `check_anomaly_names`."""
    if not isinstance(value, dict):
        if value in get_args(Verdict):
            return Expectation(value)
        if isinstance(value, str) and value in KNOWN_ANOMALIES:
            raise validation_error(f"{value!r} is an anomaly, not a verdict: write `expect: {{violation: {value}}}`")
        raise validation_error(f"expect {value!r:.60}: {_FORMS}")
    for key in value:
        if key in get_args(Verdict) and key != "violation":
            raise validation_error(f"only a violation has anomalies: write `expect: {key}`", key)
        if key not in ("violation", "tolerate"):
            raise validation_error(unknown_name("key", key, ["violation", "tolerate"]), key)
    if "violation" not in value:
        raise validation_error(f"`expect` has no `violation` key: {_FORMS}")
    tolerated = _parse_names(value, "tolerate") if "tolerate" in value else ()
    return Expectation("violation", _parse_names(value, "violation"), tolerated)


def _parse_names(expect: dict[str, Any], key: str) -> tuple[str, ...]:
    names = to_list(expect[key])
    if not names or not all(isinstance(name, str) and name.strip() for name in names):
        raise validation_error(f"`{key}` takes the name of an anomaly, such as `lost write`, or a list of names", key)
    return tuple(dict.fromkeys(names))


def check_anomaly_names(case: RunSpec) -> None:
    """Reject anomaly names that no built-in checker reports. Any name is accepted if the case uses a user-defined checker."""
    lists = {"violation": case.expected_anomalies, "tolerate": case.tolerated_anomalies}
    unknown = [(key, name) for key, names in lists.items() for name in names if name not in KNOWN_ANOMALIES]
    if unknown and all(is_builtin(CHECKERS[name]) for name in checker_names(case)):
        key, name = unknown[0]
        raise validation_error(unknown_name("anomaly", name, KNOWN_ANOMALIES), "expect", key)
