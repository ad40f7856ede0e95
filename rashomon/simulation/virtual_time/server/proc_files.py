"""Generates the files in /proc that describe a server's processes or the real machine's activity; see proc(5)."""

from __future__ import annotations

import os
import re
from pathlib import Path

from rashomon.simulation.virtual_time.calls.call import SystemCall
from rashomon.simulation.virtual_time.tasks import TracedProcess

_PROCESS_FILE = re.compile(rb"/proc/(self|thread-self|\d+)(?:/task/\d+)?/(\w+)")
_NETWORK_FILE = re.compile(rb"/proc/(?:self/|\d+/)?net/(\w+)")
_MAPPING = re.compile(rb"^(\S+ \S+ \S+) \S+ \d+ *(.*)$", re.MULTILINE)
_EMPTY_FOR_PROCESS = frozenset(b"smaps smaps_rollup numa_maps io sched schedstat cgroup oom_score".split())
_EMPTY = frozenset(b"/proc/" + name for name in b"diskstats vmstat interrupts swaps locks partitions".split())
_SIZE_KB, _RESIDENT_KB = 102_400, 10_240
_PAGE_KB = 4
_MOUNTS = "/dev/vda / ext4 rw 0 0\n"
_ROUTES = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n"
_ROUTES += "eth0\t00000000\t00000000\t0001\t0\t0\t0\t00000000\t0\t0\t0\n"


def generated_text(call: SystemCall, path: bytes) -> str | None:
    """Return the content of a file, or None if the program may read the real file."""
    if not path.startswith(b"/proc/"):
        return None
    if path in _EMPTY:
        return ""
    if path == b"/proc/mounts":
        return _MOUNTS
    if path == b"/proc/sys/kernel/hostname":
        return f"{call.host.network.name}\n"
    if match := _NETWORK_FILE.fullmatch(path):
        return _listeners(call) if match[1] == b"tcp" else _ROUTES if match[1] == b"route" else ""
    if match := _PROCESS_FILE.fullmatch(path):
        process = call.program.processes.get(int(match[1])) if match[1].isdigit() else call.process
        return _process_file(call, process if process and process.threads else call.process, match[2])
    return None


def _listeners(call: SystemCall) -> str:
    """Return /proc/net/tcp, in which scripts look whether a server listens. In /proc, all sockets have the inode 1."""
    queues = "00000000:00000000 00:00000000 00000000"
    user_id = call.host.user_id
    return (
        "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
        + "".join(
            f"{number:4}: 00000000:{port:04X} 00000000:0000 0A {queues} {user_id:5} 0 1 1 0000000000000000 100 0 0 10 0\n"
            for number, port in enumerate(call.host.network.listening_ports())
        )
    )


def _process_file(call: SystemCall, process: TracedProcess, name: bytes) -> str | None:
    real = Path(f"/proc/{process.threads[0].tracee.tid}")
    if name == b"maps":
        hidden = _MAPPING.sub(
            lambda line: line[1] + b" 00:00 0 " + call.program.hide_directory(line[2]), (real / "maps").read_bytes()
        )
        return os.fsdecode(hidden)
    if name in (b"stat", b"status"):
        command = os.fsdecode((real / "comm").read_bytes()).rstrip("\n")
        parent_id = process.parent.virtual_id if process.parent else call.program.harness_id
        return (_stat if name == b"stat" else _status)(process, command, parent_id, call.host.user_id)
    return {
        b"statm": f"{_SIZE_KB // _PAGE_KB} {_RESIDENT_KB // _PAGE_KB} 0 0 0 0 0\n",
        b"mounts": _MOUNTS,
        b"mountinfo": "1 1 0:1 / / rw - ext4 /dev/vda rw\n",
        b"limits": "Limit                     Soft Limit           Hard Limit           Units\n",
    }.get(name, "" if name in _EMPTY_FOR_PROCESS else None)


def _stat(process: TracedProcess, command: str, parent_id: int, user_id: int) -> str:
    real = Path(f"/proc/{process.threads[0].tracee.tid}/stat").read_bytes().rpartition(b")")[2].split()
    fields = [parent_id, process.group_id, process.session_id, 0, -1, *[0] * 9, 20, 0, len(process.threads), 0, 0]
    # The start of the stack is real, because the JVM looks for its first thread there.
    fields += [_SIZE_KB * 1024, _RESIDENT_KB // _PAGE_KB, 0, 0, 0, int(real[25]), *[0] * 24]
    return f"{process.virtual_id} ({command}) S {' '.join(map(str, fields))}\n"


def _status(process: TracedProcess, command: str, parent_id: int, user_id: int) -> str:
    fields = {
        "Name": command,
        "State": "S (sleeping)",
        **dict.fromkeys(("Tgid", "Pid"), process.virtual_id),
        "PPid": parent_id,
        "TracerPid": 0,
        **dict.fromkeys(("Uid", "Gid"), "\t".join([str(user_id)] * 4)),
        **dict.fromkeys(("VmPeak", "VmSize"), f"{_SIZE_KB} kB"),
        **dict.fromkeys(("VmHWM", "VmRSS"), f"{_RESIDENT_KB} kB"),
        "Threads": len(process.threads),
    }
    return "".join(f"{name}:\t{value}\n" for name, value in fields.items())
