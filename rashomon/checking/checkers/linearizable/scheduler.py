"""Schedules the checking of keys: in which process, in which order, and with how much time and memory.

- The fast algorithms first check all keys sequentially in the current process.
- If several keys need a search and several processes are allowed, these keys share half a second in the current
  process, starting with the smallest key. This is enough for most keys.
- The remaining keys go to a pool of worker processes. They are searched in the current process instead if only one key
  is left, only one process is allowed, or time is nearly up. Each key gets a share of the remaining time.
- Keys that ran out of time are searched again, as long as time remains.
- Keys that ran out of memory while sharing it with other workers are searched once more, one at a time, with the whole
  memory limit.

A user's model is always searched in a worker process, which can be killed if a step never returns. The exception is a
model that cannot be sent to a worker, for example because its class is defined in a function or in the main program.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from typing import Literal

from rashomon.checking.checkers.checker import CheckProgress, Limits
from rashomon.checking.checkers.limits import Budget, Stopped, usable_cores
from rashomon.checking.checkers.linearizable.algorithms import decide_by_search, decide_fast
from rashomon.checking.checkers.linearizable.decision import PartitionResult
from rashomon.checking.checkers.linearizable.search import SearchProgress
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.user_model import GuardedModel, guard_model, limit_guarded_model
from rashomon.checking.history.operations import NEVER, HistoryOperation, PairedOperations, indexed

_FIRST_SEARCHES_SECONDS = 0.5
_FIRST_SEARCH_OF_KEY_SECONDS = 0.1
_MIN_SECONDS_FOR_PROCESSES = 1.0  # with less time left, no processes are started


@dataclass(eq=False)
class KeyPartition:
    """The operations on one key, which are checked independently of other keys, and the result of the check."""

    key: str
    operations: list[HistoryOperation] = field(default_factory=list)
    failed: list[HistoryOperation] = field(default_factory=list)
    progress: SearchProgress = field(default_factory=SearchProgress)
    result: PartitionResult | None = None
    stopped: Stopped | None = None
    """The limit that stopped the check of this key before it had a result, if any."""
    was_started: bool = False

    @property
    def is_violated(self) -> bool:
        return self.result is not None and not self.result.linearizable

    @property
    def limit_reached(self) -> str | None:
        """The limit that has stopped the search, such as `time`, or None."""
        return None if self.stopped is None else self.stopped.limit

    def by_index(self) -> dict[int, HistoryOperation]:
        return indexed(self.operations + self.failed)


def split_by_key(record: PairedOperations, model: Model) -> list[KeyPartition]:
    """Split the operations by `model.partition`. The partitions are ordered by their first operation."""
    partitions: dict[str, KeyPartition] = {}
    for operation in record.operations:
        if operation.type == "info" and model.pure(operation):
            continue  # it changed nothing, and its result is unknown
        key = model.partition(operation)
        partition = partitions.get(key)
        if partition is None:
            partition = partitions[key] = KeyPartition(key)
        partition.operations.append(operation)
    for operation in record.failed:
        partition = partitions.get(model.partition(operation))
        if partition is not None:
            partition.failed.append(operation)
    return list(partitions.values())


def max_concurrency(operations: Sequence[HistoryOperation]) -> int:
    """Return the maximum number of operations pending at once. An operation with an unknown outcome stays pending forever."""
    ends: list[float] = sorted(operation.ended for operation in operations if operation.ended is not None)
    ends.append(NEVER)
    returned = maximum = 0
    for called, operation in enumerate(operations, 1):
        while ends[returned] < operation.began:
            returned += 1
        if called - returned > maximum:
            maximum = called - returned
    return maximum


class ProgressReporter:
    """Reports the progress of a check to `limits.progress`, which may cancel the check by returning False."""

    def __init__(self, limits: Limits) -> None:
        """The check must use `self.limits` instead of `limits`, so that it notices cancellation by the progress callback."""
        self._given = limits
        self._is_canceled = False
        self.limits = replace(limits, cancelled=self.cancelled)
        self._status = CheckProgress("judging")
        self._searching: set[KeyPartition] = set()
        self._configurations = 0

    def cancelled(self) -> bool:
        return self._is_canceled or self._given.cancelled()

    def set_partitions(self, partitions: Sequence[KeyPartition]) -> None:
        operations = sum(len(partition.operations) for partition in partitions)
        self._status = replace(self._status, keys=len(partitions), operations=operations)

    def started(self, partition: KeyPartition) -> None:
        self._searching.add(partition)

    def finished(self, partition: KeyPartition) -> None:
        """Record that a search has ended. The partition counts as done only if it has a result, since it may be retried."""
        self._searching.discard(partition)
        self._configurations += partition.progress.explored
        if partition.result is not None:
            status = self._status
            self._status = replace(
                status,
                keys_done=status.keys_done + 1,
                operations_done=status.operations_done + len(partition.operations),
            )

    def set_phase(self, phase: Literal["judging", "explaining", "ordering"]) -> None:
        self._status = replace(self._status, phase=phase)
        self.report()

    def report(self) -> None:
        if self._given.progress is not None:
            now = sum(partition.progress.explored for partition in self._searching)
            status = replace(self._status, configurations=self._configurations + now)
            if self._given.progress(status) is False:
                self._is_canceled = True


def decide_partitions(
    partitions: Sequence[KeyPartition], model: Model, budget: Budget, reporter: ProgressReporter
) -> None:
    """Check every partition. Sets its `result`, or its `stopped` field if a limit was reached."""
    reporter.set_partitions(partitions)
    try:
        for partition in partitions:
            partition.was_started = True
            partition.result = decide_fast(partition.operations, model, budget)
            if partition.result is not None:
                reporter.finished(partition)
    except Stopped as stopped:
        for partition in partitions:
            if partition.result is None:
                partition.stopped = stopped.with_traceback(None)
        return
    waiting = sorted(
        (partition for partition in partitions if partition.result is None),
        key=lambda partition: len(partition.operations),
    )
    if not waiting:
        return
    jobs = budget.limits.jobs or usable_cores()
    if should_isolate(model):
        from rashomon.checking.checkers.linearizable.processes import NotTransferable  # rarely needed, slow to import

        with suppress(NotTransferable):
            _search_in_processes(waiting, model, jobs, budget, reporter)
    elif jobs > 1 and len(waiting) > 1 and sys.executable:
        waiting = _search_briefly(waiting, model, budget, reporter)
        if len(waiting) > 1 and budget.seconds_left > _MIN_SECONDS_FOR_PROCESSES:
            _search_in_processes(waiting, model, jobs, budget, reporter)
    _search_here(_undecided(waiting), model, budget, reporter)


def should_isolate(model: Model) -> bool:
    """Return whether the model should run in a worker process: it is a user's model, and a worker can probably import it."""
    if not isinstance(model, GuardedModel) or not sys.executable:
        return False
    kind = type(model.model)
    return kind.__module__ != "__main__" and "<locals>" not in kind.__qualname__


def _undecided(partitions: Sequence[KeyPartition]) -> list[KeyPartition]:
    return [partition for partition in partitions if partition.result is None and partition.stopped is None]


def _stopped_by(limit: str, partitions: Sequence[KeyPartition]) -> list[KeyPartition]:
    return [partition for partition in partitions if partition.limit_reached == limit]


def _search_briefly(
    partitions: Sequence[KeyPartition], model: Model, budget: Budget, reporter: ProgressReporter
) -> list[KeyPartition]:
    """Search each partition for a fraction of a second, and return the partitions that need more time."""
    end = time.monotonic() + _FIRST_SEARCHES_SECONDS
    for partition in partitions:
        left = end - time.monotonic()
        if left <= 0:
            break
        budget.limit_seconds(min(left, _FIRST_SEARCH_OF_KEY_SECONDS))
        _search(partition, model, budget, reporter)
        if partition.limit_reached == "time":
            partition.stopped = None
    return _undecided(partitions)


def _search_here(partitions: Sequence[KeyPartition], model: Model, budget: Budget, reporter: ProgressReporter) -> None:
    while partitions:
        for index, partition in enumerate(partitions):
            budget.limit_seconds(max(0.0, budget.seconds_left / (len(partitions) - index)))
            _search(partition, model, budget, reporter)
        out_of_time = _stopped_by("time", partitions)
        # The last partition had all the remaining time, so retry only if some of it is left.
        partitions = out_of_time if budget.seconds_left > 0 else []
        for partition in partitions:
            partition.stopped = None


def _search(partition: KeyPartition, model: Model, budget: Budget, reporter: ProgressReporter) -> None:
    partition.progress = SearchProgress()
    reporter.started(partition)
    try:
        partition.result = decide_by_search(
            partition.operations, limit_guarded_model(model, budget), budget, partition.progress
        )
    except Stopped as stopped:
        partition.stopped = stopped.with_traceback(None)  # a traceback would keep the search's memory alive
    reporter.finished(partition)


def _search_in_processes(
    partitions: Sequence[KeyPartition], model: Model, jobs: int, budget: Budget, reporter: ProgressReporter
) -> None:
    from rashomon.checking.checkers.linearizable.processes import Job, ProcessPool  # rarely needed, slow to import

    limits = budget.remaining()
    budget.limit_seconds(budget.seconds_left)
    deadline = time.monotonic() + budget.seconds_left
    unguarded = model.model if isinstance(model, GuardedModel) else model
    out_of_memory: list[KeyPartition] = []
    with closing(ProcessPool(jobs)) as pool:
        while partitions:
            partition_by_job = {
                Job(_decide_in_process, (partition.operations, unguarded)): partition for partition in partitions
            }
            for job, partition in partition_by_job.items():
                partition.progress = job.progress
                reporter.started(partition)
            try:
                for job in pool.run(list(partition_by_job), limits, deadline, budget.check):
                    partition = partition_by_job[job]
                    partition.progress, partition.stopped = job.progress, job.stopped
                    if job.value is not None:
                        partition.result = job.value.with_operations(partition.by_index())
                    reporter.finished(partition)
            except Stopped as stopped:
                for partition in _undecided(partitions):
                    partition.stopped = stopped
                    reporter.finished(partition)
                return
            if time.monotonic() >= deadline:
                return
            out_of_time = _stopped_by("time", partitions)
            if min(jobs, len(partitions)) > 1:  # otherwise the key already had the whole memory limit
                out_of_memory += _stopped_by("memory", partitions)
            partitions = out_of_time
            if not out_of_time:
                partitions = out_of_memory
                out_of_memory = []
                jobs = 1
                pool.restart_with_one_process()
            for partition in partitions:
                partition.stopped = None


def _decide_in_process(
    budget: Budget, progress: SearchProgress, operations: list[HistoryOperation], model: Model
) -> PartitionResult:
    return decide_by_search(operations, limit_guarded_model(guard_model(model), budget), budget, progress)
