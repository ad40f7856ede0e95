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
"""The values to explore in every protocol that has an option of this name. No promise depends on these options, as long as
clocks drift less than `max_drift`."""


@dataclass(frozen=True)
class ProtocolVariant:
    """A configuration of a protocol that is one row in the table of `rashomon cost` or `rashomon availability`."""

    options: Mapping[str, Any] = field(default_factory=dict)
    """The options that differ from the defaults."""
    _: KW_ONLY
    workload: str | None = None
    """For `cost`: the workload. None selects the first one with a write and a read that the protocol supports."""
    reads_from: str | None = None
    """For `cost`: the replica that receives reads. None selects the leader."""
    label: str = ""
    """For `availability`: the text after the protocol's name in the title of the row. The default shows the options."""
    cycle_seconds: int = 3
    """For `availability`: a period after which the protocol's heartbeats and checkpoints repeat, at one write per second."""


@dataclass(frozen=True, kw_only=True)
class ProtocolTraits:
    """How to explore and measure a protocol. Assign it to the class attribute `traits`; subclasses do not inherit it."""

    trigger_messages: Sequence[str] = ()
    """The types of messages whose sending or delivery may trigger a fault in `rashomon explore`. Empty: any message."""
    trigger_records: Sequence[str] = ()
    """The types of journal records whose writing may trigger a fault. Empty: any record."""
    option_values: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    """The values that an exploration chooses from, in addition to the default, for each option that the campaign does not
    set. The protocol must keep its promise with all of them. These extend `COMMON_OPTION_VALUES`, and take precedence over
    the scaling of timeouts and the values that follow from `ProtocolOptions.promise_depends_on`."""
    cost_variants: Sequence[ProtocolVariant] = (ProtocolVariant(),)
    """The configurations that `rashomon cost` measures."""
    cost_rank: int | None = None
    """The position in the table of `rashomon cost`, lowest first. Protocols without a rank come last."""
    availability_variants: Sequence[ProtocolVariant] = (ProtocolVariant(),)
    """The configurations that `rashomon availability` measures."""
    availability_note: str = ""
    """A sentence below that table. `{0}`, `{1}` and so on stand for the seconds that each variant loses in a year, and
    `{replay_seconds}` for the value of `--replay`."""
    harmless_bugs: Mapping[str, str] = field(default_factory=dict)
    """For the self-test: maps each bug of `rashomon.node.bugs.host` that this protocol survives to the reason."""
    options_for_bugs: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """For the self-test: maps bugs of `rashomon.node.bugs.host` to the options without which they have no effect."""

    @property
    def explored_values(self) -> Mapping[str, Sequence[Any]]:
        """`option_values` together with the values that are common to all protocols."""
        return {**COMMON_OPTION_VALUES, **self.option_values}
