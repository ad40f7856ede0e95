"""Keeps the tracer and its programs on one CPU.

They never run at the same time, and switch at every stop. Waking a thread on another CPU costs an interrupt and cold caches.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from rashomon.harness import linux


@contextmanager
def on_one_cpu(*, always_first: bool = False) -> Iterator[None]:
    """Pin the calling thread, and so the programs that it starts, to a CPU that no other run has claimed, if there is any.

    A claim is a name in the abstract namespace of Unix sockets, which is freed even if its owner is killed; see unix(7).
    An audit needs `always_first`: the instruction `cpuid` reveals the number of the core, which the JVM keeps in its memory.
    """
    allowed = os.sched_getaffinity(0)
    current = linux.libc().sched_getcpu()
    with ExitStack() as cleanup:
        claim = cleanup.enter_context(socket.socket(socket.AF_UNIX))
        for cpu in [min(allowed)] if always_first else sorted(allowed, key=lambda cpu: cpu != current):
            with suppress(OSError):
                if not always_first:
                    claim.bind(f"\0rashomon-cpu-{cpu}")
                os.sched_setaffinity(0, {cpu})
                cleanup.callback(os.sched_setaffinity, 0, allowed)
                break
        yield
