"""Gives each start of a replica other process IDs. `inside.py` imports this file, so it uses only the standard library.

A new PID namespace counts from 1, so a restarted server would find its own ID in its PID file, and take that for another
instance. The namespace therefore continues with the ID that `inside.py` has on the machine. Every process and thread of an
earlier start has also used up an ID of the machine, so their IDs are lower, until the machine's counter wraps around.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

REPEATED_IDS = "repeated-process-ids"
"""The file in the directory of a cluster that exists if the kernel does not let a namespace choose its IDs."""


def continue_after(last_id: int, cluster: Path) -> None:
    """Let the following processes of the current PID namespace have IDs above `last_id`."""
    try:
        Path("/proc/sys/kernel/ns_last_pid").write_text(str(last_id), "ascii")
    except OSError:
        with suppress(OSError):
            (cluster / REPEATED_IDS).touch()
