"""Keeps track of the eventfds that stand in for timerfds.

A timerfd expires in real time, so timerfd_create(2) creates an eventfd instead, and the tracer adds each expiration to its
counter. For the program, the two behave alike: the file is readable while the counter is not zero, and a read returns and
resets the counter; see eventfd(2).
"""

from __future__ import annotations

import os
import select
from pathlib import Path

from rashomon.harness.linux import POLLIN
from rashomon.simulation.virtual_time.calls.call import SystemCall
from rashomon.simulation.virtual_time.descriptors import OpenFileKind, eventfd_id
from rashomon.simulation.virtual_time.program import TimerFile, TracedProgram


def timer_file_of(call: SystemCall, number: int) -> TimerFile | None:
    """Return the timer behind a descriptor of the calling process, or None if that is another file or is not open."""
    file = call.process.descriptors.get(number)
    if file is None or file.kind is not OpenFileKind.STREAM or file.eventfd_id is None:
        return None
    return call.program.timer_files.get(file.eventfd_id)


def reset_counter(descriptor: int) -> None:
    poll = select.poll()
    poll.register(descriptor, POLLIN)
    if poll.poll(0):
        os.eventfd_read(descriptor)


def release_closed_timers(program: TracedProgram) -> None:
    """Delete the timers that no process has open any longer. The tracer's descriptor would keep them in epoll instances."""
    if not program.timer_files:
        return
    tids = [process.threads[0].tracee.tid for process in program.living_processes()]
    in_use = {eventfd_id(tid, entry.name) for tid in tids for entry in Path(f"/proc/{tid}/fdinfo").iterdir()}
    for identity in program.timer_files.keys() - in_use:
        timer_file = program.timer_files.pop(identity)
        program.scheduler.set_timer(timer_file.timer, None)
        os.close(timer_file.descriptor)
