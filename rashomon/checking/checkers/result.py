"""The result of a checker: a verdict, findings and statistics."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, asdict, dataclass, field, replace
from typing import Any, Literal, NamedTuple

from rashomon.checking.checkers.anomalies import RESURRECTED_KEY
from rashomon.checking.checkers.diagnosis import Diagnosis
from rashomon.checking.checkers.text.describe import round_times
from rashomon.checking.checkers.text.finding_text import render_bars
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.scenes import SceneProof
from rashomon.checking.history.values import is_array, show
from rashomon.common.errors import UnexpectedVerdict
from rashomon.common.text import LAST_OUTPUT

Verdict = Literal["valid", "violation", "unknown"]

NEEDS_WHOLE_HISTORY = "needs_whole_history"
"""The name of a statistic that is true if operations missing from a truncated file could refute the violation.

For example, a later read could find a write that appears to be lost.
"""


_NOT_STORED = ("suggests_initial_value", "maelstrom_gap", "caused_by", "assertion")
_STORED_IF_SET = (
    "omission",
    "replica_exit",
    "other_key",
    "ignores_expected_value",
    "explanation",
    "crash",
    "scene",
    "diagnosis",
)
_BEST_FIRST = ("valid", "unknown", "violation")


def worst(verdicts: Iterable[Verdict]) -> Verdict:
    """Return the worst verdict: `violation`, then `unknown`, then `valid`; `valid` if there is none."""
    return max(verdicts, key=_BEST_FIRST.index, default="valid")


@dataclass(frozen=True)
class Omission:
    """An update that a node lacks. Operations are identified by their `index`, as in `Finding.operations`."""

    node: str | None
    """The replica that lacks the update, or None if the history names no replicas."""
    read: int
    """The operation that shows that the update is missing: a read, or another operation that acts on the state."""
    update: int | None = None
    """The operation that made the update, or None if it is unknown which update is missing, as with most counters."""
    value: Any = None
    """The value of `update`, such as the element that was added."""
    origin: str | None = None
    """The replica that received `update` from the client, or None if that is unknown."""
    final_read: int | None = field(default=None, kw_only=True)
    """For a loss, a final read that still lacks the update, unless `read` is one. Only the finding's text describes it."""

    @classmethod
    def of(cls, update: HistoryOperation | None, read: HistoryOperation) -> Omission:
        if update is None:
            return cls(read.replica, read.index)
        return cls(read.replica, read.index, update.index, update.value, update.replica)


@dataclass(frozen=True)
class ReplicaExit:
    """The crash of a replica."""

    replica: str
    status: str
    """How the process ended, such as `exit code 5` or `ended by SIGSEGV`."""
    error: str = ""
    """The error and the last lines of the replica's log, separated by ` / `."""

    @classmethod
    def parse(cls, replica: str, description: str) -> ReplicaExit:
        """Parse `Death.sentence`, which is the form in which a history stores an exit."""
        event, _, output = description.partition(LAST_OUTPUT)
        return cls(replica, event.partition(": ")[2].removesuffix("."), output.partition("\n")[0].removesuffix("."))


@dataclass(frozen=True)
class TracedMessage:
    """A message between two nodes, or between a node and a service. Times are nanoseconds since the start of the run."""

    key: str
    """The name of the message in `trace.jsonl`, such as `n1->n3 gossip 12`. Recorded traffic is not in that file."""
    time: int
    source: str
    target: str
    body: dict[str, Any]
    """The body, in which `...` replaces most of each long array, object or string.

    For recorded traffic, it has redacted excerpts: the `text` around the value, and for HTTP the `request` and `response`.
    """
    fate: str = "on time"
    """`on time`, `late`, `duplicated`, `lost` or `receiver down`."""
    late_ns: int = 0
    arrival: int | None = None
    dropped_by: int | None = None
    """The number of the fault that had cut the message's link, if that is why the message was lost."""


@dataclass(frozen=True)
class MessageExplanation:
    """The messages behind a finding. The fields from `cause` on are set only for recorded traffic."""

    summary: str
    """What the messages show, such as why a node never received a value. Empty if they show no cause.

    For recorded traffic, it is set only if the value cannot be followed, and says why.
    """
    messages: list[TracedMessage]
    lines: list[str]
    """The messages, the finding's operations and the faults between them as text, in time order. Only for programs."""
    cause: str = ""
    """The cause that the path shows, such as `n3 answered from its own copy`, or empty. Reports use `Finding.diagnosis`."""
    facts: list[str] = field(default_factory=list)
    """Up to four lines about the path of the value."""
    responses: list[str] = field(default_factory=list)
    """The responses that the clients of the proof got."""
    values: list[str] = field(default_factory=list)
    """The values that were followed."""
    addresses: dict[str, str] = field(default_factory=dict)
    """The name of the replica or service at each IP address."""
    _: KW_ONLY
    cause_kind: str = ""
    """The kind of `cause`, as in `FindingCause.kind`."""
    cause_replicas: list[str] = field(default_factory=list)
    """The replicas that `cause` concerns, as in `FindingCause.replicas`."""
    cause_rule: str = field(default="", compare=False)
    """The rule that has found `cause`, as in `FindingCause.rule`."""

    @property
    def replaces_proof(self) -> bool:
        """Whether `facts` describe the write and the read too, so that a short output needs no other lines."""
        return len(self.facts) > 1

    @property
    def sentences(self) -> list[str]:
        return self.facts or list(filter(None, [self.summary]))


@dataclass(frozen=True)
class KeptFiles:
    """The files of a replica as they were between a kill and the restart."""

    replica: str
    kill: int
    """The number of the fault."""
    path: str = ""
    """Their directory within `archive`, or else within the run directory. Empty if they could not be kept."""
    command: str = ""
    """The shell script that starts the replica in that directory."""
    remarks: list[str] = field(default_factory=list)
    """Sentences on how the files differ from the originals, or on why they were not kept."""
    archive: str = field(default="", kw_only=True)
    """The tar file in the run directory that contains `path`."""


@dataclass(frozen=True)
class CrashEvidence:
    """What the kills before a finding left on disk. It does not prove that they caused the finding."""

    states: list[str]
    """For each partly written file, its bytes and the file systems on which such a state was seen."""
    kept: list[KeptFiles]


@dataclass(frozen=True)
class Finding:
    """One violation that a checker found, with an explanation and the operations that prove it."""

    checker: str
    """The name of the checker that found the violation."""
    anomaly: str
    """The name of the anomaly, such as `stale read` or `lost write`.

    For a violated invariant of a protocol, this is the name of the invariant.
    """
    sentence: str
    """The explanation of the violation, in one or more lines.

    The first line says what happened. Each further line gives one fact, with its processes, values, replicas and times.
    Times are in seconds since the start of the run.
    """
    key: str | None = None
    """The key on which the violation occurred, or None if the finding is not tied to a key."""
    operations: list[dict[str, Any]] = field(default_factory=list)
    """The operations that prove the violation, in order of invocation.

    Each operation is a dictionary with the keys `process`, `f`, `key`, `value`, `result`, `type`, `replica`, `call`,
    `return` and `index`. `call` and `return` are nanoseconds since the start of the run, and `return` is None if the
    outcome is unknown. `index` is the index of the invocation in the history.

    In findings of the `isolation` checker, each transaction has two more keys. `name` is its name in the explanation,
    and `before` lists the names of the transactions that it must precede. If the transactions come from a file or a
    list, `index` is the transaction's line number or position there.
    """
    prefix_end: int | None = None
    """The time, in nanoseconds, at which the violation becomes evident.

    The history before this time is consistent, except for violations that other findings report.
    """
    minimal: bool = True
    """Whether `operations` is known to be a minimal proof of the violation.

    In a minimal proof, the operations contradict each other regardless of the rest of the history. Each operation is
    either needed for the contradiction, or wrote a value that another operation observed. If this is False, the
    operations are only a hint, usually because the checker reached a limit first.
    """
    _: KW_ONLY
    suggests_initial_value: bool = field(default=False, repr=False, compare=False)
    """Whether the explanation already suggests the option `--initial`, so that `check` does not repeat the hint.

    This field is not stored in `results.json`.
    """
    omission: Omission | None = field(default=None, repr=False)
    """The node that lacks an update, and that update, if this is what the finding reports. It is stored only if it is set."""
    replica_exit: ReplicaExit | None = field(default=None, repr=False)
    """The crash that the finding reports. It is stored only if it is set."""
    other_key: str | None = field(default=None, repr=False)
    """The key to which the value of a `value from nowhere` was really written. It is stored only if it is set."""
    ignores_expected_value: bool = field(default=False, repr=False)
    """Whether a cas succeeded on a key without a value, which no client can cause. It is stored only if it is set."""
    explanation: MessageExplanation | None = field(default=None, repr=False, compare=False)
    """The messages that explain the finding. It is stored only if it is set."""
    crash: CrashEvidence | None = field(default=None, repr=False, compare=False)
    """What the kills before the finding left on disk. It is stored only if it is set."""
    scene: SceneProof | None = field(default=None, repr=False, compare=False)
    """The generated scene that shows the violation. It is stored only if it is set."""
    diagnosis: Diagnosis | None = field(default=None, repr=False, compare=False)
    """The guarantee that the finding violates, its faults and its cause. Only the findings of a run have it."""
    maelstrom_gap: MaelstromGap | None = field(default=None, repr=False, compare=False)
    """Why Maelstrom would let this violation pass, or None if it would not. This field is not stored in `results.json`."""
    caused_by: str = field(default="", repr=False, compare=False)
    """The loss in the same run that explains this finding, such as `lost write`. This field is not stored in `results.json`."""
    assertion: str = field(default="", repr=False, compare=False)
    """The name of the failed assertion, if the finding reports one. This field is not stored in `results.json`."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "sentence", round_times(self.sentence))

    @property
    def cause(self) -> str:
        """The cause that the run shows, such as `n2 took over without it`. Empty if it shows none."""
        return self.diagnosis.cause.phrase if self.diagnosis and self.diagnosis.cause else ""


def identity_of(finding: Finding) -> tuple[object, ...]:
    """Return a key that is equal for findings of a built-in checker that show the same anomaly with the same operations."""
    return finding.anomaly, *(operation["index"] for operation in finding.operations)


def distinct_findings(checks: Iterable[CheckResult]) -> list[int]:
    """Return the positions of the checks' findings, except those that repeat the proof of an earlier checker."""
    checker_by_proof: dict[str, str] = {}
    return [
        position
        for position, finding in enumerate(finding for check in checks for finding in check.findings)
        if checker_by_proof.setdefault(f"{finding.anomaly} {finding.operations or finding.sentence}", finding.checker)
        == finding.checker
    ]


_MAX_SIMPLE_VALUE_LENGTH = 12
_MAX_EXAMINED_PARTS = 100


def sort_findings(findings: Iterable[Finding]) -> list[Finding]:
    """Sort findings so that the most useful comes first, because users often read only the first finding.

    The criteria, in order of priority: lost data first, minimal proofs first, simple values first, fewer operations
    first, and earlier violations first. The best resurrected key is at least second, so that no limit on findings hides it.
    """

    def sort_key(finding: Finding) -> tuple[int, bool, bool, int, int]:
        values = [operation[name] for operation in finding.operations for name in ("value", "result")]
        has_complex_values = not all(map(_is_simple_value, values))
        rank = 2 if not is_lasting_damage(finding) else 1 if finding.anomaly == RESURRECTED_KEY else 0
        return rank, not finding.minimal, has_complex_values, len(finding.operations), finding.prefix_end or 0

    ordered = sorted(findings, key=sort_key)
    if position := next((index for index, finding in enumerate(ordered) if finding.anomaly == RESURRECTED_KEY), 0):
        ordered.insert(1, ordered.pop(position))
    return ordered


def is_lasting_damage(finding: Finding) -> bool:
    """Return whether a finding shows that data was lost, or that a deleted key has returned."""
    return finding.anomaly.startswith("lost") or finding.anomaly == RESURRECTED_KEY


def _is_simple_value(value: Any) -> bool:
    """Return whether a value is easy to read: a short scalar, or a flat list of short scalars."""
    parts = value[:_MAX_EXAMINED_PARTS] if is_array(value) else [value]
    return not any(
        isinstance(part, list | tuple | dict) or len(show(part)) > _MAX_SIMPLE_VALUE_LENGTH for part in parts
    )


@dataclass(frozen=True)
class RejectedOperation:
    """An operation that is malformed for the model, such as a read whose result has the wrong type."""

    f: str
    problem: str
    """The description of the problem, as returned by `Model.problem`."""


class Irregularity(NamedTuple):
    """A stale read, a duplicate or a change of order that the system allows, with the period in which it arose."""

    guarantee: str
    first_ns: float
    last_ns: float


@dataclass(frozen=True)
class CheckResult:
    """The result of one checker for one history."""

    checker: str
    """The name of the checker."""
    verdict: Verdict
    """The verdict on the history: `valid`, `violation` or `unknown`."""
    sentence: str
    """A one-line summary of the check. For the verdict `unknown`, it gives the reason and says what to change."""
    findings: list[Finding] = field(default_factory=list)
    """The violations that the checker found.

    If `check` finds a history of transactions to be valid, this list repeats the anomalies in `allowed`.
    """
    statistics: dict[str, Any] = field(default_factory=dict)
    """The checker's statistics, as a mapping from names to JSON values."""
    linearization: dict[str, list[HistoryOperation]] | None = None
    """A linearization of each key's operations. Set only if the history is `valid` and a linearization was requested."""
    gone: str = ""
    """A sentence that says how many acknowledged operations were lost, and when they had been acknowledged.

    It is empty unless the history proves that an operation was lost.
    """
    allowed: list[Finding] = field(default_factory=list)
    """Anomalies that occurred but are allowed by the required consistency level. They do not affect the verdict."""
    rejected: RejectedOperation | None = field(default=None, repr=False)
    """The malformed operation that prevented the check, if that is why the verdict is `unknown`. `as_json` omits it."""
    unmet: str | None = field(default=None, kw_only=True)
    """The name of the condition for `valid` that the history does not meet, if that is the reason for the verdict."""
    irregularities: Sequence[Irregularity] = field(default=(), repr=False, compare=False, kw_only=True)
    """The allowed anomalies that the checker has only measured, such as stale reads. `as_json` omits them."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "sentence", round_times(self.sentence, are_compared=False))

    def __bool__(self) -> bool:
        """Return True if the verdict is `valid`."""
        return self.verdict == "valid"

    def assert_valid(self) -> None:
        """Raise `UnexpectedVerdict`, an `AssertionError`, unless the verdict is `valid`.

        The error message shows the first finding with a timeline of its operations. If there are no findings, it shows
        `sentence`.
        """
        __tracebackhide__ = True  # for pytest
        if self:
            return
        if not self.findings:
            raise UnexpectedVerdict(self.sentence)
        first, *others = self.findings
        more = [f"({len(others)} more {'finding' if len(others) == 1 else 'findings'} not shown)"] if others else []
        lines = [f"{first.anomaly}: {first.sentence}", *render_bars(first.operations), *more]
        raise UnexpectedVerdict("\n    ".join(lines))

    def as_json(self) -> dict[str, Any]:
        """Return the result as a JSON-compatible dictionary."""
        result = asdict(replace(self, linearization=None, irregularities=()))
        del result["linearization"], result["rejected"], result["irregularities"]
        if self.unmet is None:
            del result["unmet"]
        for finding in (*result["findings"], *result["allowed"]):
            for name in _NOT_STORED:
                del finding[name]
            for optional in _STORED_IF_SET:
                if finding[optional] in (None, False):
                    del finding[optional]
        if self.linearization is not None:
            result["linearization"] = {
                key: [operation.as_json() for operation in order] for key, order in self.linearization.items()
            }
        return result
