"""A program that injects clock and disk faults into unmodified replicas, on Linux, without root or a compiler.

A local cluster starts one call server (`clusters/call_connection.py`), and starts each replica under a seccomp filter that
passes a few system calls to the server; see seccomp_unotify(2). The server runs outside the replicas, so it is neither paused
nor killed with them. In a Compose project, each intercepted service has its own server (`clusters/interception/`).

| module        | job |
|---|---|
| server        | the event loop, and the requests of the harness |
| disks         | chooses the writes and syncs that reach the server, and fails or delays them |
| undo_log      | follows the changes and syncs of a replica's files, for power loss and `sync-fails` |
| entry_log     | keeps the uncommitted creations, renames and deletes of a replica |
| undo_file     | keeps the durable content of one file |
| points        | counts a replica's crash points, and holds it at one of them |
| files         | finds the file that a call changes |
| clocks        | chooses the clock calls that reach the server, handles them, and holds the threads that wait for a deadline |
| replica       | the clock offsets of one replica, and their measurement |
| process       | replaces the clock functions of one process, with the vDSO code of `simulation/virtual_time/` |
| notifications | receives and completes system calls |
| machine_code  | the functions that replace those of the vDSO |

Design decisions:

**A clock jump changes only an offset.** A program's vDSO is patched at its start, when no thread can be executing that code.
Absolute deadlines are shifted too: otherwise every timed wait would last longer by the offset, and a correct system would
stall.

**One server has all faults,** because a process can have only one seccomp listener. `clusters/disks/` keeps the state of each
replica's disk.

**Power loss uses an undo log.** Before a change, the server saves the affected pages, and at a sync it forgets them. A restored
page has content that it really had, no earlier than its last sync, and Linux may store unsynced pages in any order. Copies of
whole files at each sync would be too slow, and FUSE and loop devices need privileges.

**A crash point holds a call before the kernel executes it.** The harness can then take any time to kill the replica, and
still hits a window of microseconds. The server only counts and holds. The choice among the points needs all replicas, so
it is made by the harness (`engine/point_triggers.py`).

**A signal does not fail a call on a file.** Programs do not expect EINTR from a rename, so the filter defers signals once the
server has received a call. A pause must still stop a held thread. The server therefore notices a deferred signal, and has
the kernel repeat the call afterwards. Linux offers no protection for the microseconds until the server has received a call.
"""
