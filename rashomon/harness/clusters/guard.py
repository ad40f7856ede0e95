"""Ends all processes of a local cluster when the harness has died: `python -m rashomon.harness.clusters.guard RECORD`.

It also removes what they had stored in memory.

    harness --- pipe ---> standard input of this process

The pipe ends when the harness ends, even by SIGKILL. A replica that is paused can't notice that, and a program that knows
nothing of Rashomon doesn't look. This process is never paused. `RECORD` is the file of the cluster's `ClusterRecord`.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from rashomon.harness.clusters.process_ids import identify
from rashomon.harness.clusters.records import ClusterRecord

_START_SECONDS = 0.5
"""How long a process that the harness was just starting may take to be found."""


def start_guard(record: ClusterRecord, environment: dict[str, str]) -> subprocess.Popen[bytes]:
    """Start the guard of a cluster. To end it, kill it: else it ends the cluster when its standard input ends."""
    return subprocess.Popen(
        [sys.executable, "-m", __name__, str(record.path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env=environment,
        start_new_session=True,  # what ends the harness in a terminal must not end its guard
    )


def main() -> None:
    while os.read(0, 4096):
        pass
    for _ in range(2):
        path = Path(sys.argv[1])
        try:
            record = ClusterRecord.load(path)
        except FileNotFoundError:  # the whole folder was removed, as test runners do: the mark of its processes is left
            record = ClusterRecord(path.stem, "local", identify(os.getpid()))
        if record.owner is None:  # left running on purpose
            return
        record.stop_children()
        time.sleep(_START_SECONDS)
    shutil.rmtree(record.memory, ignore_errors=True)  # the next command may be far away


if __name__ == "__main__":
    main()
