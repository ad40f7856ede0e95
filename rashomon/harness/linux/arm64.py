"""The system calls on files of Linux on arm64."""

from enum import IntEnum

AUDIT_ARCH = 0xC00000B7
"""AUDIT_ARCH_AARCH64 of <linux/audit.h>."""


class Arm64Syscall(IntEnum):
    """The numbers of <asm-generic/unistd.h>. The calls that arm64 lacks have negative numbers."""

    OPEN, CREAT, MKDIR, MKNOD, LINK, SYMLINK, RENAME, UNLINK, RMDIR = range(-9, 0)
    IO_SETUP = 0
    IO_SUBMIT = 2
    SETXATTR = 5
    LSETXATTR = 6
    FSETXATTR = 7
    REMOVEXATTR = 14
    LREMOVEXATTR = 15
    FREMOVEXATTR = 16
    MKNODAT = 33
    MKDIRAT = 34
    UNLINKAT = 35
    SYMLINKAT = 36
    LINKAT = 37
    RENAMEAT = 38
    TRUNCATE = 45
    FTRUNCATE = 46
    FALLOCATE = 47
    OPENAT = 56
    WRITE = 64
    WRITEV = 66
    PWRITE64 = 68
    PWRITEV = 70
    SENDFILE = 71
    SPLICE = 76
    SYNC = 81
    FSYNC = 82
    FDATASYNC = 83
    SYNC_FILE_RANGE = 84
    MMAP = 222
    MSYNC = 227
    SYNCFS = 267
    RENAMEAT2 = 276
    COPY_FILE_RANGE = 285
    PWRITEV2 = 287
    IO_URING_SETUP = 425
    OPENAT2 = 437
    SETXATTRAT = 463
    REMOVEXATTRAT = 466
