"""Says whether this machine can run programs in virtual time."""

from __future__ import annotations

import functools
import platform
import struct
from pathlib import Path

from rashomon.simulation.node_processes.process import Launch, VirtualTimeUnavailable
from rashomon.simulation.virtual_time.process import VirtualProcess
from rashomon.simulation.virtual_time.program import MAX_START_DELAY_NS

_OLDEST_KERNEL = (5, 6)  # introduced pidfd_getfd(2)


@functools.cache
def unavailable_reason() -> str | None:
    """Return why virtual time cannot be used here, as a clause that can follow "because", or None if it can be used.

    Containers and security modules can forbid any of the system calls that are needed, so the test is to run a small program.
    """
    system = platform.system()
    machine = platform.machine()
    if system != "Linux" or machine != "x86_64" or struct.calcsize("P") != 8:
        return f"this is {system} on {machine}, not Linux on x86-64 with a 64-bit Python"
    if _kernel_version() < _OLDEST_KERNEL:
        return "the kernel is older than Linux {}.{}".format(*_OLDEST_KERNEL)
    try:
        return None if _shell_works() else "a test program did not work under the tracer on this kernel"
    except VirtualTimeUnavailable as error:
        return str(error)
    except OSError as error:
        return f"a program cannot be traced here ({error.strerror})"


def _kernel_version() -> tuple[int, ...]:
    return tuple(int(part) for part in platform.release().split("-")[0].split(".")[:2] if part.isdigit())


def _shell_works() -> bool:
    output = bytearray()
    launch = Launch(
        command=["/bin/sh", "-c", 'read line; echo "$line"'],
        directory=Path("/"),
        environment={},
        seed=0,
        on_stdout=output.extend,
        on_stderr=output.extend,
    )
    process = VirtualProcess(launch, 0)
    try:
        process.send(b"ready\n")
        process.advance(MAX_START_DELAY_NS)
        return output == b"ready\n" and process.exit_code == 0
    finally:
        process.kill()
