"""Keeps track of the eventfds that stand in for timerfds.

A timerfd expires in real time, so timerfd_create(2) creates an eventfd instead, and the tracer adds each expiration to its
counter. For the program, the two behave alike: the file is readable while the counter is not zero, and a read returns and
resets the counter; see eventfd(2).
"""

from __future__ import annotations

import os
import select
from contextlib import suppress
from pathlib import Path

from rashomon.harness.virtual_time.linux import POLLIN
from rashomon.harness.virtual_time.program import TracedProgram


def eventfd_id(process: int | str, descriptor: int | str) -> int | None:
    """Return the number by which the kernel identifies an eventfd, or None for another file. All eventfds share one inode."""
    with suppress(FileNotFoundError):
        _, found, rest = Path(f"/proc/{process}/fdinfo/{descriptor}").read_text().partition("eventfd-id:")
        if found:
            return int(rest.split()[0])
    return None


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
