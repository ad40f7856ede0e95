"""Faults that stop a replica's process: `kill`, `pause`, and `wipe`, which also erases the replica's data."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import asdict, replace
from functools import partial
from typing import Any, ClassVar

from pydantic import Field, SerializerFunctionWrapHandler, model_serializer

from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.membership import rejoin
from rashomon.faults.parallel import in_parallel, results_by_item
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialFile, PartialWrites, StateChoice
from rashomon.faults.probing import Measurements, ReplicaMeasurement, measure_replicas, other_fault
from rashomon.faults.real_disks import EVENT_FIELDS, real_disks_of
from rashomon.faults.targets import TargetOptions, choose_targets, target_problem
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

STILL_STARTING = "the targets are up, and the next crash point was reached before they responded"
"""The evidence of a healing that has not waited for the start. Stored histories depend on its wording."""

_MAX_FILES_LISTED = 5


class ProcessFault(Fault):
    """The base class of faults that keep replicas down or paused until the fault is healed."""

    Options = TargetOptions
    options: TargetOptions
    claim: ClassVar[ReplicaClaim]

    def unsupported_reason(self, run: RunContext) -> str | None:
        if run.is_attached:
            return (
                f"{self.name}: the replicas of {run.system} were not started by Rashomon, so it will not stop them: "
                "use a fault on the clients' links, or a system description with `run`"
            )
        return target_problem(self.options.target, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        kills = self.claim == ReplicaClaim.DOWN  # a paused replica can still be killed
        avoided = [state for state in context.avoided_states if state == "down" or not kills]
        chosen = choose_targets(self.options.target, context.cluster, random, avoided)
        states = results_by_item(context.cluster.state, chosen.replicas)
        context.replicas.claim(number, dict.fromkeys(chosen.replicas, self.claim))
        return Injection(
            self.name,
            number,
            chosen.replicas,
            chosen.description,
            roles=chosen.roles,
            details={"states_before": states},
        )

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.replicas.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        evidence = measure_running(context, injection)
        if not evidence.effective and _is_at_crash_point(context) and _are_up(context, injection):
            return Evidence(True, STILL_STARTING)
        return evidence

    def _measure(self, context: FaultContext, injection: Injection, state: str, silent: bool) -> Measurements:
        """Check that this injection put the targets into `state`. If `silent` is true, also check that they do not
        respond.
        """
        stopping = self.claim | ReplicaClaim.DOWN | ReplicaClaim.MAY_CRASH

        def obstacle(replica: str) -> str | None:
            before = injection.details["states_before"][replica]
            if before in ("down", state):
                return f"{replica} was already {before}"
            claims = context.replicas.claims_on(replica)
            others = any(claim & stopping for number, claim in claims.items() if number != injection.number)
            changing = context.replicas.activity(replica).changing
            return f"another fault affects {replica}" if others or changing else None

        def measure(replica: str) -> ReplicaMeasurement:
            measured = context.cluster.state(replica)
            if not silent:
                return {"state": measured}, measured == state
            responds = context.cluster.status(replica) is not None
            return {"state": measured, "answers": responds}, measured == state and not responds

        return measure_replicas(context, injection.targets, obstacle, measure)


class KillOptions(TargetOptions):
    power: bool = Field(
        default=False,
        description="whether to emulate a power loss, so that the replica also loses file writes that it has not synced "
        "(fsync)",
    )
    partial_writes: StateChoice = Field(
        default="none",
        description="what a power loss leaves of an unsynced append: a tail of `zeros`, a `torn` append, or a `hole`; "
        "`any` chooses for each file; needs a system description",
    )

    @model_serializer(mode="wrap")
    def _leave_out_unused(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Keep the options of stored runs as they are."""
        options: dict[str, Any] = serialize(self)
        if "partial_writes" not in self.model_fields_set:
            options.pop("partial_writes", None)
        return options


class Kill(ProcessFault):
    """Crashes a replica with SIGKILL, and restarts it when the fault is healed.

    The operating system keeps the data that a killed process has written to files, even if the data was not synced. To
    find a missing `fsync`, set `power: true`, which emulates a power loss by discarding unsynced writes.

    The fault is verified by checking that the process is down.
    """

    name = "kill"
    summary = (
        "kills a replica (SIGKILL), and restarts it when the fault is healed; `power` also discards unsynced writes"
    )
    claim = ReplicaClaim.DOWN
    Options = KillOptions
    options: KillOptions
    traits = FaultTraits(
        category="crash",
        target_state="down",
        outage_phrase="was killed",
        option_values={"target": EXPLORED_TARGETS},
        trigger_seconds=(0.001, 0.5),
        shrink_rank=1,
    )

    def unsupported_reason(self, run: RunContext) -> str | None:
        options = self.options
        if options.partial_writes != "none" and not run.can_trace_writes:
            return f"{self.name}: `partial_writes` needs a system description, which {run.system} lacks: leave it out"
        if options.partial_writes != "none" and not options.power:
            return f"{self.name}: `partial_writes` needs a power loss: add `power: true`, or leave it out"
        if options.power and not (run.cluster_kind.can_lose_unsynced_writes and run.records_syncs):
            return (
                f"{self.name}: the syncs of {run.system} can't be recorded in a {run.cluster} cluster: leave out `power`, "
                "or use `cluster: local` with a built-in protocol or a system description that has `run` or `compose`"
            )
        is_intercepted = run.can_trace_writes and not run.cluster_kind.is_simulated
        if options.power and is_intercepted and (problem := run.why_no_disk_errors()):
            return f"{self.name}: the replicas can't lose power, because {problem}, or leave out `power`"
        if options.power and run.lacks_sync_tracing:
            return (
                f"{self.name}: the replicas of {run.system} were started without tracing their syncs: leave out `power`, "
                "or use a campaign"
            )
        return super().unsupported_reason(run)

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        if not self.options.power and run.cluster_kind.simulates_protocol:
            return {"power": "on a simulated protocol, where every kill loses the unsynced writes: remove it"}
        return {}

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        injection = super().inject(context, number, random)
        if not self.options.power:
            return injection
        if self.options.partial_writes != "none":
            injection.details["partial_writes"] = PartialWrites(
                self.options.partial_writes, str(random.getrandbits(64))
            )
        return replace(injection, description=f"{injection.description}, power fails")

    def finish_injecting(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        disks = real_disks_of(context.cluster)
        written = context.written_values() if disks else {}
        if disks:
            partial_writes = injection.details.get("partial_writes", NO_PARTIAL_WRITES)
            disks.begin_crash(injection.targets, written, injection.number, partial_writes)
        if self.options.power:
            injection.details["lost_bytes"] = results_by_item(context.cluster.lose_unsynced, injection.targets)
            if disks:
                injection.details["lost_files"] = [row for name in injection.targets for row in disks.lost_files(name)]
        if disks:
            injection.details[EVENT_FIELDS] = disks.describe_crash(injection.targets, written, self.options.power)
        yield from ()

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        evidence = self._measure(context, injection, "down", silent=False).evidence("{} replicas are down")
        rows = injection.details.get("lost_files", [])
        lost = [
            f"; {replica} lost {count} bytes that were not synced{_list_files(rows, replica)}"
            for replica, count in injection.details.get("lost_bytes", {}).items()
            if count is not None
        ]
        left = [
            f"; {row['replica']} has {PartialFile(row['left'], row['start'], row['end']).describe(row['file'])}"
            for row in rows
            if "left" in row
        ]
        left += [f"; {row['replica']} lost the {row['entry']}" for row in rows if "entry" in row]
        lost += left[:_MAX_FILES_LISTED]
        return replace(evidence, detail=evidence.detail + "".join(lost), measurements=[*evidence.measurements, *rows])


def _list_files(rows: list[dict[str, Any]], replica: str) -> str:
    """List the files that lost the most bytes, as in ` (36 in node-id, 24 in journal)`. Empty if there are none."""
    changed = (row for row in rows if row["replica"] == replica and (row["lost_bytes"] or "entry" not in row))
    bytes_by_file = {row["file"]: row["lost_bytes"] for row in changed}
    names = sorted(bytes_by_file, key=lambda name: (-bytes_by_file[name], name))
    listed = ", ".join(f"{bytes_by_file[name]} in {name}" for name in names[:_MAX_FILES_LISTED])
    more = f", and {len(names) - _MAX_FILES_LISTED} more in the report" if len(names) > _MAX_FILES_LISTED else ""
    return f" ({listed}{more})" if names else ""


class Pause(ProcessFault):
    """Suspends a replica's process (SIGSTOP), and resumes it when the fault is healed, like a long garbage collection
    pause.

    The replica's connections stay open, and its clock keeps running. It resumes exactly where it stopped, so it may
    still believe that it is the leader. The fault is verified by checking that the process is paused and does not
    respond.
    """

    name = "pause"
    summary = "suspends a replica with its connections open, and resumes it when the fault is healed"
    claim = ReplicaClaim.PAUSED
    traits = FaultTraits(
        category="pause",
        target_state="paused",
        outage_phrase="was paused",
        option_values={"target": EXPLORED_TARGETS},
        trigger_seconds=(0.05, 3.0),
        shrink_rank=2,
    )

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, "paused", silent=True).evidence(
            "{} replicas are paused and not responding"
        )

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        """A replica may restart its server when it resumes, as a deposed primary does. The final reads wait for that."""
        evidence = super().verify_healed(context, injection)
        if evidence.effective is False and _are_up(context, injection):
            return Evidence(True, "the targets have resumed, but do not respond yet", evidence.measurements)
        return evidence


class WipeOptions(TargetOptions):
    unnoticed: bool = Field(
        default=False,
        description="in a system with membership changes, whether the replica returns as the same member instead "
        "of leaving and joining as a new member (simulated clusters only)",
    )


class Wipe(ProcessFault):
    """Kills a replica and erases all its data, as after a disk loss. The replica restarts empty when the fault is
    healed.

    Most protocols cannot survive this fault, because the replica forgets its promises and acknowledged writes. If a
    majority forgets a decision, it may decide again differently. The fault shows why a protocol needs stable storage,
    and whether it recognizes a replica that has lost its data.

    If the system supports membership changes, the restarted replica leaves the cluster and joins as a new member.
    """

    name = "wipe"
    summary = "kills a replica and erases all its data; few protocols promise to survive this fault"
    claim = ReplicaClaim.DOWN
    Options = WipeOptions
    options: WipeOptions
    traits = FaultTraits(
        category="crash",
        target_state="down",
        loses_data=True,
        option_values={"target": ("one", "one", "leader", "primary", "follower", "minority")},
    )

    def unsupported_reason(self, run: RunContext) -> str | None:
        if self.options.unnoticed and not run.cluster_kind.controls_disks:
            other = ", or use `cluster: simulated`" if run.can_be_simulated else ""
            return f"{self.name}: only a simulated cluster supports `unnoticed`: leave out `unnoticed`{other}"
        return super().unsupported_reason(run)

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        if not run.changes_members:
            return {"unnoticed": f"on {run.system}, whose replicas always return as the same member: remove it"}
        return {}

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random)
        # Claim the replicas first, so that healing another fault does not restart them during the wipe.
        context.replicas.claim(number, dict.fromkeys(chosen.replicas, ReplicaClaim.MAY_CRASH))
        wiped = results_by_item(
            lambda replica: asdict(context.cluster.wipe(replica, unnoticed=self.options.unnoticed)), chosen.replicas
        )
        context.replicas.claim(number, dict.fromkeys(chosen.replicas, self.claim))
        return Injection(
            self.name, number, chosen.replicas, chosen.description, roles=chosen.roles, details={"wiped": wiped}
        )

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        wiped = injection.details["wiped"]

        def obstacle(replica: str) -> str | None:
            if not wiped[replica]["bytes_before"]:
                return f"it is not known whether {replica} had stored anything"
            return f"another fault affects {replica}" if context.replicas.activity(replica).changing else None

        def measure(replica: str) -> ReplicaMeasurement:
            state = context.cluster.state(replica)
            smaller: bool = wiped[replica]["bytes_after"] < wiped[replica]["bytes_before"]
            return {"state": state, **wiped[replica]}, state == "down" and smaller

        measurements = measure_replicas(context, injection.targets, obstacle, measure)
        return measurements.evidence("{} replicas are down and have lost their data")

    def finish_healing(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        if context.cluster.changes_members and not self.options.unnoticed:
            yield from rejoin(context, injection.number, injection.targets)


def _are_up(context: FaultContext, injection: Injection) -> bool:
    return all(state == "up" for state in in_parallel(context.cluster.state, injection.targets))


def _is_at_crash_point(context: FaultContext) -> bool:
    is_holding = getattr(real_disks_of(context.cluster), "is_holding", None)  # virtual time has no crash points
    return is_holding is not None and is_holding()


def measure_running(context: FaultContext, injection: Injection) -> Evidence:
    """Check that the targets are up and respond. Each gets three attempts, because it may have just started."""

    def measure(replica: str) -> ReplicaMeasurement:
        state = context.cluster.state(replica)
        responds = any(context.cluster.status(replica) is not None for _ in range(3) if not _is_at_crash_point(context))
        return {"state": state, "answers": responds}, state == "up" and responds

    measurements = measure_replicas(context, injection.targets, partial(other_fault, context), measure)
    return measurements.evidence("{} replicas are up and responding")
