"""Reconstructs the faults of a run from the nemesis events in its history, as one `RecordedInjection` per fault."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass, field
from functools import cached_property
from typing import Any, Literal, TypeGuard

from rashomon.checking.history.crash_files import CrashFiles, read_crash_files
from rashomon.checking.history.events import NEMESIS, Event, non_client_events
from rashomon.checking.history.values import is_array
from rashomon.common.crash_points import HeldCall
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import counted, list_first
from rashomon.faults.cluster import CLIENT
from rashomon.faults.partial_writes import FILE_SYSTEMS_BY_STATE, PartialFile
from rashomon.faults.promotion import LEFT_RUNNING

_UNSYNCED = "not synced"
"""The phrase in a fault's evidence that marks data lost in a power failure. Stored histories depend on its wording."""
_POWER_FAILS = "power fails"
"""The end of the description of a kill with `power`. Stored histories depend on its wording."""
_ROLLING = ", rolling"
"""The end of the description of a rolling restart. Stored histories depend on its wording."""
_MAX_LINKS_LISTED = 3
AFTEREFFECT_NS = 2_000_000_000
"""How long a healed fault is assumed to affect new operations."""
EXITED = "exited_by_fault"
"""The field of a note that names a replica which has exited because of a fault."""

Proof = Literal["verified", "ineffective", "unverified", "failed", "unfinished"]
"""What is known about the effect of injecting or healing a fault:

    verified       a measurement confirmed the effect
    ineffective    a measurement showed that there was no effect
    unverified     the effect could not be measured
    failed         the attempt raised an error
    unfinished     the run ended before the attempt was complete
"""
_MISS_BY_PROOF: dict[Proof, str] = {
    "ineffective": "had no effect",
    "unverified": "may have had no effect",
    "failed": "failed",
}


@dataclass(frozen=True)
class PowerReach:
    """Whether a power loss reached the store's data, so that it would have discarded a write that was not synced."""

    outcome: Literal["reached", "untracked", "no data"]
    """For all replicas that lost power together:

        reached      the files with the store's data were tracked
        untracked    some of the data is, or may be, in a file that could not be rolled back
        no data      no file changed with the clients' writes, other than files of log messages
    """
    files: tuple[str, ...] = ()
    """The data files that were reached, or the files that could not be tracked, such as `n1/data/journal`."""


@dataclass
class RecordedInjection:
    """One injected fault and its healing. Times are nanoseconds since the start of the run, or None if the step did not
    occur.
    """

    number: int
    fault: str
    begun_at: int
    applied_at: int | None = None
    """The time at which the fault took effect."""
    healing_at: int | None = None
    """The time at which the nemesis began to heal the fault."""
    healed_at: int | None = None
    """The time at which the fault was healed, before the healing was verified."""
    targets: list[str] = field(default_factory=list)
    links: list[str] = field(default_factory=list)
    """The links that the fault changed, such as `n1->n2`."""
    roles: dict[str, str] = field(default_factory=dict)
    """The role, such as `leader`, that each target replica had when the fault was injected."""
    description: str = ""
    proof: Proof = "unfinished"
    detail: str = ""
    """A description of the fault's measured effect, or the error message if the injection failed."""
    measurements: list[dict[str, Any]] = field(default_factory=list)
    packets: dict[str, dict[str, int]] | None = None
    """The number of packets that the fault affected on each link, such as `{"n1->n2": {"lost": 38}}`. None if not counted."""
    trigger_delay_ms: float | None = None
    """An upper bound on the time from the trigger event until the fault took effect. None if the fault had no trigger."""
    lost_unsynced_data: bool = False
    """Whether the fault's evidence reports that a power failure affected data that had not been synced."""
    healing: Proof = "unfinished"
    healing_detail: str = ""
    healing_measurements: list[dict[str, Any]] = field(default_factory=list)
    completed_at: int | None = None
    """The time at which a gradual fault, such as a rolling restart, had its last effect. None for other faults."""
    has_overall_evidence: bool = False
    """Whether `proof` and `detail` describe the effect over the fault's whole duration."""
    _: KW_ONLY
    held: HeldCall | None = None
    """The call at which a replica was held, if a crash point triggered the fault."""
    power_reach: PowerReach | None = None
    """None if the fault is no power loss, or if the history does not record what the power loss reached."""
    exited: list[str] = field(default_factory=list)
    """The targets that exited because of this disk fault or damaged file, as they may. Empty in older histories."""
    recorded_files: object = field(default=None, repr=False)
    """The undecoded record of `crash_files`."""

    @cached_property
    def crash_files(self) -> CrashFiles | None:
        """The written values in the files of the killed replicas, or None if the history does not record them."""
        return read_crash_files(self.recorded_files)

    def message_logs(self, replica: str) -> set[str]:
        """Return the files of a killed replica that look like logs of messages, from which it recovers nothing."""
        surveyed = self.crash_files.by_replica.get(replica) if self.crash_files else None
        return {file.name for file in surveyed.files if file.is_log} if surveyed else set()

    def _file_rows(self, replica: str) -> list[tuple[str, dict[str, Any]]]:
        """Return the measurements of a replica, each with the name of its file."""
        return [(str(row.get("file")), row) for row in self.measurements if row.get("replica") == replica]

    def setup_files(self, replica: str) -> list[str]:
        """Return the files from before the first request in which a replica has lost bytes, except its logs of messages."""
        files = {file for file, row in self._file_rows(replica) if row.get("is_from_setup")}
        return sorted(files - self.message_logs(replica))

    def direct_files(self, replica: str) -> list[str]:
        """Return the files in which a replica has lost writes with `O_DIRECT`."""
        return [file for file, row in self._file_rows(replica) if "is_direct" in row]

    def emptied_replacements(self, replica: str) -> list[str]:
        """Return the files that had replaced another by a rename, and have lost all their unsynced data, except logs."""
        files = [file for file, row in self._file_rows(replica) if "is_replacement" in row and "left" not in row]
        return [file for file in files if file not in self.message_logs(replica)]

    def undone_entries(self, replica: str) -> dict[str, str]:
        """Return the files that lost only a change of their directory entry, with a phrase such as `delete of data/log`."""
        rows = self._file_rows(replica)
        return {file: str(row["entry"]) for file, row in rows if "entry" in row and not row.get("lost_bytes")}

    def partial_files(self, replica: str) -> dict[str, PartialFile]:
        """Return the files that a power loss left partly written, other than logs of messages."""
        return {
            file: PartialFile(row["left"], row["start"], row["end"], "is_replacement" in row)
            for file, row in self._file_rows(replica)
            if str(row.get("left")) in FILE_SYSTEMS_BY_STATE and file not in self.message_logs(replica)
            if type(row.get("start")) is type(row.get("end")) is int
        }

    @property
    def began(self) -> int:
        return self.begun_at if self.applied_at is None else self.applied_at

    @property
    def ended(self) -> int | None:
        return self.healing_at if self.healed_at is None else self.healed_at

    @property
    def healing_or_never(self) -> float:
        """`healing_at`, or infinity if the healing never began."""
        return self.healing_at or math.inf

    @property
    def ended_or_never(self) -> float:
        """`ended`, or infinity if the healing never began."""
        return self.ended or math.inf

    @property
    def title(self) -> str:
        """The name of the injection in a sentence, such as `kill #2`."""
        return f"{self.fault} #{self.number}"

    @property
    def is_power_loss(self) -> bool:
        return self.description.endswith(_POWER_FAILS)

    @property
    def is_rolling(self) -> bool:
        return self.description.endswith(_ROLLING)

    @property
    def is_plain_restart(self) -> bool:
        """Whether the fault stops its targets together with a signal, and starts them again unchanged."""
        return recorded_fault_traits(self.fault).restarts_unchanged and not self.is_rolling

    @property
    def target_state(self) -> str | None:
        """The state of the targets during the injection: `down`, `paused`, or None if they kept running."""
        is_running = any(row.get(LEFT_RUNNING) for row in self.measurements)
        return None if is_running else recorded_fault_traits(self.fault).target_state

    @property
    def acted_as(self) -> str:
        """The name of the fault whose effect this injection had. A clean stop that had to kill a replica acted as a `kill`."""
        return "kill" if any(row.get("was_killed") is True for row in self.measurements) else self.fault

    @property
    def had_effect(self) -> bool:
        """Whether an effect was measured. Unlike `proof`, this also counts an effect other than the intended one."""
        return self.proof == "verified" or self.acted_as != self.fault

    @property
    def had_no_effect(self) -> bool:
        return self.proof == "ineffective" and not self.had_effect

    @property
    def may_have_had_effect(self) -> bool:
        return self.proof != "failed" and not self.had_no_effect

    @property
    def miss(self) -> str | None:
        """How the injection missed its intended effect, such as `had no effect`. None if it is verified or unfinished."""
        miss = _MISS_BY_PROOF.get(self.proof)
        return f"ended as a {self.acted_as}" if miss and self.had_effect else miss

    @property
    def targets_with_roles(self) -> str:
        """The fault's targets with their roles, formatted as in `n1 (leader), n4`."""
        return ", ".join(f"{name} ({self.roles[name]})" if name in self.roles else name for name in self.targets)

    @property
    def packets_sentence(self) -> str:
        """A summary of the affected packets, such as `133 packets lost (n1->n2 70, n2->n1 63)`. Empty if packets were
        not counted.
        """
        if self.packets is None:
            return ""
        parts = []
        for effect in dict.fromkeys(effect for counts in self.packets.values() for effect in counts):
            links = sorted(
                ((counts[effect], link) for link, counts in self.packets.items() if effect in counts), reverse=True
            )
            names = list_first([f"{link} {count:,}" for count, link in links], _MAX_LINKS_LISTED)
            total = sum(count for count, _ in links)
            noun, verb = ("response", "lost") if effect == "responses lost" else ("packet", effect)
            parts.append(f"{counted(total, noun)} {verb} ({names})")
        return ", ".join(parts) or "it hit no packet of the system"

    @property
    def replicas(self) -> set[str]:
        """The replicas that the fault targeted, and the replicas at either end of a link that it changed."""
        ends = {end for link in self.links for end in link.split("->")}
        return {*self.targets, *ends} - {CLIENT}

    def spared(self, role: str) -> bool:
        """Return whether the fault certainly missed replicas with this role: all that it affected reported other roles."""
        roles = [self.roles.get(replica) for replica in self.replicas]
        return bool(roles) and None not in roles and role not in roles


def find_injections(history: Iterable[Event]) -> list[RecordedInjection]:
    """Return the fault injections in a history, in the order in which they began. Malformed events are skipped."""
    by_number: dict[int, RecordedInjection] = {}
    for event in non_client_events(history):
        number, time = event.get("number"), event.get("time")
        if EXITED in event:
            _add_exit(by_number.values(), str(event[EXITED]))
        if event.get("process") != NEMESIS or not isinstance(number, int) or not _is_time(time):
            continue
        injection = by_number.setdefault(number, RecordedInjection(number, str(event.get("fault", "?")), begun_at=time))
        f = event.get("f")
        is_begin = event.get("type") == "invoke"
        if f == "inject" and not is_begin:
            _complete_injection(injection, event, time)
        elif f == "heal" and is_begin:
            injection.healing_at = time
            if "evidence" in event:
                _add_overall_evidence(injection, event)
        elif f == "heal":
            injection.healing, injection.healing_detail, injection.healing_measurements = _evidence(event)
            if injection.healing != "failed":
                injection.healed_at = _applied_at(event, time)
            _add_packets(injection, event.get("packets"))
    injections = list(by_number.values())
    for injection in injections:
        if injection.proof == "unverified" and _has_own_packets(injection, injections):
            injection.proof = "verified"
    return injections


def fault_step_times(history: Iterable[Event]) -> list[int]:
    """Return the times at which a fault took effect or began to be healed, in ascending order."""
    injections = [injection for injection in find_injections(history) if injection.proof != "failed"]
    times = (time for injection in injections for time in (injection.began, injection.healing_at))
    return sorted(time for time in times if time is not None)


def _has_own_packets(injection: RecordedInjection, injections: Iterable[RecordedInjection]) -> bool:
    """Return whether the injection affected packets that no other fault can account for.

    Each fault counts all packets that were affected on its links while it was active, whichever fault affected them.
    """
    if not injection.packets:
        return False
    overlapping = [
        other
        for other in injections
        if other is not injection
        and other.begun_at < (injection.healed_at or math.inf)
        and injection.begun_at < (other.healed_at or math.inf)
    ]

    def counted_by_others(link: str, effect: str) -> float:
        sharing = (other.packets for other in overlapping if link in other.links)
        return sum(math.inf if packets is None else packets.get(link, {}).get(effect, 0) for packets in sharing)

    return any(
        count > counted_by_others(link, effect)
        for link, counts in injection.packets.items()
        for effect, count in counts.items()
    )


def _complete_injection(injection: RecordedInjection, event: Event, time: int) -> None:
    roles = event.get("roles")
    injection.targets = _names(event.get("targets"))
    injection.links = _names(event.get("links"))
    injection.roles = {name: str(role) for name, role in roles.items()} if isinstance(roles, dict) else {}
    injection.description = str(event.get("description") or "")
    injection.proof, injection.detail, injection.measurements = _evidence(event)
    delay = event.get("after_ms")
    injection.trigger_delay_ms = delay if isinstance(delay, int | float) else None
    if isinstance(held := event.get("held"), dict) and held.keys() == set(HeldCall._fields):
        injection.held = HeldCall(**held)
    injection.power_reach = _power_reach(event.get("power_reach"))
    injection.recorded_files = event.get("crash_files")
    injection.lost_unsynced_data = _UNSYNCED in injection.detail
    if injection.proof != "failed":
        injection.applied_at = _applied_at(event, time)
        injection.completed_at = completed if _is_time(completed := event.get("completed")) else None


def _add_exit(injections: Iterable[RecordedInjection], replica: str) -> None:
    """Attribute an exit to the latest fault on the replica's disk."""
    for injection in reversed(list(injections)):
        traits = recorded_fault_traits(injection.fault)
        if replica in injection.targets and (traits.intercepts_disk_calls or traits.damages_files):
            injection.exited.append(replica)
            return


def _power_reach(recorded: object) -> PowerReach | None:
    if not isinstance(recorded, dict) or recorded.get("outcome") not in ("reached", "untracked", "no data"):
        return None
    return PowerReach(recorded["outcome"], tuple(_names(recorded.get("files"))))


def describe_undoing(entry: str) -> str:
    """Return what a power loss has done to one of `RecordedInjection.undone_entries`, without the names of files."""
    return f"undone an unsynced {entry.partition(' ')[0]}"


def _names(recorded: object) -> list[str]:
    return list(map(str, recorded)) if is_array(recorded) else []


def _add_overall_evidence(injection: RecordedInjection, event: Event) -> None:
    """Add the evidence with which a healing begins. The earlier description is kept if it has a trigger's delay."""
    injection.proof, detail, rows = _evidence(event)
    trigger = "" if injection.trigger_delay_ms is None else injection.detail.removeprefix(f"{detail}; ")
    injection.detail = "; ".join(filter(None, (detail, trigger)))
    injection.measurements += rows
    injection.has_overall_evidence = True


def _add_packets(injection: RecordedInjection, packets: Any) -> None:
    """Add packet counts to a fault's evidence. A verified fault is changed to ineffective if it affected none of the
    system's packets.
    """
    if not isinstance(packets, dict):
        return
    injection.packets = {
        str(link): {str(effect): count for effect, count in counts.items() if type(count) is int}
        for link, counts in packets.items()
        if isinstance(counts, dict)
    }
    if injection.proof in ("failed", "unfinished"):
        return
    if not injection.packets and injection.proof == "verified":
        injection.proof = "ineffective"
    injection.detail = "; ".join(filter(None, (injection.packets_sentence, injection.detail)))
    for link, counts in injection.packets.items():
        injection.measurements.append(
            {"link": link, **{f"packets {effect}": count for effect, count in counts.items()}}
        )


def _is_time(value: object) -> TypeGuard[int]:
    """Return whether a value is a possible time in nanoseconds. Larger integers would overflow later calculations."""
    return isinstance(value, int) and abs(value) < 2**63


def _applied_at(event: Event, time: int) -> int:
    applied = event.get("applied")
    return applied if _is_time(applied) else time


def _evidence(event: Event) -> tuple[Proof, str, list[dict[str, Any]]]:
    if event.get("type") == "fail":
        return "failed", str(event.get("error") or ""), []
    evidence = event.get("evidence")
    fields = evidence if isinstance(evidence, dict) else {}
    measurements = fields.get("measurements")
    effective = fields.get("effective")
    rows = [row for row in measurements if isinstance(row, dict)] if isinstance(measurements, list) else []
    proof: Proof = "unverified" if effective is None else "verified" if effective else "ineffective"
    return proof, str(fields.get("detail") or ""), rows
