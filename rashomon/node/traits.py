"""The traits with which a protocol tells the harness how to explore and measure it. They do not affect how a replica behaves.

    class Viewstamped(Protocol):
        traits = ProtocolTraits(
            trigger_messages=("prepare", "prepare-ok", "start-view"),
            trigger_records=("view",),
            option_values={"batch": (1, 4, 64)},
            cost_variants=(ProtocolVariant(), ProtocolVariant({"reads": "lease"})),
        )

A subclass does not inherit traits, because it may send other messages than its base class. To keep them, write
`traits = Base.traits`, or `dataclasses.replace(Base.traits, ...)`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any

COMMON_OPTION_VALUES: Mapping[str, Sequence[Any]] = {
    "compact_every": (2, 5, 20, 100),
    "max_drift": (0.1, 0.3, 0.3),
    "snapshot_every": (2, 5, 20, 100),
    "window": (1, 2, 16),
}
"""The values that `rashomon explore` tries for any protocol option with one of these names. None of these values
affects a protocol's guarantees, as long as clocks drift less than `max_drift`.
"""


@dataclass(frozen=True)
class ProtocolVariant:
    """A protocol configuration to measure. It appears as one row in the table that `rashomon cost` or `rashomon
    availability` prints.
    """

    options: Mapping[str, Any] = field(default_factory=dict)
    """The options that differ from the defaults."""
    _: KW_ONLY
    workload: str | None = None
    """The workload that `rashomon cost` uses. None selects the first supported workload that has a write and a read."""
    reads_from: str | None = None
    """The replica to which `rashomon cost` sends reads. None selects the leader."""
    label: str = ""
    """The text after the protocol's name in the row title of `rashomon availability`. By default, the title shows the
    options.
    """
    cycle_seconds: int = 3
    """The period, in seconds, with which the protocol's heartbeats and checkpoints repeat when clients write once per
    second. `rashomon availability` skips failure-free time only in multiples of this period.
    """


@dataclass(frozen=True, kw_only=True)
class ProtocolTraits:
    """Settings that tell Rashomon how to explore and measure a protocol. Assign an instance to the protocol's class
    attribute `traits`. Subclasses of the protocol do not inherit it.
    """

    trigger_messages: Sequence[str] = ()
    """Hints for `rashomon explore`: message types that should trigger faults even if they are frequent."""
    trigger_records: Sequence[str] = ()
    """Hints for `rashomon explore`: journal record types that should trigger faults even if they are frequent."""
    option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """Maps option names to the values that `rashomon explore` tries in addition to the default.

    Options that the campaign sets are left alone. The protocol must keep its guarantees with all of these values. They
    extend `COMMON_OPTION_VALUES`, and take precedence over randomized timeouts and the values derived from
    `ProtocolOptions.promise_depends_on`.
    """
    cost_variants: Sequence[ProtocolVariant] = (ProtocolVariant(),)
    """The configurations that `rashomon cost` measures."""
    cost_rank: int | None = None
    """The protocol's position in the table of `rashomon cost`, lowest first. Protocols without a rank come last."""
    availability_variants: Sequence[ProtocolVariant] = (ProtocolVariant(),)
    """The configurations that `rashomon availability` measures."""
    availability_note: str = ""
    """A sentence to print below the table of `rashomon availability`. `{0}`, `{1}` and so on stand for each variant's
    downtime in seconds per year, and `{replay_seconds}` stands for the value of `--replay`.
    """
    harmless_bugs: Mapping[str, str] = field(default_factory=dict)
    """Maps each generic bug (see `rashomon.node.bugs.host`) that cannot break this protocol to the reason.
    `rashomon selftest` uses it.
    """
    options_for_bugs: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """Maps generic bugs (see `rashomon.node.bugs.host`) to the protocol options that `rashomon selftest` must set for
    them to have an effect.
    """

    @property
    def explored_values(self) -> Mapping[str, Sequence[Any]]:
        """The values that exploration tries for each option: `option_values`, plus the values for options that all
        protocols have.
        """
        return {**COMMON_OPTION_VALUES, **self.option_values}
