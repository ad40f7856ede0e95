"""The main program of the call server. Its argument is the descriptor of a socket, on which each packet is a JSON request.

| request | keys | response |
|---|---|---|
| `filter`  | `clocks`, `disks`, `points`, `undo`: whether to select these calls | the seccomp filter, in hexadecimal |
| `started` | `replica`, `pid`, the filter's listener as an attached descriptor, and optionally `is_container` | none |
| `set`     | `replica`, `clock` (`wall` or `monotonic`), `offset_ns` | null |
| `observe` | `replica`, `clock` | see `ReplicaOffsets.observe` |
| `disk`    | `replica`, and `settings` for its `InterceptedDisk` | the faults of the disk, and its counters |
| `refusal` | `replica` | the seconds since its current processes were last denied asynchronous I/O, or null |
| `track`   | `replica`, and the `location` of the files that its undo log covers from now on | null |
| `sync`    | `replica`, and the `path` of the file that counts as synced, or an empty string for all files | null |
| `suspend` | `replica`, which is about to restart with its unsynced changes | null |
| `take`    | `replica`, and `since` when its calls count | see `UndoLog.take` |
| `clear`   | `replica`, whose undo log is emptied | null |
| `watch`   | `replica`, whose crash points are counted from now on | null |
| `release` | `replica` | null |
| `select`  | `replica`, and the arguments of `PointWatch.select` | null |
| `held`    | `replica` | its `HeldCall`, or null |
| `passed`  | `replica` | each `PassedPoint` since the last such request |

A response is a line of JSON, and may take several packets. The scripts of a replica start under the name `REPLICA/script`, so
that no fault affects them.
"""

from __future__ import annotations

import json
import resource
import select
import socket
import sys
import time
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from rashomon.harness.call_server import clocks, disks, files, undo_log
from rashomon.harness.call_server.machine_code import ClockKind
from rashomon.harness.call_server.notifications import RESTART, RESTART_OR_FAIL, FilterListener, SuspendedCall
from rashomon.harness.call_server.points import PointWatch
from rashomon.harness.call_server.replica import ReplicaOffsets
from rashomon.harness.call_server.undo_file import identity_of
from rashomon.harness.linux.seccomp import build_notifying_filter

_MAX_REQUEST_BYTES = 1 << 17
_PACKET_BYTES = 1 << 16
_TESTS_BY_KIND = (
    ("clocks", clocks.TESTS_BY_CALL),
    ("disks", disks.TESTS_BY_CALL),
    ("undo", undo_log.TESTS_BY_CALL),
    ("points", files.TESTS_BY_CALL),
)
"""Where two kinds test the arguments of the same call, the later test selects more."""
_FILE_CALLS = {*disks.TESTS_BY_CALL, *files.TESTS_BY_CALL, *undo_log.TESTS_BY_CALL}
_SIGNAL_POLL_SECONDS = 0.01
_RECHECK_SECONDS = (0.05, 0.5)
"""When to check a replica's processes again after a jump. A child whose fork was in progress has copied the old offset."""


class CallServer:
    """Serves the harness and all replicas of a cluster, in one thread."""

    def __init__(self, requests: socket.socket) -> None:
        self._requests = requests
        self._has_harness = True
        self._poller = select.poll()
        self._poller.register(requests, select.POLLIN)
        self._replicas: defaultdict[str, ReplicaOffsets] = defaultdict(ReplicaOffsets)
        self._disks: defaultdict[str, disks.InterceptedDisk] = defaultdict(disks.InterceptedDisk)
        self._watches: dict[str, PointWatch] = {}
        self._logs: dict[str, undo_log.UndoLog] = {}
        self._starts_by_descriptor: dict[int, tuple[FilterListener, str, int]] = {}
        self._waits: list[clocks.HeldSleep] = []
        self._rechecks: list[tuple[float, str]] = []
        self._defers_signals = False
        self._next_signal_poll = 0.0
        self._may_have_timers = False
        """Caches `_has_timers`, which is too slow to ask after every call."""

    def run(self) -> None:
        """Serve until the harness and all replicas have ended. The replicas of a detached cluster can outlive the harness."""
        next_tick = 0.0
        requests = self._requests.fileno()
        while self._has_harness or self._starts_by_descriptor:
            for descriptor, events in self._poller.poll(clocks.POLL_SECONDS * 1000 if self._may_have_timers else None):
                if descriptor == requests:
                    self._serve_request()
                    self._may_have_timers = self._has_timers()
                elif events & select.POLLIN:
                    self._serve_call(descriptor)
                elif events & select.POLLHUP:
                    self._forget_start(descriptor)
            if self._may_have_timers and (now := time.monotonic()) >= next_tick:
                next_tick = now + clocks.POLL_SECONDS
                self._tick(now)

    def _tick(self, now: float) -> None:
        self._waits = clocks.finish_due(self._waits)
        for disk in self._disks.values():
            disk.finish_due()
        while self._rechecks and self._rechecks[0][0] <= now:
            self._replicas[self._rechecks.pop(0)[1]].synchronize()
        if self._defers_signals and now >= self._next_signal_poll:
            self._next_signal_poll = now + _SIGNAL_POLL_SECONDS
            self._admit_signals()
        self._may_have_timers = self._has_timers()

    def _has_timers(self) -> bool:
        return bool(self._waits or self._rechecks or self._held_file_calls())

    def _held_file_calls(self) -> list[SuspendedCall]:
        syncs = [call for disk in self._disks.values() for call, _ in disk.held_syncs.values()]
        return syncs + [call for watch in self._watches.values() for call in watch.waiting]

    def _admit_signals(self) -> None:
        """Let the held threads handle their signals, which include those of a pause. Calls on files then arrive again."""
        for call in self._held_file_calls():
            call.admit_signal(RESTART)
        for wait in self._waits:
            wait.call.admit_signal(RESTART_OR_FAIL)

    def _serve_call(self, descriptor: int) -> None:
        listener, replica, _ = self._starts_by_descriptor[descriptor]
        if (call := listener.receive()) is None:
            return
        if call.number in files.WRITES and not self._may_affect_write(replica, call):  # the most frequent case
            call.pass_to_kernel()
            return
        if call.number in _FILE_CALLS:
            self._serve_file_call(replica, call)
        else:
            self._serve_clock_call(replica, call)
        self._may_have_timers = self._has_timers()

    def _may_affect_write(self, replica: str, call: SuspendedCall) -> bool:
        return (replica in self._watches or self._disks[replica].is_faulty) and files.writes_to_path(call)

    def _serve_clock_call(self, replica: str, call: SuspendedCall) -> None:
        outcome = clocks.handle(call, self._replicas[replica])
        if outcome is None:
            call.pass_to_kernel()
        elif isinstance(outcome, int):
            call.finish(outcome)
        else:
            self._waits += clocks.finish_due([outcome])

    def _serve_file_call(self, replica: str, call: SuspendedCall) -> None:
        disk = self._disks[replica]
        watch = self._watches.get(replica)
        if watch and (change := disk.change_of(call)) and watch.holds(call, change):
            return
        if call.number in disks.TESTS_BY_CALL or call.number in disks.ASYNCHRONOUS_SETUPS:
            disk.handle(call)
        else:
            call.pass_to_kernel()

    def _release(self, replica: str) -> None:
        for call in self._watches[replica].release():
            if not call.admit_signal(RESTART):  # a pause has to take effect before the call
                self._serve_file_call(replica, call)

    def _forget_processes(self, replica: str) -> None:
        if watch := self._watches.get(replica):
            watch.forget_processes()

    def _forget_start(self, descriptor: int) -> None:
        listener, replica, supervisor = self._starts_by_descriptor.pop(descriptor)
        self._poller.unregister(descriptor)
        listener.close()
        if self._replicas[replica].supervisor == supervisor:
            self._replicas[replica].supervisor = None
            self._forget_processes(replica)

    def _serve_request(self) -> None:
        packet, descriptors, _, _ = socket.recv_fds(self._requests, _MAX_REQUEST_BYTES, 1)
        if not packet:
            self._poller.unregister(self._requests)
            self._has_harness = False
            for name in self._watches:
                self._release(name)
            return
        match json.loads(packet):
            case {"request": "started", "replica": name, "pid": pid, **details}:
                (descriptor,) = descriptors
                self._replicas[name].is_container = bool(details.get("is_container"))
                self._replicas[name].supervisor = pid
                self._disks[name].refused_at = None
                self._forget_processes(name)
                self._starts_by_descriptor[descriptor] = self._listener_for(descriptor, name, pid), name, pid
                self._poller.register(descriptor, select.POLLIN)
                if details.get("is_container") and name in self._logs:
                    self._logs[name].resume(pid)
            case request:
                self._respond(self._execute(request))

    def _execute(self, request: Mapping[str, Any]) -> Any:
        """Execute a request, and return its response."""
        match request:
            case {"request": "filter", **selects}:
                tests = {
                    number: test for kind, calls in _TESTS_BY_KIND if selects[kind] for number, test in calls.items()
                }
                self._defers_signals = bool(selects["disks"])
                return build_notifying_filter(tests).hex()
            case {"request": "disk", "replica": name, "settings": settings}:
                disk = self._disks[name] = replace(self._disks[name], **settings)
                state = {"slow_ms": disk.slow_ms, "full": disk.full, "sync_fails": disk.sync_fails}
                return [state, disk.counts]
            case {"request": "refusal", "replica": name}:
                refused_at = self._disks[name].refused_at
                return None if refused_at is None else time.monotonic() - refused_at
            case {"request": "set", "replica": name, "clock": clock, "offset_ns": offset_ns}:
                self._replicas[name].set(ClockKind[clock.upper()], offset_ns)
                self._rechecks += [(time.monotonic() + seconds, name) for seconds in _RECHECK_SECONDS]
                self._rechecks.sort()
            case {"request": "observe", "replica": name, "clock": clock}:
                return self._replicas[name].observe(ClockKind[clock.upper()])
            case {"request": "watch", "replica": name, "loses_power": loses_power}:
                self._watches.setdefault(name, PointWatch(name)).begin(loses_power)
            case {"request": "release", "replica": name}:
                self._release(name)
            case {"request": "select", "replica": name, "patterns": patterns, "skipped": skipped, "is_eager": is_eager}:
                self._watches[name].select(patterns, skipped, is_eager)
            case {"request": "held", "replica": name}:
                return self._watches[name].held
            case {"request": "passed", "replica": name}:
                return self._watches[name].take_passed()
            case _:
                return self._ask_undo_log(request)
        return None

    def _ask_undo_log(self, request: Mapping[str, Any]) -> Any:
        log = self._logs.setdefault(name := request["replica"], undo_log.UndoLog(self._replicas[name].programs))
        match request:
            case {"request": "track", "location": location}:
                log.location = files.FileLocation(**location)
            case {"request": "sync", "path": ""}:
                log.sync_all()
            case {"request": "sync", "path": path}:
                log.sync_path(path)
            case {"request": "take", "since": since}:
                return log.take(since)
            case {"request": "clear"}:
                log.clear()
            case {"request": "suspend"}:
                log.suspend()
            case _:
                raise ValueError(f"unknown request: {request}")
        return None

    def _listener_for(self, descriptor: int, name: str, pid: int) -> FilterListener:
        listener = FilterListener(descriptor)
        replica, _, script = name.partition("/")
        if log := self._logs.get(replica):
            listener.observe = lambda call, has_failed: log.observe(call, bool(script), has_failed)
            if not script:
                with suppress(OSError):  # the process has ended
                    log.output = identity_of(Path(f"/proc/{pid}/fd/1").stat())
        return listener

    def _respond(self, response: Any) -> None:
        line = json.dumps(response).encode() + b"\n"
        for start in range(0, len(line), _PACKET_BYTES):
            self._requests.send(line[start : start + _PACKET_BYTES])


def main() -> None:
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # for held futex waits and the undo logs
    with socket.socket(fileno=int(sys.argv[1])) as requests:
        CallServer(requests).run()


if __name__ == "__main__":
    main()
