"""The faults of a run, read from the events of the nemesis: one `RecordedInjection` for each."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Literal

from rashomon.faults.cluster import CLIENT
from rashomon.harness.history.events import NEMESIS, Event

_UNSYNCED = "not synced"
"""Part of the file format: a history records the losses of a power failure only in the text of the evidence."""
_MOST_LINKS = 3  # in a sentence

Proof = Literal["verified", "ineffective", "unverified", "failed", "unfinished"]
"""What is known of the effect of an injection, or of a healing:

    verified       measured to have taken effect
    ineffective    measured to have had no effect
    unverified     could not be measured
    failed         raised an error
    unfinished     the run ended before it was complete
"""


@dataclass
class RecordedInjection:
    """One injected fault and its healing. Times are nanoseconds since the run began, None for what didn't happen."""

    number: int
    fault: str
    begun_at: int
    applied_at: int | None = None
    """When the fault was in effect."""
    healing_at: int | None = None
    """When healing began."""
    healed_at: int | None = None
    """When the fault was healed, before that was measured."""
    targets: list[str] = field(default_factory=list)
    links: list[str] = field(default_factory=list)
    """The links that were changed: `n1->n2`."""
    roles: dict[str, str] = field(default_factory=dict)
    """The role of each target at that time."""
    description: str = ""
    proof: Proof = "unfinished"
    detail: str = ""
    """The evidence, or the error."""
    measurements: list[dict[str, Any]] = field(default_factory=list)
    packets: dict[str, dict[str, int]] | None = None
    """The packets of replicas and clients that were hit while it lasted: `{"n1->n2": {"lost": 38}}`. None if not counted."""
    trigger_delay_ms: float | None = None
    """How long after its trigger event the fault took effect, at most. None if it had no trigger."""
    lost_unsynced_data: bool = False
    """Whether the evidence says what a power failure did to the data that was not synced."""
    healing: Proof = "unfinished"
    healing_detail: str = ""
    healing_measurements: list[dict[str, Any]] = field(default_factory=list)

    @property
    def began(self) -> int:
        return self.begun_at if self.applied_at is None else self.applied_at

    @property
    def ended(self) -> int | None:
        return self.healing_at if self.healed_at is None else self.healed_at

    @property
    def targets_with_roles(self) -> str:
        """`n1 (leader), n4`"""
        return ", ".join(f"{name} ({self.roles[name]})" if name in self.roles else name for name in self.targets)

    @property
    def packets_sentence(self) -> str:
        """`133 packets lost (n1->n2 70, n2->n1 63)`; empty if they were not counted."""
        if self.packets is None:
            return ""
        parts = []
        for what in dict.fromkeys(what for counts in self.packets.values() for what in counts):
            links = sorted(
                ((counts[what], link) for link, counts in self.packets.items() if what in counts), reverse=True
            )
            names = ", ".join(f"{link} {count:,}" for count, link in links[:_MOST_LINKS])
            more = f" and {len(links) - _MOST_LINKS} more" if len(links) > _MOST_LINKS else ""
            total = sum(count for count, _ in links)
            parts.append(f"{total:,} packet{'s' * (total != 1)} {what} ({names}{more})")
        return ", ".join(parts) or "it hit no packet of the system"

    @property
    def replicas(self) -> set[str]:
        """The replicas that were hit, or are at an end of a link that was."""
        ends = {end for link in self.links for end in link.split("->")}
        return {*self.targets, *ends} - {CLIENT}


def find_injections(history: Iterable[Event]) -> list[RecordedInjection]:
    """Return the injections of a history, in the order in which they began. Malformed events are left out."""
    by_number: dict[int, RecordedInjection] = {}
    for event in history:
        number, time = event.get("number"), event.get("time")
        if event.get("process") != NEMESIS or not isinstance(number, int) or not isinstance(time, int):
            continue
        injection = by_number.setdefault(number, RecordedInjection(number, str(event.get("fault", "?")), begun_at=time))
        f, is_begin = event.get("f"), event.get("type") == "invoke"
        if f == "inject" and not is_begin:
            _complete_injection(injection, event, time)
        elif f == "heal" and is_begin:
            injection.healing_at = time
        elif f == "heal":
            injection.healing, injection.healing_detail, injection.healing_measurements = _evidence(event)
            if injection.healing != "failed":
                injection.healed_at = _applied_at(event, time)
            _add_packets(injection, event.get("packets"))
    injections = list(by_number.values())
    for injection in injections:
        if injection.proof == "unverified" and injection.packets and not _shares_links(injection, injections):
            injection.proof = "verified"  # nothing else can have hit its packets
    return injections


def _shares_links(injection: RecordedInjection, injections: Iterable[RecordedInjection]) -> bool:
    """Whether another fault was on a link whose packets this one has hit, at the same time."""
    return any(
        not set(injection.packets or ()).isdisjoint(other.links)
        and other.begun_at < (injection.healed_at or math.inf)
        and injection.begun_at < (other.healed_at or math.inf)
        for other in injections
        if other is not injection
    )


def _complete_injection(injection: RecordedInjection, event: Event, time: int) -> None:
    targets, roles, links = event.get("targets"), event.get("roles"), event.get("links")
    injection.targets = list(map(str, targets)) if isinstance(targets, list) else []
    injection.links = list(map(str, links)) if isinstance(links, list) else []
    injection.roles = {name: str(role) for name, role in roles.items()} if isinstance(roles, dict) else {}
    injection.description = str(event.get("description") or "")
    injection.proof, injection.detail, injection.measurements = _evidence(event)
    delay = event.get("after_ms")
    injection.trigger_delay_ms = delay if isinstance(delay, int | float) else None
    injection.lost_unsynced_data = _UNSYNCED in injection.detail
    if injection.proof != "failed":
        injection.applied_at = _applied_at(event, time)


def _add_packets(injection: RecordedInjection, packets: Any) -> None:
    """Add the packets that were hit to the evidence. A fault that hit none had no effect, whatever pings have shown."""
    if not isinstance(packets, dict):
        return
    injection.packets = {
        str(link): {str(what): count for what, count in counts.items() if type(count) is int}
        for link, counts in packets.items()
        if isinstance(counts, dict)
    }
    if injection.proof in ("failed", "unfinished"):
        return
    if not injection.packets and injection.proof == "verified":
        injection.proof = "ineffective"
    injection.detail = "; ".join(filter(None, (injection.packets_sentence, injection.detail)))
    for link, counts in injection.packets.items():
        injection.measurements.append({"link": link, **{f"packets {what}": count for what, count in counts.items()}})


def _applied_at(event: Event, time: int) -> int:
    applied = event.get("applied")
    return applied if isinstance(applied, int) else time


def _evidence(event: Event) -> tuple[Proof, str, list[dict[str, Any]]]:
    if event.get("type") == "fail":
        return "failed", str(event.get("error") or ""), []
    evidence = event.get("evidence")
    found = evidence if isinstance(evidence, dict) else {}
    measurements, effective = found.get("measurements"), found.get("effective")
    rows = [row for row in measurements if isinstance(row, dict)] if isinstance(measurements, list) else []
    proof: Proof = "unverified" if effective is None else "verified" if effective else "ineffective"
    return proof, str(found.get("detail") or ""), rows
