"""The work of the primary during one view: ordering commands, replicating them, and confirming reads."""

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from . import outcome
from .config import CALL_SECONDS, HEARTBEAT_SECONDS, STEP_DOWN_SECONDS, Bug, Config, Message
from .log import Log
from .machine import QUERIES
from .network import NoReplyError, NotSentError, Pool
from .process import spawn

_BATCH_ENTRIES = 128


@dataclass
class Backup:
    """What the primary knows about a backup."""

    name: str
    applied: int | None = None  # set while the backup waits for this view's log
    stored: int | None = None  # set once the backup has this view's log
    confirmed_reads: int = 0
    heard_at: float = field(default_factory=time.monotonic)
    has_work: asyncio.Event = field(default_factory=asyncio.Event)


@dataclass
class WaitingRead:
    number: int
    command: Message
    reply: asyncio.Future[Message]


class Primary:
    """Leads the view of `log`. It calls `on_newer_view` if a backup has joined a later view."""

    def __init__(self, config: Config, log: Log, pool: Pool, on_newer_view: Callable[[int], None]) -> None:
        self.config = config
        self.log = log
        self.view = log.view
        self._pool = pool
        self._on_newer_view = on_newer_view
        self._synced = log.last
        self._read_count = 0
        self._reads: deque[WaitingRead] = deque()
        self._writes: dict[int, asyncio.Future[Message]] = {}
        self._has_work = asyncio.Event()
        self._is_established = False
        self._backups = [Backup(name) for name in config.peers]
        self._tasks = [spawn(self._replicate(backup)) for backup in self._backups]
        self._tasks.append(spawn(self._sync_in_batches()))

    def has_quorum(self) -> bool:
        return 1 + self._count_heard_within(STEP_DOWN_SECONDS) >= self._quorum()

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        for read in self._reads:
            read.reply.set_result(outcome.not_done("no longer the primary"))
        for reply in self._writes.values():
            if Bug.STEP_DOWN_IS_FAILURE in self.config.bugs:
                reply.set_result(outcome.not_done("no longer the primary"))
            else:
                reply.set_result(outcome.unknown("the primary stepped down before the commit"))

    async def execute(self, command: Message) -> Message:
        reply: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        if command["f"] not in QUERIES:
            self.log.append(self._entry_for(command))
            self._writes[self.log.last] = reply
        elif Bug.UNCONFIRMED_READS in self.config.bugs and self._is_established:
            return outcome.done(self.log.machine.query(command))
        else:
            self._read_count += 1
            self._reads.append(WaitingRead(self._read_count, command, reply))
        self._has_work.set()
        for backup in self._backups:
            backup.has_work.set()
        return await reply

    def _entry_for(self, command: Message) -> Message:
        if Bug.SET_READ_MODIFY_WRITE in self.config.bugs and command["f"] in ("add", "remove"):
            return self.log.machine.as_replacement(command)
        return {**command, "time": time.time()}

    def _count_heard_within(self, seconds: float) -> int:
        since = time.monotonic() - seconds
        return sum(backup.heard_at > since for backup in self._backups)

    def _quorum(self) -> int:
        if Bug.SHRINKING_QUORUM in self.config.bugs:
            in_sync = 1 + self._count_heard_within(CALL_SECONDS)
            return min(in_sync, self.config.majority)
        return self.config.majority

    def _reached_by_quorum(self, positions: list[int]) -> int:
        return sorted(positions, reverse=True)[self._quorum() - 1]

    def _advance(self) -> None:
        """Commit what a quorum has stored, and answer the reads that a quorum has confirmed since they arrived."""
        members = [backup for backup in self._backups if backup.stored is not None]
        if 1 + len(members) < self._quorum():
            return
        self._is_established = True
        stored = [backup.stored or 0 for backup in members]
        committed = self._reached_by_quorum([self._synced, *stored])
        for index, result in self.log.commit(committed):
            reply = self._writes.pop(index, None)
            if reply is not None:
                reply.set_result(outcome.done(result))
        confirmations = [backup.confirmed_reads for backup in members]
        confirmed = self._reached_by_quorum([self._read_count, *confirmations])
        while self._reads and self._reads[0].number <= confirmed:
            read = self._reads.popleft()
            value = self.log.machine.query(read.command)
            read.reply.set_result(outcome.done(value))
        self.log.compact_if_due()

    async def _sync_in_batches(self) -> None:
        while True:
            self._has_work.clear()
            self.log.sync()
            self._synced = self.log.last
            self._advance()
            await self._has_work.wait()

    async def _replicate(self, backup: Backup) -> None:
        while True:
            backup.has_work.clear()
            read_count = self._read_count
            try:
                reply = await self._pool.call(backup.name, self._request_for(backup))
            except (NotSentError, NoReplyError):
                await asyncio.sleep(HEARTBEAT_SECONDS)
                continue
            if reply["promised"] > self.view:
                self._on_newer_view(reply["promised"])
                return
            backup.heard_at = time.monotonic()
            backup.applied = reply.get("applied")
            if backup.applied is not None:
                continue
            backup.stored = reply["stored"]
            backup.confirmed_reads = read_count
            self._advance()
            if backup.stored == self.log.last:
                await _wait(backup.has_work, HEARTBEAT_SECONDS)

    def _request_for(self, backup: Backup) -> Message:
        request = {"type": "replicate", "from": self.config.me, "view": self.view, "commit": self.log.applied}
        if backup.applied is not None:
            request["log"] = self.log.export(backup.applied)
            backup.applied = None  # after a failure, ask again before sending a whole log
        elif backup.stored is None or backup.stored < self.log.base:
            request["start"] = self.log.last
            request["entries"] = []
        else:
            request["start"] = backup.stored
            request["entries"] = self.log.between(backup.stored, backup.stored + _BATCH_ENTRIES)
        return request


async def _wait(event: asyncio.Event, seconds: float) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
