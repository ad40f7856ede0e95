"""Everything that is specific to x86-64: system call numbers, registers and machine code.

The handlers in `calls/` also assume the structure layouts of a little-endian 64-bit Linux.
"""

from __future__ import annotations

import struct
from enum import IntEnum

AUDIT_ARCH = 0xC000003E
"""AUDIT_ARCH_X86_64 of <linux/audit.h>, by which a seccomp filter recognizes the calling convention."""


class Syscall(IntEnum):
    """The numbers of the system calls that this package handles or makes, from <asm/unistd_64.h>."""

    READ = 0
    WRITE = 1
    OPEN = 2
    CLOSE = 3
    STAT = 4
    FSTAT = 5
    LSTAT = 6
    POLL = 7
    MMAP = 9
    RT_SIGACTION = 13
    IOCTL = 16
    PREAD64 = 17
    PWRITE64 = 18
    READV = 19
    WRITEV = 20
    ACCESS = 21
    SELECT = 23
    SCHED_YIELD = 24
    MSYNC = 26
    SHMGET = 29
    SHMAT = 30
    SHMCTL = 31
    DUP2 = 33
    PAUSE = 34
    NANOSLEEP = 35
    GETITIMER = 36
    ALARM = 37
    SETITIMER = 38
    GETPID = 39
    SENDFILE = 40
    SOCKET = 41
    CONNECT = 42
    ACCEPT = 43
    SENDTO = 44
    RECVFROM = 45
    SENDMSG = 46
    RECVMSG = 47
    SHUTDOWN = 48
    BIND = 49
    LISTEN = 50
    GETSOCKNAME = 51
    GETPEERNAME = 52
    SOCKETPAIR = 53
    SETSOCKOPT = 54
    GETSOCKOPT = 55
    CLONE = 56
    FORK = 57
    VFORK = 58
    EXECVE = 59
    EXIT = 60
    WAIT4 = 61
    KILL = 62
    UNAME = 63
    SEMGET = 64
    SEMOP = 65
    SHMDT = 67
    MSGGET = 68
    MSGSND = 69
    MSGRCV = 70
    FCNTL = 72
    FLOCK = 73
    FSYNC = 74
    FDATASYNC = 75
    TRUNCATE = 76
    FTRUNCATE = 77
    GETDENTS = 78
    GETCWD = 79
    CHDIR = 80
    RENAME = 82
    MKDIR = 83
    RMDIR = 84
    CREAT = 85
    LINK = 86
    UNLINK = 87
    SYMLINK = 88
    READLINK = 89
    CHMOD = 90
    FCHMOD = 91
    CHOWN = 92
    FCHOWN = 93
    LCHOWN = 94
    UMASK = 95
    GETTIMEOFDAY = 96
    GETRLIMIT = 97
    GETRUSAGE = 98
    SYSINFO = 99
    TIMES = 100
    PTRACE = 101
    GETUID = 102
    GETGID = 104
    SETUID = 105
    SETGID = 106
    GETEUID = 107
    GETEGID = 108
    SETPGID = 109
    GETPPID = 110
    GETPGRP = 111
    SETSID = 112
    SETREUID = 113
    SETREGID = 114
    GETGROUPS = 115
    SETGROUPS = 116
    SETRESUID = 117
    GETRESUID = 118
    SETRESGID = 119
    GETRESGID = 120
    GETPGID = 121
    SETFSUID = 122
    SETFSGID = 123
    GETSID = 124
    CAPGET = 125
    CAPSET = 126
    RT_SIGTIMEDWAIT = 128
    RT_SIGQUEUEINFO = 129
    RT_SIGSUSPEND = 130
    UTIME = 132
    MKNOD = 133
    PERSONALITY = 135
    STATFS = 137
    FSTATFS = 138
    GETPRIORITY = 140
    SETPRIORITY = 141
    SCHED_SETPARAM = 142
    SCHED_GETPARAM = 143
    SCHED_SETSCHEDULER = 144
    SCHED_GETSCHEDULER = 145
    SCHED_RR_GET_INTERVAL = 148
    MLOCK = 149
    MLOCKALL = 151
    PRCTL = 157
    ARCH_PRCTL = 158
    ADJTIMEX = 159
    SETRLIMIT = 160
    CHROOT = 161
    SYNC = 162
    SETTIMEOFDAY = 164
    MOUNT = 165
    SETHOSTNAME = 170
    GETTID = 186
    SETXATTR = 188
    LSETXATTR = 189
    FSETXATTR = 190
    GETXATTR = 191
    LGETXATTR = 192
    LISTXATTR = 194
    LLISTXATTR = 195
    REMOVEXATTR = 197
    LREMOVEXATTR = 198
    FREMOVEXATTR = 199
    TKILL = 200
    TIME = 201
    FUTEX = 202
    SCHED_SETAFFINITY = 203
    SCHED_GETAFFINITY = 204
    IO_SETUP = 206
    IO_SUBMIT = 209
    GETDENTS64 = 217
    SET_TID_ADDRESS = 218
    SEMTIMEDOP = 220
    TIMER_CREATE = 222
    TIMER_SETTIME = 223
    TIMER_GETTIME = 224
    TIMER_GETOVERRUN = 225
    TIMER_DELETE = 226
    CLOCK_SETTIME = 227
    CLOCK_GETTIME = 228
    CLOCK_GETRES = 229
    CLOCK_NANOSLEEP = 230
    EXIT_GROUP = 231
    EPOLL_WAIT = 232
    TGKILL = 234
    UTIMES = 235
    MQ_OPEN = 240
    MQ_TIMEDSEND = 242
    MQ_TIMEDRECEIVE = 243
    WAITID = 247
    IOPRIO_SET = 251
    IOPRIO_GET = 252
    INOTIFY_ADD_WATCH = 254
    OPENAT = 257
    MKDIRAT = 258
    MKNODAT = 259
    FCHOWNAT = 260
    FUTIMESAT = 261
    NEWFSTATAT = 262
    UNLINKAT = 263
    RENAMEAT = 264
    LINKAT = 265
    SYMLINKAT = 266
    READLINKAT = 267
    FCHMODAT = 268
    FACCESSAT = 269
    PSELECT6 = 270
    PPOLL = 271
    UNSHARE = 272
    GET_ROBUST_LIST = 274
    SPLICE = 275
    TEE = 276
    SYNC_FILE_RANGE = 277
    VMSPLICE = 278
    UTIMENSAT = 280
    EPOLL_PWAIT = 281
    SIGNALFD = 282
    TIMERFD_CREATE = 283
    FALLOCATE = 285
    TIMERFD_SETTIME = 286
    TIMERFD_GETTIME = 287
    ACCEPT4 = 288
    SIGNALFD4 = 289
    EVENTFD2 = 290
    DUP3 = 292
    PWRITEV = 296
    RT_TGSIGQUEUEINFO = 297
    PERF_EVENT_OPEN = 298
    RECVMMSG = 299
    PRLIMIT64 = 302
    CLOCK_ADJTIME = 305
    SYNCFS = 306
    SENDMMSG = 307
    SETNS = 308
    GETCPU = 309
    PROCESS_VM_READV = 310
    PROCESS_VM_WRITEV = 311
    SCHED_SETATTR = 314
    SCHED_GETATTR = 315
    RENAMEAT2 = 316
    GETRANDOM = 318
    MEMFD_CREATE = 319
    EXECVEAT = 322
    MLOCK2 = 325
    COPY_FILE_RANGE = 326
    PWRITEV2 = 328
    STATX = 332
    RSEQ = 334
    IO_URING_SETUP = 425
    PIDFD_OPEN = 434
    CLONE3 = 435
    CLOSE_RANGE = 436
    OPENAT2 = 437
    PIDFD_GETFD = 438
    FACCESSAT2 = 439
    EPOLL_PWAIT2 = 441
    FUTEX_WAITV = 449
    FCHMODAT2 = 452
    FUTEX_WAKE = 454
    FUTEX_WAIT = 455
    FUTEX_REQUEUE = 456
    SETXATTRAT = 463
    REMOVEXATTRAT = 466
    FILE_SETATTR = 469


# Indexes into `struct user_regs_struct` of <sys/user.h>, as an array of 64-bit words.
REGISTER_COUNT = 27
R10, R9, R8, RAX, RCX, RDX, RSI, RDI, ORIG_RAX, RIP, CS, EFLAGS, RSP = range(7, 20)

# The calling convention of system calls; see syscall(2). The kernel saves the call's number in ORIG_RAX on entry.
ARGUMENT_REGISTERS = (RDI, RSI, RDX, R10, R8, R9)
CODE_SEGMENT_64_BIT = 0x33

SYSCALL_INSTRUCTION = bytes.fromhex("0f05")
RDTSC_INSTRUCTION = bytes.fromhex("0f31")  # reads the time stamp counter into edx:eax
RDTSCP_INSTRUCTION = bytes.fromhex("0f01f9")  # also reads the number of the CPU into ecx


def jump_to(address: int, origin: int) -> bytes:
    """Return the code that jumps from `origin` to an address that is nearby, or else below 4 GiB.

    The far jump is `mov eax, address; jmp rax`. A function may overwrite rax on entry.
    """
    distance = address - (origin + 5)  # from the end of the near jump
    if abs(distance) < 2**31:
        return b"\xe9" + struct.pack("<i", distance)
    return b"\xb8" + struct.pack("<I", address) + b"\xff\xe0"


# Two regions are added to each address space. They lie above the usual vm.mmap_min_addr (64 KiB), and below the lowest address
# at which linkers place executables (2 MiB).
CODE_ADDRESS = 0x100000
CODE_SIZE = 0x1000
DATA_ADDRESS = 0x101000
DATA_SIZE = 0x5000

# The data region is shared with the tracer. It starts with these 64-bit words, which the code below uses.
MONOTONIC, WALL_OFFSET, READINGS = CLOCK_WORDS = range(3)
# The rest is scratch space for the arguments that the tracer substitutes in a system call.
SCRATCH_ADDRESS = DATA_ADDRESS + 0x1000

READING_NS = 100
"""The time by which each reading advances the clock, so that no two readings are equal."""

VDSO_LISTING = """
                   | clock_gettime:
83ff0b             |     cmp edi, 11                   # larger and negative IDs are CPU-time clocks, or invalid
7730               |     ja ask_kernel
b8f30b0000         |     mov eax, 0xbf3                # one bit for each ID of a wall clock or monotonic clock
0fa3f8             |     bt eax, edi
7326               |     jnc ask_kernel
e891000000         |     call read_monotonic
b921090000         |     mov ecx, 0x921                # one bit for each ID of a wall clock
0fa3f9             |     bt ecx, edi
7308               |     jnc store_timespec
4803042508101000   |     add rax, [0x101008]           # WALL_OFFSET
                   | store_timespec:
e86f000000         |     call split
488906             |     mov [rsi], rax
48895608           |     mov [rsi+8], rdx
31c0               |     xor eax, eax
c3                 |     ret
                   | ask_kernel:
b8e4000000         |     mov eax, 228                  # the system call clock_gettime
0f05               |     syscall
c3                 |     ret
                   | gettimeofday:
4885f6             |     test rsi, rsi
7404               |     jz store_timeval
48832600           |     and qword ptr [rsi], 0        # the time zone is UTC
                   | store_timeval:
4885ff             |     test rdi, rdi
7417               |     jz succeed
e83d000000         |     call read_wall_clock
488907             |     mov [rdi], rax
4869d2d34d6210     |     imul rdx, rdx, 274877907      # divides by 1000: the factor is 2**38 / 1000, rounded up
48c1ea26           |     shr rdx, 38
48895708           |     mov [rdi+8], rdx
                   | succeed:
31c0               |     xor eax, eax
c3                 |     ret
                   | time:
e823000000         |     call read_wall_clock
4885ff             |     test rdi, rdi
7403               |     jz return_seconds
488907             |     mov [rdi], rax
                   | return_seconds:
c3                 |     ret
                   | getcpu:
4885ff             |     test rdi, rdi
7403               |     jz store_numa_node
832700             |     and dword ptr [rdi], 0        # always CPU 0
                   | store_numa_node:
4885f6             |     test rsi, rsi
74e2               |     jz succeed
832600             |     and dword ptr [rsi], 0
ebdd               |     jmp succeed
                   | getrandom:
48c7c0daffffff     |     mov rax, -38                  # ENOSYS, so that the caller uses the system call
c3                 |     ret
                   | read_wall_clock:
e813000000         |     call read_monotonic
4803042508101000   |     add rax, [0x101008]           # WALL_OFFSET
                   | split:
31d2               |     xor edx, edx                  # nanoseconds in rax become seconds in rax and the rest in rdx
b900ca9a3b         |     mov ecx, 1000000000
48f7f1             |     div rcx
c3                 |     ret
                   | read_monotonic:
48ff042510101000   |     inc qword ptr [0x101010]      # READINGS
803c251010100000   |     cmp byte ptr [0x101010], 0
7507               |     jne tick
b818000000         |     mov eax, 24                   # sched_yield, at every 256th reading
0f05               |     syscall
                   | tick:
b864000000         |     mov eax, 100                  # READING_NS
480fc1042500101000 |     xadd [0x101000], rax          # MONOTONIC; returns the old value in rax
c3                 |     ret
"""
"""The functions that replace those of the vDSO: machine code on the left, and its source for the GNU assembler on the right.

The functions follow the System V calling convention, and change only rax, rcx, rdx and r11. They need no atomic instructions,
because only one thread runs at a time. The call of sched_yield lets time pass in a loop that only watches the clock.
A test assembles the right column and compares the result with the left column.
"""


def parse_listing(listing: str) -> tuple[bytes, dict[str, int]]:
    """Return the machine code of a listing, and the offset of each label."""
    code = b""
    offsets_by_label = {}
    for line in listing.strip("\n").splitlines():
        encoded, source = line.split("|")
        if source.endswith(":"):
            offsets_by_label[source.strip(" :")] = len(code)
        code += bytes.fromhex(encoded)
    return code, offsets_by_label
