"""Installs the seccomp filter of the call server, sends the filter's listener to the server, and executes a command.

    python call_filter.py SOCKET_DESCRIPTOR REPLICA FILTER_IN_HEX FILTER_FLAGS COMMAND...

The command `inside.py ARGUMENT` runs in this interpreter, because starting another is slow.
The exit code is EBUSY if an inherited filter has a listener already.
This file runs as a script, and imports only the standard library and `inside.py`.
"""

from __future__ import annotations

import array
import ctypes
import errno
import importlib
import json
import os
import signal
import socket
import struct
import sys

INSIDE = "inside.py"
_SYS_SECCOMP = 277 if os.uname().machine == "aarch64" else 317
_SET_MODE_FILTER = 1
_PR_SET_NO_NEW_PRIVS = 38
_INSTRUCTION_SIZE = 8


def install(program: bytes, flags: int) -> int:
    """Install a filter, and return its listener."""
    libc = ctypes.CDLL(None, use_errno=True)
    instructions = ctypes.create_string_buffer(program)
    sock_fprog = struct.pack("HP", len(program) // _INSTRUCTION_SIZE, ctypes.addressof(instructions))
    arguments = (_SYS_SECCOMP, _SET_MODE_FILTER, flags, sock_fprog)
    listener: int = libc.syscall(*arguments)
    if listener < 0:  # an ordinary user has to give up setuid programs first
        libc.prctl(_PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
        listener = libc.syscall(*arguments)
    if listener < 0:
        number = ctypes.get_errno()
        print(f"cannot install a seccomp filter: {os.strerror(number)}", file=sys.stderr)
        sys.exit(errno.EBUSY if number == errno.EBUSY else 1)
    return listener


def main() -> None:
    descriptor, replica, program, flags, *command = sys.argv[1:]
    request = json.dumps({"request": "started", "replica": replica, "pid": os.getpid()}).encode()
    with socket.socket(fileno=int(descriptor)) as server:
        # Until the server has the listener, any call that the filter selects would block forever.
        listener = array.array("i", [install(bytes.fromhex(program), int(flags))])
        server.sendmsg([request], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, listener)])
    os.close(listener[0])
    if command[0] == INSIDE:
        sys.argv = command
        sys.exit(importlib.import_module("inside").main())
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and the command would inherit that
        signal.signal(number, signal.SIG_DFL)
    os.execvp(command[0], command)


if __name__ == "__main__":
    main()
