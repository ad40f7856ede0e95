"""The fault `corrupt`, which damages a file of a stopped replica."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace
from functools import partial
from pathlib import PurePosixPath
from typing import Any, Literal, Self

from pydantic import Field, model_validator

from rashomon.faults import timing
from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import ClusterError
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.membership import rejoin
from rashomon.faults.probing import Measurements
from rashomon.faults.processes import measure_running
from rashomon.faults.real_disks import FileDamage, RealDisks, real_disks_of, why_no_local_files
from rashomon.faults.targets import (
    TARGET_DESCRIPTION,
    ChosenTargets,
    TargetOptions,
    choose_targets,
    target_problem,
    with_roles,
)
from rashomon.faults.traits import FaultTraits

_DEFAULT_BITS = 8


class CorruptOptions(TargetOptions):
    target: str = Field(default="minority", description=TARGET_DESCRIPTION)
    file: str = Field(
        default="*",
        description="the end of a path in the replica's directory, such as `journal` or `wal/*.wal`; if several files "
        "match, one is chosen at random",
    )
    damage: Literal["flip", "truncate"] = Field(
        default="flip", description="whether to flip bits in the file, or to cut off its end"
    )
    bits: int = Field(
        default=_DEFAULT_BITS, ge=1, le=1000, description="the number of bits to flip, each in another byte"
    )
    bytes: int | None = Field(
        default=None, ge=1, le=10**9, description="the number of bytes of data to cut off; by default a random number"
    )
    on_exit: Literal["leave-out", "wipe"] = Field(
        default="leave-out",
        description="what happens to a damaged replica that exits: it stays down, or it is erased and restarted",
    )

    @model_validator(mode="after")
    def _file_stays_inside(self) -> Self:
        path = PurePosixPath(self.file)
        if path.is_absolute() or not path.parts or ".." in path.parts or path.parts[0] == "~":
            raise ValueError(f"`file` must be inside the replica's directory, as in `data/*.log`, not {self.file!r}")
        return self

    @model_validator(mode="after")
    def _amount_suits_damage(self) -> Self:
        if self.damage == "flip" and self.bytes is not None:
            raise ValueError("`bytes` needs `damage: truncate`; to flip bits, use `bits`")
        if self.damage == "truncate" and self.bits != _DEFAULT_BITS:
            raise ValueError("`bits` needs `damage: flip`; to truncate, use `bytes`")
        return self


class Corrupt(Fault):
    """Kills a replica, and flips bits in one of its files or truncates the file. The replica restarts with the damaged
    file when the fault is healed.

    A replica that detects the damage and exits is correct, and is left out or wiped. Serving wrong data is a violation.
    Lost writes, stalls and crashes of other replicas are treated as after `wipe`.

    Damage is permanent, so the targets `minority` and `one` choose replicas that are already damaged, if there are any.
    The fault is verified by reading the file again.
    """

    name = "corrupt"
    summary = "kills a replica, and flips bits in one of its files or truncates the file"
    Options = CorruptOptions
    options: CorruptOptions
    traits = FaultTraits(category="crash", target_state="down", loses_data=True, damages_files=True)

    def unsupported_reason(self, run: RunContext) -> str | None:
        if problem := why_no_local_files(run, "`wipe`"):
            return f"{self.name}: {problem}"
        if run.has_containers and (problem := run.why_no_disk_errors()):
            return f"{self.name}: the files of containers can't be damaged, because {problem}, or use the fault `wipe`"
        if self.options.on_exit == "wipe" and run.erases_own_data:
            return (
                f"{self.name}: a replica of {run.system} can be wiped only while it is able to start: "
                "use `on_exit: leave-out`"
            )
        return target_problem(self.options.target, run)

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        return {"bits": "with `damage: truncate`: use `bytes`"} if self.options.damage == "truncate" else {}

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        options = self.options
        disks = _disks(context)
        chosen = self._choose(context, random)
        context.replicas.claim(number, dict.fromkeys(chosen.replicas, ReplicaClaim.DOWN))
        if options.on_exit == "wipe":
            context.last_steps.append(partial(_wipe_after_late_exit, context, number, chosen.replicas))
        amount = options.bits if options.damage == "flip" else options.bytes
        damaged = {}
        for replica in chosen.replicas:
            damage = FileDamage(options.file, options.damage, amount, random.getrandbits(64))
            try:
                damaged[replica] = asdict(disks.damage(replica, damage))
            except ClusterError as error:
                killed = f"{', '.join(chosen.replicas)} {'was' if len(chosen.replicas) == 1 else 'were'} killed"
                raise ClusterError(
                    f"{killed}, but no file of {replica} was damaged: {error}", replica=replica
                ) from error
        return Injection(
            self.name, number, chosen.replicas, chosen.description, roles=chosen.roles, details={"damaged": damaged}
        )

    def _choose(self, context: FaultContext, rng: random.Random) -> ChosenTargets:
        """Choose the targets. Random targets are exchanged for damaged replicas, or repeated injections would soon
        have damaged a majority.
        """
        cluster = context.cluster
        disks = _disks(context)
        chosen = choose_targets(self.options.target, cluster, rng)
        if self.options.target.partition(" of ")[0] not in ("minority", "one"):
            return chosen
        targets = set(chosen.replicas)
        for damaged in filter(disks.is_damaged, cluster.replicas):
            peers = [name for name in sorted(targets) if cluster.part(name) == cluster.part(damaged)]
            if damaged not in targets and (intact := [name for name in peers if not disks.is_damaged(name)]):
                targets ^= {damaged, intact[0]}
        return chosen if targets == set(chosen.replicas) else with_roles(cluster, list(targets))

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        measurements = Measurements()
        damaged = injection.details["damaged"]
        for replica, file in damaged.items():
            has_changed = bool(file["flipped_offsets"]) or file["bytes_after"] < file["bytes_before"]
            measurements.add({"replica": replica, **file}, has_changed)
        detail = "; ".join(_describe(replica, file) for replica, file in damaged.items())
        return Evidence(measurements.effective, detail, measurements.measured) if damaged else measurements.evidence("")

    def verify_overall(self, context: FaultContext, injection: Injection) -> Evidence:
        return replace(self.verify(context, injection), measurements=[])

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.replicas.release(injection.number)

    def finish_healing(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        exited = injection.details["exited"] = list(filter(_disks(context).is_left_out, injection.targets))
        for replica in exited if self.options.on_exit == "wipe" else ():
            try:
                context.replicas.claim(injection.number, {replica: ReplicaClaim.DOWN})
                yield from _wipe(context, injection.number, replica)
            finally:
                context.replicas.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        left_out = list(filter(_disks(context).is_left_out, injection.targets))
        sentences = [f"{replica} exited and is left out" for replica in left_out]
        sentences += [f"{name} exited and was wiped" for name in injection.details["exited"] if name not in left_out]
        rows = [{"replica": replica, "state": context.cluster.state(replica)} for replica in left_out]
        others = replace(injection, targets=tuple(name for name in injection.targets if name not in left_out))
        if left_out and not others.targets:
            return Evidence(True, "; ".join(sentences), rows)
        running = measure_running(context, others)
        return Evidence(running.effective, "; ".join([*sentences, running.detail]), rows + running.measurements)


def _disks(context: FaultContext) -> RealDisks:
    if (disks := real_disks_of(context.cluster)) is None:
        raise ClusterError("this cluster cannot change the files of its replicas: use `cluster: local`")
    return disks


def _describe(replica: str, file: dict[str, Any]) -> str:
    name, before, after = f"{replica}/{file['file']}", file["bytes_before"], file["bytes_after"]
    if after != before:
        return f"{name} was truncated from {before:,} to {after:,} bytes"
    bits = len(file["flipped_offsets"])
    return f"{name} has {bits:,} flipped bit{'' if bits == 1 else 's'} in {before:,} bytes"


def _wipe(context: FaultContext, number: int, replica: str) -> Iterator[float]:
    """Erase a replica without starting it. If the system can change its members, the replica joins as a new member."""
    context.cluster.wipe(replica)
    if context.cluster.changes_members:
        yield from rejoin(context, number, [replica])


def _wipe_after_late_exit(context: FaultContext, number: int, replicas: Sequence[str]) -> None:
    """Wipe and restart the replicas that detected the damage only after the fault was healed."""
    for replica in filter(_disks(context).is_left_out, replicas):
        for seconds in _wipe(context, number, replica):
            timing.sleep(seconds)
        context.cluster.restart(replica)
