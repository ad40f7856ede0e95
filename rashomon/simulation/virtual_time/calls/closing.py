"""Handlers for the calls that close or replace descriptors. They keep the tracer's copies in step with the program."""

from __future__ import annotations

from rashomon.harness.linux import int32
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall
from rashomon.simulation.virtual_time.calls.timer_files import release_closed_timers, timer_file_of

_UNSIGNED = 0xFFFFFFFF


def _forget(call: SystemCall, first: int, last: int) -> int | None:
    """Drop the copies of a range of descriptors. If the call then fails, the copies are simply made again."""
    may_close_timer = call.program.timer_files and (first != last or timer_file_of(call, int32(first)))
    if dropped := call.process.descriptors.drop(first & _UNSIGNED, last & _UNSIGNED):
        for thread in call.process.threads:
            if thread.watched_files and not thread.watched_files.numbers.isdisjoint(dropped):
                call.program.scheduler.wake(thread)
    if not may_close_timer:
        return None
    result = call.execute()
    release_closed_timers(call.program)
    return result


HANDLERS: HandlerTable = {
    Syscall.CLOSE: lambda call: _forget(call, call.arguments[0], call.arguments[0]),
    Syscall.DUP2: lambda call: _forget(call, call.arguments[1], call.arguments[1]),
    Syscall.DUP3: lambda call: _forget(call, call.arguments[1], call.arguments[1]),
    Syscall.CLOSE_RANGE: lambda call: _forget(call, call.arguments[0], call.arguments[1]),
}
