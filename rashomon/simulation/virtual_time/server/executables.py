"""Handles the exec of a file in a private directory, whose real path differs between runs and must stay hidden."""

from __future__ import annotations

import os
import struct
from contextlib import suppress
from pathlib import Path

from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls import paths, processes
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall

_FIRST_LINE_BYTES = 256


def _execve(call: SystemCall) -> int | None:
    path_address, arguments_address, environment_address, *_ = call.arguments
    path = paths.located_path(call, call.memory.read_path(path_address))
    if interpreter := _interpreter_of(paths.path_for_tracer(call, path)):
        real_interpreter = paths.located_path(call, interpreter[0])
        if (path, real_interpreter) != (call.memory.read_path(path_address), interpreter[0]):
            path = real_interpreter
            arguments_address = _store_script_arguments(call, interpreter)
    if path == call.memory.read_path(path_address):
        return processes.replace_program(call, [])
    directory = bytes(Path(f"/proc/{call.tracee.tid}/cwd").readlink())
    root = call.host.files.inodes.run_directory
    if path.startswith(root) and (directory + b"/").startswith(root):
        path = os.path.relpath(path, directory)  # the kernel copies the path to the new stack
    return processes.replace_program(call, [call.store_path(path), arguments_address, environment_address])


def _interpreter_of(path: bytes) -> list[bytes]:
    """Return the interpreter of an executable script and its optional argument, or an empty list; see execve(2)."""
    file = Path(os.fsdecode(path))
    with suppress(OSError):
        if os.access(file, os.X_OK) and file.is_file():
            with file.open("rb", buffering=0) as script:
                start = script.read(_FIRST_LINE_BYTES)
            return start[2:].partition(b"\n")[0].strip().split(maxsplit=1) if start.startswith(b"#!") else []
    return []


def _store_script_arguments(call: SystemCall, interpreter: list[bytes]) -> int:
    """Build the arguments that the kernel would pass to a script's interpreter, and return their address."""
    path_address, address, *_ = call.arguments
    given: list[int] = []
    while address and (pointer := call.memory.unpack("Q", address + 8 * len(given))[0]):
        given.append(pointer)
    start = call.store_path(b"", slot=1)
    following = [path_address, *given[1:], 0]
    text_address = start + 8 * (len(interpreter) + len(following))
    pointers = [text_address, text_address + len(interpreter[0]) + 1][: len(interpreter)] + following
    return call.store_path(struct.pack(f"{len(pointers)}Q", *pointers) + b"\0".join(interpreter), slot=1)


HANDLERS: HandlerTable = {Syscall.EXECVE: _execve}
