"""Log shipping: the primary streams its log to the backups, which write it to disk and execute it later, or never.

## The idea

Many databases and file systems replicate this way. A backup does not have to execute an update before acknowledging it.
Having the log on disk is enough, because the state can be computed from the log. Clients therefore wait only for disk
writes, and a backup that executes slowly does not delay them. The cost comes at failover: before the new primary serves
any client, it must replay the part of its log that it has not executed yet.

Views, epochs, heartbeats, failover, rejoining and retried requests work as in `rashomon.node.protocols.primary_backup`.
The messages are also the same:

| message | fields | meaning |
|---|---|---|
| `update` | first, entries | append these updates to the log, starting at number `first` |
| `ok` | applied | the sender has the log on disk up to this number |
| `state` | applied, machine, clients | a checkpoint: the whole state up to this number |

## Active and passive backups

An active backup (a hot standby, the default) executes its log in the background every `apply_seconds`, so little is
left to replay when it becomes the primary. It periodically replaces its own log with a checkpoint.

With `passive: true`, a backup (a cold standby) only stores the log and executes nothing. When it becomes the primary,
it does what the old primary would do after a crash: it loads the last checkpoint and replays the log from there. To
keep the log short, the primary sends a checkpoint every `compact_every` updates, and the backup discards the log before
it.

## Guarantees and limits

The guarantees are those of primary-backup. While the failure detector is correct, the protocol is linearizable and
survives the crash of all replicas but one. A partition or a long pause leads to two primaries (split brain). With
`replication: async`, updates that the primary had not yet sent are lost when it crashes. With `reads: any`, active
backups also serve reads, from a state that is up to `apply_seconds` old.

An implementation of log shipping can have one bug that primary-backup cannot: a new primary that serves clients before
it has replayed its log. The acknowledged writes are then on its disk but not in its state, and it sends that incomplete
state to the other replicas.

Source: Gray and Reuter, "Transaction processing", 1993, on hot and cold standby. The course covers this topic in
docs/course/log-shipping.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Self

from pydantic import Field, model_validator

from rashomon.node.machine import Machine
from rashomon.node.option_types import Seconds
from rashomon.node.protocol import Io, Message, Record, Status
from rashomon.node.protocols.primary_backup import PrimaryBackup, PrimaryBackupOptions, View
from rashomon.node.traits import ProtocolTraits, ProtocolVariant

_CHECKPOINT_EVERY = 30  # writes, for the cold standby in `rashomon availability`


class LogShippingOptions(PrimaryBackupOptions):
    promise_depends_on = frozenset({"replication", "reads"})

    passive: bool = Field(
        default=False,
        description="Whether backups are cold standbys, which only store the log and replay it at failover. If false, they "
        "are hot standbys, which execute the log in the background.",
    )
    apply_seconds: Seconds = Field(
        default=0.1, description="The interval at which a hot standby executes the new updates in its log, in seconds."
    )

    @model_validator(mode="after")
    def _check_reads(self) -> Self:
        if self.passive and self.reads == "any":
            raise ValueError("passive backups cannot serve reads: set `reads: primary`, or `passive: false`")
        return self


class LogShipping(PrimaryBackup):
    """Primary-backup in which backups only append updates to a log, and replay the log before they take over.

    Backups can be hot standbys, which execute the log in the background, or cold standbys (`passive: true`).
    """

    name = "log-shipping"
    promises = (
        "Linearizable under crashes with replication: sync, as long as the failure detector is correct, like "
        "primary-backup. Every acknowledged write is in the log on every backup's disk, and a backup replays its log "
        "before it takes over."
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
            "A hot standby is down for {0} s a year, and a cold standby for {1} s. "
            f"A cold standby first replays up to {_CHECKPOINT_EVERY} writes, which take {{replay_seconds:g}} s each (--replay)."
        ),
    )

    options: LogShippingOptions

    def __init__(self, io: Io, machine: Machine, options: LogShippingOptions) -> None:
        super().__init__(io, machine, options)
        self.unapplied: deque[list[Any]] = deque()
        """The updates at the end of the log that are not executed yet. Despite its name, the counter `applied` includes
        these updates.
        """
        self.checkpoint_at = 0
        """On the primary: the last update covered by the latest checkpoint that it sent to passive backups."""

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
        """Install an update. The primary executes it immediately, and any other replica only appends it to its log."""
        if self.role == "primary":
            return super()._install(update)
        self._add_update(update)
        self.unapplied.append(update)
        return None

    def _has_executed_all(self) -> bool:
        return not self.unapplied

    def _replay(self) -> None:
        """Execute all updates in the log that have not been executed yet."""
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

    def _state(self) -> Record:
        """Return a checkpoint of the state after the last executed update. It does not include the updates in `unapplied`."""
        return {**super()._state(), "applied": self.applied - len(self.unapplied)}

    def _restore(self, state: Record) -> None:
        super()._restore(state)
        self.unapplied.clear()

    def _compact(self) -> None:
        rest = [{"type": "entry", "entry": update} for update in self.unapplied]
        self.io.compact([self._state(), *rest])
        self.record_count = 1  # unexecuted updates are not counted, since another compaction would not remove them

    def _send_checkpoints_if_due(self) -> None:
        if self.options.passive and self.applied - self.checkpoint_at >= self.options.compact_every:
            self.checkpoint_at = self.applied
            for peer in self.progress:
                self._send(peer, self._state_for(peer))

    def _on_state(self, sender: str, view: View, message: Message) -> None:
        executed = self.applied - len(self.unapplied)
        if self.role == "backup" and view.same_epoch(self.view) and executed < message["applied"] <= self.applied:
            self._take_checkpoint(message)
        super()._on_state(sender, view, message)

    def _take_checkpoint(self, message: Message) -> None:
        """Replace the beginning of the log by a checkpoint."""
        for _ in range(message["applied"] - self.applied + len(self.unapplied)):
            self.unapplied.popleft()
        self._restore_machine_and_clients(message)
        self._compact()
