"""The record of a finding that all outputs read. `rashomon.harness.diagnosis.record` computes it."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, kw_only=True)
class FindingCause:
    """Why a violation occurred, as far as its run shows that."""

    phrase: str
    """The end of the finding's headline, such as `n2 took over without it`."""
    kind: str = ""
    """A name that is the same for all causes with one mechanism, such as `restart`. Empty if the evidence leaves that open."""
    replicas: list[str] = field(default_factory=list)
    """The replicas concerned. For a missed write, these are the one that took the write, and then the one that lacked it."""
    evidence: str = ""
    """What shows the cause: `path`, `timeline`, `failed start`, `step` or `scene`."""
    rule: str = field(default="", compare=False)
    """The rule that has found the cause, such as `took over`. It tells apart the causes without a `kind`."""


@dataclass(frozen=True, kw_only=True)
class Behavior:
    """The facts that an entry of `accept` is compared with."""

    kind: str
    """The key of such an entry, such as `lost_before`."""
    name: str = ""
    """The event that has lost a write, the root error of a failed start, an SQL level, or the anomaly of a finding."""
    seconds: float = 0.0
    """The time between that event and the write's acknowledgment, or the staleness of a read."""
    parts: list[str] = field(default_factory=list)
    """The damaged files that the error names, the kinds of statement that an isolation anomaly needs, or `unacknowledged`."""

    @property
    def subject(self) -> tuple[str, ...]:
        """What distinguishes the entries of two behaviors, apart from their times."""
        return self.kind, self.name, *self.parts


@dataclass(frozen=True, kw_only=True)
class AcceptedDamage:
    """What one entry of `accept` has matched in a run, for one guarantee under the same kinds of fault."""

    entry: str
    """The entry without its reason, as a line of YAML."""
    reason: str
    guarantee: str
    faults: list[str] = field(default_factory=list)
    behavior: Behavior = field(default_factory=lambda: Behavior(kind=""))
    """The match with the longest time."""
    count: int = 0
    """The number of writes, deletes, reads or findings."""
    were_all_down: bool = False
    """For an entry that names a finding's file, this field and the following ones are those of the matched `Symptom`."""
    cause: str = ""
    cause_rule: str = ""
    error: str = ""


@dataclass(frozen=True, kw_only=True)
class Diagnosis:
    """What a finding means. Times are nanoseconds since the start of the run."""

    anomaly: str
    """The name of the anomaly, as used in `expect`."""
    guarantee: str
    """The guarantee that the finding violates, such as `writes are kept`."""
    is_effect: bool = False
    """Whether the finding only shows a loss that another finding proves."""
    write: int | None = None
    """The `index` of the change that was missed, or None if the finding names none."""
    read: int | None = None
    """The `index` of the operation that missed it."""
    faults: list[str] = field(default_factory=list)
    """The kinds of fault that the proof can depend on, such as `network`. A listed fault need not be the cause."""
    fault_numbers: list[int] = field(default_factory=list)
    """The numbers of those faults."""
    were_all_down: bool = False
    """Whether one of those faults stopped all replicas."""
    cause: FindingCause | None = None
    """None unless the run has evidence of a cause."""
    error: str = ""
    """For a crash, how the replica ended, and the words of its error that are the same in every run."""
    behaviors: list[Behavior] = field(default_factory=list, compare=False)
    """What `accept` would have to cover to accept the finding. Empty if no entry can, and in earlier versions."""
