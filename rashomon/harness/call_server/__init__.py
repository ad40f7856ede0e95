"""A program that injects clock and disk faults into unmodified replicas, on Linux on x86-64, without root or a compiler.

A local cluster starts one call server (`clusters/call_connection.py`), and starts each replica under a seccomp filter that
passes a few system calls to the server; see seccomp_unotify(2). The server does not use ptrace, because a process can have only
one tracer, and power loss and `sync-fails` need strace. The server runs outside the replicas, so it is neither paused nor
killed with them. In a Compose project, each intercepted service has its own server (`clusters/interception/`).

| module        | job |
|---|---|
| server        | the event loop, and the requests of the harness |
| disks         | chooses the writes and syncs that reach the server, and fails or delays them |
| points        | counts a replica's crash points, and holds it at one of them |
| point_names   | names the crash point of a call |
| files         | finds the file that a call changes |
| clocks        | chooses the clock calls that reach the server, and handles them |
| replica       | the clock offsets of one replica, and their measurement |
| waits         | the threads that wait for a deadline on a shifted clock |
| process       | replaces the clock functions of one process, with the vDSO code of `simulation/virtual_time/` |
| notifications | receives and completes system calls |
| machine_code  | the functions that replace those of the vDSO |

Design decisions:

**Clock jumps of real replicas use seccomp notifications, not ptrace.** A process can have only one tracer, and power
loss needs strace. A program's vDSO is patched at its start, when no thread can be executing that code, and a jump
changes only an offset. Absolute deadlines are shifted too: otherwise every timed wait would last longer by the offset,
and a correct system would stall.

**Disk errors use the same notifications.** strace can inject errors, but cannot start and stop doing so while a program
runs. A process can have only one seccomp listener, so `call_server/` serves both clocks and disks. Its filter outranks
that of strace, so with `sync-fails` strace stops at every system call. It then sees the injected errors, and
`clusters/tracing/` knows which writes to drop. `clusters/disks/` keeps the state of each replica's disk.

**A crash point holds a call before the kernel executes it.** The harness can then take any time to kill the replica, and
still hits a window of microseconds. The server only counts and holds. The choice among the points needs all replicas, so
it is made by the harness (`engine/point_triggers.py`).

**A signal does not fail a call on a file.** Programs do not expect EINTR from a rename, so the filter defers signals once the
server has received a call. A pause must still stop a held thread. The server therefore notices a deferred signal, and has
the kernel repeat the call afterwards. Linux offers no protection for the microseconds until the server has received a call.
"""
