"""The result of a checker: a verdict, findings and statistics."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Literal

from rashomon.harness.checkers.describe import round_times
from rashomon.harness.checkers.finding_text import draw_bars
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import show

Verdict = Literal["valid", "violation", "unknown"]

_RANK: dict[Verdict, int] = {"valid": 0, "unknown": 1, "violation": 2}


def worst(verdicts: Iterable[Verdict]) -> Verdict:
    """Return the worst verdict: `violation`, then `unknown`, then `valid`; `valid` if there is none."""
    return max(verdicts, key=_RANK.__getitem__, default="valid")


@dataclass(frozen=True)
class Finding:
    """One violation: the few operations that prove it, and a sentence that explains it."""

    checker: str
    anomaly: str
    """Its name: `stale read`, `lost write`, ... (see `rashomon.harness.checkers.anomalies`)."""
    sentence: str
    """The explanation, with processes, values, replicas and times (seconds since the run began)."""
    key: str | None = None
    operations: list[dict[str, Any]] = field(default_factory=list)
    """The operations that prove it, in order of their invocation, each `{"process", "f", "key", "value", "result",
    "type", "replica", "call", "return", "index"}`. Times are nanoseconds since the run began, `return` is None if the outcome
    is unknown, `index` is that of the invocation in the history. Transactions also have the `name` that the sentence gives
    them, and the names of those that they must come `before`."""
    prefix_end: int | None = None
    """The time (nanoseconds) at which the violation shows: what came before can be explained, apart from other findings."""
    minimal: bool = True
    """Whether these operations are known to have no order whatever else happened, and each of them to be needed, if only as the
    write of a value that another one saw. If False, a limit was reached before that, and the operations are only a hint."""
    suggests_initial_value: bool = field(default=False, repr=False, compare=False, kw_only=True)
    """Whether the sentence suggests the option `--initial`, so that `check` does not repeat that advice. Not stored."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "sentence", round_times(self.sentence))


_MOST_PLAIN_CHARACTERS = 12


def sort_findings(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings in the order in which they should be read: the first one is often the only one that is.

    What was lost comes before all else, and what is proved before what isn't. Then come plain values before odd ones, few
    operations before many, and early ones before late ones.
    """

    def place(finding: Finding) -> tuple[bool, bool, bool, int, int]:
        values = [one[name] for one in finding.operations for name in ("value", "result")]
        is_odd = not all(map(_is_plain, values))
        is_lost = finding.anomaly.startswith("lost")
        return not is_lost, not finding.minimal, is_odd, len(finding.operations), finding.prefix_end or 0

    return sorted(findings, key=place)


def _is_plain(value: Any) -> bool:
    """Whether a value is a small number, a short text or the like, or a list of these."""
    parts = value if isinstance(value, list | tuple) else [value]
    return not any(isinstance(part, list | tuple | dict) or len(show(part)) > _MOST_PLAIN_CHARACTERS for part in parts)


@dataclass(frozen=True)
class RejectedOperation:
    """An operation that does not fit the model, such as a read whose result has the wrong type."""

    f: str
    problem: str
    """What `Model.problem` returned."""


@dataclass(frozen=True)
class CheckResult:
    """The verdict of one checker on one history."""

    checker: str
    verdict: Verdict
    sentence: str
    """What was checked and what was found; for `unknown` the reason, and what to change."""
    findings: list[Finding] = field(default_factory=list)
    statistics: dict[str, Any] = field(default_factory=dict)
    """JSON values by name."""
    linearization: dict[str, list[HistoryOperation]] | None = None
    """For each key an order of its operations that explains them all. Only of a `valid` history, and if asked for."""
    gone: str = ""
    """How many acknowledged operations are gone, and when they were acknowledged, in words. Empty if none certainly is."""
    allowed: list[Finding] = field(default_factory=list)
    """Anomalies that occurred, but that the demanded consistency level allows. They do not affect the verdict."""
    rejected: RejectedOperation | None = field(default=None, repr=False)
    """The operation that prevented the check, if the verdict is `unknown` for that reason. Not part of `as_json`."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "sentence", round_times(self.sentence, are_compared=False))

    def __bool__(self) -> bool:
        """Whether the verdict is `valid` and at least one operation was judged: one that the system answered."""
        return self.verdict == "valid" and self.statistics.get("ok") != 0

    def assert_valid(self) -> None:
        """Raise an `AssertionError` unless `bool(self)`: with the first finding and its operations, or else with the reason."""
        if self:
            return
        if not self.findings:
            raise AssertionError(self.sentence)
        first, *others = self.findings
        more = f" (and {len(others)} more)" if others else ""
        picture = "".join(f"\n    {line}" for line in draw_bars(first.operations))
        raise AssertionError(f"{first.anomaly}: {first.sentence}{more}{picture}")

    def as_json(self) -> dict[str, Any]:
        """Return the result as JSON values; `linearization` only if there is one."""
        result = asdict(replace(self, linearization=None))
        del result["linearization"], result["rejected"]
        for finding in (*result["findings"], *result["allowed"]):
            del finding["suggests_initial_value"]
        if self.linearization is not None:
            result["linearization"] = {
                key: [operation.as_json() for operation in order] for key, order in self.linearization.items()
            }
        return result
