"""Runs the command in its arguments in a new network namespace, which has only its own `localhost`.

This file runs as a script below `inside.py`, and imports only the standard library.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import socket
import struct
import sys

_CLONE_NEWNET = 0x40000000
_SIOCSIFFLAGS = 0x8914
_IFF_UP = 0x1


def main() -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
        sys.exit(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))  # a `struct ifreq` of <linux/if.h>
    os.execvp(sys.argv[1], sys.argv[1:])


if __name__ == "__main__":
    main()
