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
    """What shows the cause: `path`, `timeline`, `failed start` or `step`."""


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
    acknowledged_ns: int | None = None
    """When `write` returned. None if its outcome is unknown."""
    takeover_ns: int | None = None
    """When the roles first showed that another replica had taken over between `write` and `read`. None if none had."""
    faults: list[str] = field(default_factory=list)
    """The kinds of fault that the proof can depend on, such as `network`. A listed fault need not be the cause."""
    fault_numbers: list[int] = field(default_factory=list)
    """The numbers of those faults."""
    were_all_down: bool = False
    """Whether one of those faults stopped all replicas."""
    cause: FindingCause | None = None
    """None unless the run has evidence of a cause."""
