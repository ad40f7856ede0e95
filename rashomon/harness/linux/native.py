"""The calling convention and the system calls of this processor. On arm64, only the calls on files are known."""

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING or os.uname().machine != "aarch64":
    from rashomon.harness.linux.x86_64 import AUDIT_ARCH, Syscall
else:
    from rashomon.harness.linux.arm64 import AUDIT_ARCH
    from rashomon.harness.linux.arm64 import Arm64Syscall as Syscall

__all__ = ["AUDIT_ARCH", "Syscall"]
