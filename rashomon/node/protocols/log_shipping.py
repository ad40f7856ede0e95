"""Log shipping: the primary streams its log to the backups, which write it to disk and execute it later, or never.

The idea
    Databases and file systems work this way. A backup doesn't have to execute an update before it says OK: the log on its
    disk is enough, since the state can be computed from the log. So clients wait for disks only, and a slow backup slows
    nobody down. The price is paid when the primary dies: before the next primary answers anybody, it must replay the part
    of its log that it has not executed yet. That is cheap if the part is short.

    Everything else is primary-backup: views, epochs, heartbeats, who takes over, how a replica returns, and what happens
    to a request that is sent again. See `rashomon.node.protocols.primary_backup`, which has the same messages:

    update     first, entries              add these to your log, the first of which has this number
    ok         applied                     everything up to this number is in the log on my disk
    state      applied, machine, clients   a checkpoint: the whole state up to this number

Two kinds of backup
    An active backup (the default) executes its log in the background, every `apply_seconds`, so that little is left to
    replay when it becomes primary. It replaces its own log by a checkpoint now and then.

    With `passive: true` a backup is only a disk, and executes nothing. When it becomes primary, it does what the old primary
    itself would do after a crash: load the last checkpoint, and replay the log from there. To keep the log short, the
    primary sends a checkpoint every `compact_every` updates, and the backup drops the log before it.

Where it fails
    As primary-backup: if the failure detector is right, it is linearizable and survives the crash of all replicas but one;
    a partition or a long pause makes two primaries. With `replication: async`, updates that were not sent are lost. With
    `reads: any` active backups answer reads as well, from a state that is up to `apply_seconds` old.

    One more mistake is possible here: a backup that becomes primary and answers before it has replayed its log. Its disk has
    the acknowledged writes, but its state does not; and this state is what it sends to the others from then on.

Sources: the lectures on primary-backup ("stream the log to the backup: they don't have to actually apply the changes
before replying, just make the log durable"); Gray and Reuter, "Transaction processing", 1993, on hot and cold standby.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Message, Record, Status
from rashomon.node.protocols.client_table import ClientTable
from rashomon.node.protocols.primary_backup import PrimaryBackup, PrimaryBackupOptions, View
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

_CHECKPOINT_EVERY = 30  # writes, for the cold standby in `rashomon availability`


class LogShippingOptions(PrimaryBackupOptions):
    promise_depends_on = frozenset({"replication", "reads"})

    passive: bool = Field(
        default=False, description="a backup only keeps the log, and executes nothing before it becomes primary"
    )
    apply_seconds: float = Field(
        default=0.1, gt=0, le=86_400, description="how often an active backup executes its log"
    )

    @model_validator(mode="after")
    def _reads_where_there_is_something(self) -> Self:
        if self.passive and self.reads == "any":
            raise ValueError("passive backups execute nothing, so they can't answer reads: reads has to be primary")
        return self


class LogShipping(PrimaryBackup):
    name = "log-shipping"
    promises = (
        "linearizable under crashes (replication: sync) while its failure detector is right, as primary-backup: what is "
        "acknowledged is in the log on every backup's disk, and is replayed before a backup becomes primary"
    )
    Options = LogShippingOptions
    traits = ProtocolTraits(
        trigger_messages=("update", "ok", "state", "heartbeat"),
        trigger_records=("view", "entry"),
        cost_rank=20,
        availability_variants=(
            ProtocolVariant(label="hot"),
            ProtocolVariant(
                {"passive": True, "compact_every": _CHECKPOINT_EVERY}, label="cold", cycle_seconds=_CHECKPOINT_EVERY
            ),
        ),
        availability_note=(
            "A hot standby loses {0} s a year, a cold one {1} s: "
            f"it first replays up to {_CHECKPOINT_EVERY} writes, each in {{replay_seconds:g}} s (--replay)."
        ),
    )

    options: LogShippingOptions

    def __init__(self, io: Io, machine: Machine, options: LogShippingOptions) -> None:
        super().__init__(io, machine, options)
        self.unapplied: deque[list[Any]] = deque()
        """The end of the log that isn't executed yet. Here `applied` is the number of the last update in the log."""
        self.checkpoint_at = 0
        """Of the primary: the last update in the last checkpoint that it sent to passive backups."""

    # ---- start, timers and status

    def recover(self, records: Sequence[Record]) -> None:
        super().recover(records)
        self.io.set_timer("apply", self.options.apply_seconds)

    def on_timer(self, name: str) -> None:
        if name != "apply":
            super().on_timer(name)
            return
        self.io.set_timer("apply", self.options.apply_seconds)
        if self.role == "primary":
            self._send_checkpoints_if_due()
        elif self.role == "backup" and not self.options.passive:
            self._replay()

    def status(self) -> Status:
        status = super().status()
        if self.unapplied:
            status["commit_index"] = self.applied - len(self.unapplied)
        status["details"]["to_replay"] = len(self.unapplied)
        return status

    # ---- the log

    def _install(self, update: list[Any]) -> Any:
        """The primary executes an update at once. All others only add it to their log."""
        if self.role == "primary":
            return super()._install(update)
        self._add_update(update)
        self.unapplied.append(update)
        return None

    def _has_executed_all(self) -> bool:
        return not self.unapplied

    def _replay(self) -> None:
        """Execute the rest of the log."""
        for update in self.unapplied:
            self._apply_update(update)
        self.unapplied.clear()

    def _become_primary(self, reason: str) -> None:
        self._prepare_to_lead()
        super()._become_primary(reason)
        self.checkpoint_at = self.applied

    def _prepare_to_lead(self) -> None:
        self.io.log(f"replays {len(self.unapplied)} updates before it becomes primary")
        self._replay()

    # ---- checkpoints

    def _state(self) -> dict[str, Any]:
        """The state after the last executed update; the rest of the log follows it."""
        return {**super()._state(), "applied": self.applied - len(self.unapplied)}

    def _restore(self, state: dict[str, Any]) -> None:
        super()._restore(state)
        self.unapplied.clear()

    def _compact(self) -> None:
        rest = [{"type": "entry", "entry": update} for update in self.unapplied]
        self.io.compact([self._state(), *rest])
        self.record_count = 1  # the rest is not counted: compacting again would not make it shorter

    def _send_checkpoints_if_due(self) -> None:
        if self.options.passive and self.applied - self.checkpoint_at >= self.options.compact_every:
            self.checkpoint_at = self.applied
            for peer in self.progress:
                self._send(peer, self._state_for(peer))

    def _on_state(self, sender: str, view: View, message: Message) -> None:
        carried_out = self.applied - len(self.unapplied)
        if self.role == "backup" and view.same_epoch(self.view) and carried_out < message["applied"] <= self.applied:
            self._take_checkpoint(message)
        super()._on_state(sender, view, message)

    def _take_checkpoint(self, message: Message) -> None:
        """Replace the beginning of the log by a checkpoint."""
        for _ in range(message["applied"] - self.applied + len(self.unapplied)):
            self.unapplied.popleft()
        self.machine.restore(message["machine"])
        self.clients = ClientTable(message["clients"])
        self._compact()
