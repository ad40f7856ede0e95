"""Implements the option `ballast_mib` of the workload `register`.

The ballast is written and read back before the workload and the faults begin, which tells eviction from loss. A run with crash
points writes it between the crashes instead, to meet the rotation and compaction of files. Its duration begins afterwards.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import contextmanager

from rashomon.checking.history.ballast import VALUES_PER_MIB, BallastEnd, BallastRecord, vanished_keys
from rashomon.checking.history.operation_errors import OperationError
from rashomon.common.text import shorten
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.workloads.ballast_writer import MAX_WRITERS, BallastWriter, with_ballast_values

_SECONDS = 30.0
_SECONDS_WITH_CRASHES = 60.0
_PATIENCE_SECONDS = 5.0
"""How long it takes to conclude that a store is slow or full, and how long it may take to replicate or evict a value."""
_MIN_MIB_PER_SECOND = 0.5
_KEYS_READ_AGAIN = 32
_COPIES = 8
"""The room that a replica gets for each byte. It may have a log, a table, a snapshot and a cache."""
_MAX_ERROR_LENGTH = 120


class Ballast(RunPart):
    def before_work(self, run: ActiveRun) -> None:
        run.show_phase("writing filler data")
        self._run = run
        self._clients = run.clients
        self._runtime = run.runtime
        self._history = run.history
        self._error = ""
        self._writers = run.clients.replace_first(MAX_WRITERS, BallastWriter)
        run.clients.adapt_task = with_ballast_values
        run.clients.is_preparing = lambda: not self._is_complete()
        self._mib = int(min(self.spec.ballast_mib, run.environment.free_bytes() / 2**20 / _COPIES / self.spec.replicas))
        for number, writer in enumerate(self._writers):
            writer.remaining = len(range(number, self._mib * VALUES_PER_MIB, len(self._writers)))
        if not self.spec.nemesis.point_streams:
            run.is_abandoned = not self._write_before_faults()

    @contextmanager
    def during_work(self, run: ActiveRun) -> Iterator[None]:
        if self.spec.nemesis.point_streams:
            self._await_writes()
        yield

    def _tick(self, seconds_left: float) -> bool:
        is_work_done = self._run.is_work_done
        return self._run.tick(seconds_left) and not (is_work_done and is_work_done())

    def _write_before_faults(self) -> bool:
        """Write the ballast and read it back. Return False if the store is full, so that the run has to end."""
        with self._clients.running([writer.write_ballast() for writer in self._writers]):
            end = self._watch_writes()
        if end not in ("refused", "stopped"):
            if self._has_vanished():
                end = "vanished"
            elif not self._make_room():
                end = "refused"
        self._finish(end)
        return end not in ("refused", "vanished")

    def _await_writes(self) -> None:
        """Wait until the running clients have written the ballast."""
        self._history.note("filler data is written between the crashes, so a store that evicts it seems to lose writes")
        if self._runtime.wait(_SECONDS_WITH_CRASHES, self._is_complete, self._tick):
            self._finish("complete")
        else:
            self._finish("slow" if self._tick(0.0) else "stopped")

    def _is_complete(self) -> bool:
        return all(writer.remaining <= 0 for writer in self._writers)

    @property
    def _written_mib(self) -> float:
        return sum(writer.written for writer in self._writers) / VALUES_PER_MIB

    def _watch_writes(self) -> BallastEnd:
        began = self._runtime.now()
        while True:
            earlier_mib = self._written_mib
            if self._runtime.wait(_PATIENCE_SECONDS, self._is_complete, self._tick):
                return "complete"
            if not self._tick(0.0):
                return "stopped"
            seconds = self._runtime.now() - began
            self._error = max(writer.error for writer in self._writers)
            if self._error and self._written_mib == earlier_mib:
                # A timeout may be due to a compaction, so it counts only if the store blocks until the end.
                if seconds >= _SECONDS or not OperationError.parse(self._error).is_timeout:
                    return "refused"
            elif self._error:  # the store may just have become full
                if seconds >= _SECONDS + _PATIENCE_SECONDS:
                    return "slow"
            elif seconds >= _SECONDS or self._written_mib < seconds * _MIN_MIB_PER_SECOND:
                return "slow"

    def _has_vanished(self) -> bool:
        self._runtime.wait(_PATIENCE_SECONDS, None, self._tick)
        oldest_first = self._clients.used_keys()
        self._read(oldest_first)
        self._read(oldest_first[:_KEYS_READ_AGAIN])  # the reads themselves may cause evictions
        return bool(vanished_keys(self._history.recorded()))

    def _make_room(self) -> bool:
        """Free some of the ballast for the workload. Return False if the store refuses even these small writes."""
        values = math.ceil(self.spec.clients.concurrency / len(self._writers))  # each connection needs buffers
        with self._clients.running([writer.make_room(values) for writer in self._writers]) as tasks:
            self._runtime.wait(_PATIENCE_SECONDS, lambda: not tasks.running(), self._tick)
            self._error = max(writer.error for writer in self._writers) if tasks.running() else ""
        return not self._error or OperationError.parse(self._error).is_timeout

    def _read(self, keys: list[str]) -> None:
        with self._clients.running([writer.read_ballast(keys) for writer in self._writers]) as tasks:
            self._runtime.wait(_SECONDS, lambda: not tasks.running(), self._tick)

    def _finish(self, end: BallastEnd) -> None:
        for writer in self._writers:
            writer.remaining = 0
        if end == "complete" and self._mib < self.spec.ballast_mib:
            end = "no space"
        error = shorten(self._error, _MAX_ERROR_LENGTH) if end == "refused" else ""
        self._history.append(BallastRecord(int(self._written_mib), end, error).as_event())
