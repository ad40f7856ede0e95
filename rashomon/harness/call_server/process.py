"""Finds the processes of a replica, and replaces their clock functions through /proc/PID/mem."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from rashomon.harness.call_server.machine_code import FLAG_POSITION, LISTING, SLOT, ClockKind
from rashomon.harness.clusters.replica_processes import children_by_parent, mount_namespace
from rashomon.harness.linux import thread_state
from rashomon.harness.linux.tracing import BadAddress, TraceeMemory
from rashomon.harness.linux.vdso import AT_SYSINFO_EHDR, Vdso, auxiliary_vector
from rashomon.harness.linux.x86_64 import parse_listing

INACCESSIBLE = (OSError, BadAddress)
"""The errors from a process that has ended, is in the middle of an exec, or forbids access to its memory."""

_CODE, _POSITIONS_BY_LABEL = parse_listing(LISTING)


class ProcessClocks:
    """The clock functions of the process that a thread belongs to. A fork inherits them, and an exec resets them."""

    def __init__(self, tid: int) -> None:
        self.memory = TraceeMemory(tid)
        try:
            self._vdso = Vdso(self.memory, auxiliary_vector(tid).get(AT_SYSINFO_EHDR, 0))
            self._address = self._vdso.spare_address(len(_CODE) + len(ClockKind) * SLOT.size)
            self.is_redirected = self.memory.read(self._address, len(_CODE)) == _CODE
        except BaseException:
            self.close()
            raise

    def redirect(self, offsets_ns: Sequence[int]) -> None:
        """Replace the functions. No thread of the process may be executing them."""
        self.memory.write(self._address, _CODE + b"".join(SLOT.pack(offset, True) for offset in offsets_ns))
        self._vdso.redirect({label: self._address + position for label, position in _POSITIONS_BY_LABEL.items()})

    def offset_ns(self, kind: ClockKind) -> int:
        return self.memory.unpack("q", self._slot(kind))[0]

    def set_offset(self, kind: ClockKind, offset_ns: int) -> None:
        """Change an offset. The process must be reporting its readings of this clock."""
        self.memory.pack("q", self._slot(kind), offset_ns)

    def set_reporting(self, kind: ClockKind, is_reporting: bool) -> None:
        self.memory.pack("?", self._slot(kind) + FLAG_POSITION, is_reporting)

    def _slot(self, kind: ClockKind) -> int:
        return self._address + len(_CODE) + kind * SLOT.size

    def close(self) -> None:
        self.memory.close()


def name_of(tid: int) -> str:
    """Return the name of the program that a thread belongs to."""
    return Path(f"/proc/{process_id(tid)}/comm").read_text("utf-8", "replace").strip()


def process_id(tid: int) -> int:
    return int(Path(f"/proc/{tid}/status").read_bytes().partition(b"\nTgid:")[2].split()[0])


def programs_of(supervisor: int) -> dict[int, str]:
    """Return a live thread and the name of each process of a replica, except for Rashomon's own processes.

    `supervisor` is the pid of `inside.py`. Its child is PID 1 of the replica, and adopts all orphans.
    """
    children = children_by_parent()
    return _with_descendants([pid for init in children[supervisor] for pid in children[init]], children)


def programs_in_container(main: int) -> dict[int, str]:
    """Return the same for the container whose main process is `main`. PID 1 belongs to the holder, and adopts all orphans.

    The processes of `docker exec` and of health checks are left out, because they bypass the launcher.
    """
    children = children_by_parent()
    orphans = [pid for pid in children[1] if mount_namespace(pid) == mount_namespace(main)]
    return _with_descendants([main, *orphans], children)


def _with_descendants(pending: list[int], children: dict[int, list[int]]) -> dict[int, str]:
    names_by_tid = {}
    while pending:
        pid = pending.pop()
        pending += children.pop(pid, ())
        with suppress(OSError):
            # The main thread can exit before the others, and its memory is then inaccessible.
            tids = (int(task.name) for task in Path(f"/proc/{pid}/task").iterdir())
            live = next((tid for tid in tids if thread_state(tid)[0] not in "ZX"), None)
            if live:
                names_by_tid[live] = name_of(pid)
    return names_by_tid
