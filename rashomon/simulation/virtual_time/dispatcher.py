"""Runs a program's threads one at a time, and passes their system calls and signals to the handlers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from rashomon.harness import linux
from rashomon.harness.linux.tracing import SECCOMP_STOP, BadAddress, TraceeDied
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time import go_runtime
from rashomon.simulation.virtual_time.audit import Audit
from rashomon.simulation.virtual_time.calls.call import SystemCall
from rashomon.simulation.virtual_time.calls.exits import ThreadEnded, end_process
from rashomon.simulation.virtual_time.calls.machine import emulate_rdtsc
from rashomon.simulation.virtual_time.calls.signals import SI_KERNEL, SIGINFO_HEADER, virtual_siginfo
from rashomon.simulation.virtual_time.calls.table import CallTable
from rashomon.simulation.virtual_time.clocks import NEVER
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedThread

_STOPS_PER_SLICE = 1000
"""After this many stops within `_SLICE_NS`, the running thread is preempted. Otherwise a thread that never waits, or two
threads that keep waking each other, would stop the clock and starve the threads that sleep."""
_SLICE_NS = linux.MILLISECOND
_FIRST_PREEMPTION_NS = linux.MILLISECOND
_LONGEST_PREEMPTION_NS = 16 * linux.MILLISECOND
_MAX_SIGNALS_IN_A_ROW = 10_000
"""A thread is not preempted at a signal, so a fault whose handler returns to the same instruction would repeat forever."""

_ENDED = object()


class ThreadDispatcher:
    def __init__(self, program: TracedProgram, calls: CallTable, audit: Audit | None) -> None:
        self._program = program
        self._handlers = calls.handlers
        self._audit = audit
        self._stops_left = _STOPS_PER_SLICE
        self._preemption_ns = _FIRST_PREEMPTION_NS
        self._slice_end_ns = 0

    def run_until_idle(self, loop_ns: int) -> int:
        """Run threads until all are parked. Return the monotonic time at which something is due next, or NEVER."""
        program = self._program
        scheduler = self._program.scheduler
        pipes = self._program.pipes
        monotonic_ns = program.clock.catch_up(loop_ns)
        if monotonic_ns >= self._slice_end_ns:
            self._slice_end_ns = monotonic_ns + _SLICE_NS
            self._stops_left = _STOPS_PER_SLICE
            self._preemption_ns = _FIRST_PREEMPTION_NS
        while program.exit_code is None:
            if pipes.pending_input:
                pipes.flush_input()
            due_ns = scheduler.wake_due(monotonic_ns)
            if due_ns is not None:
                return due_ns
            while thread := scheduler.next_thread():
                self._run(thread)
            pipes.drain_if_used()
        return NEVER

    def _run(self, thread: TracedThread) -> None:
        """Run a thread until it parks or ends."""
        program = self._program
        tracee = thread.tracee
        program.clock.move_to(thread.process.address_space.clock_words)
        signal = 0
        try:
            while True:
                if thread.suspended_call is not None:
                    if next(thread.suspended_call, _ENDED) is not _ENDED:
                        program.scheduler.park(thread)
                        if monitor := thread.process.go_monitor:
                            go_runtime.notice_parked(monitor, thread, program.clock.monotonic_ns)
                        return
                    thread.suspended_call = None
                stop = tracee.resume(signal) if self._audit is None else self._audit.resume(program, thread, signal)
                self._stops_left -= 1
                signal = 0
                if stop == SECCOMP_STOP:
                    call = SystemCall(program, thread)
                    thread.suspended_call = (
                        call.start(self._handlers[call.number]) if self._stops_left > 0 else self._preempt(call)
                    )
                elif stop <= linux.LAST_SIGNAL:
                    signal = self._inspect_signal(thread, stop)
                # Any other stop reports that somebody outside has stopped or continued the process, which is ignored.
        except ThreadEnded:
            pass
        except TraceeDied:
            if thread.process.threads:
                end_process(program, thread.process)

    def _preempt(self, call: SystemCall) -> Iterator[None]:
        yield from self._wait_for_next_slice(call.thread)
        yield from call.start(self._handlers[call.number]) or ()

    def _wait_for_next_slice(self, thread: TracedThread) -> Iterator[None]:
        """Park a thread for a moment. The moment grows while the program stays busy, so that it costs little real time."""
        end_ns = self._program.clock.monotonic_ns + self._preemption_ns
        self._program.added_delay_ns += self._preemption_ns
        self._slice_end_ns = end_ns + _SLICE_NS
        self._preemption_ns = min(2 * self._preemption_ns, _LONGEST_PREEMPTION_NS)
        self._stops_left = _STOPS_PER_SLICE
        thread.sleep_until(end_ns)
        while self._program.clock.monotonic_ns < end_ns:
            yield

    def _inspect_signal(self, thread: TracedThread, number: int) -> int:
        """Handle the stop before a signal is delivered. Return the signal to deliver, or 0 to discard it."""
        siginfo = thread.tracee.siginfo()
        if number == linux.SIGSEGV and SIGINFO_HEADER.unpack_from(siginfo)[2] == SI_KERNEL:
            with suppress(BadAddress):
                if emulate_rdtsc(self._program, thread):
                    if self._stops_left <= 0:
                        thread.suspended_call = self._wait_for_next_slice(thread)
                    return 0
        if self._stops_left < -_MAX_SIGNALS_IN_A_ROW:
            raise VirtualTimeUnavailable(f"a thread of the program keeps handling signal {number} without waiting")
        thread.tracee.replace_siginfo(virtual_siginfo(self._program, siginfo))
        return number
