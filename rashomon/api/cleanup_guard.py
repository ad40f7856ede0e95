"""A guard process that cleans up if a Python program dies while it has a cluster, for example after SIGKILL.

On the command line, the next `rashomon` command removes the containers and files of a killed run. A test that is killed
by its timeout may be the last thing that a CI job does, so this guard performs the same cleanup at once. Its standard
input is a pipe from the program, which closes when the program exits.
"""

from __future__ import annotations

import os
import sys
import time
from contextlib import AbstractContextManager, closing
from pathlib import Path

_SETTLE_SECONDS = 1.0
"""The time for the Docker engine to finish requests of the dead program, such as the creation of a container."""


def cleanup_guard() -> AbstractContextManager[object]:
    """Within the block, keep a process that cleans up if this process dies."""
    from rashomon.harness.clusters.guard import Guard  # not needed in the guard itself

    # PYTHONPATH would be simpler, but it would break docker-compose 1, which is a Python program with its own packages.
    import_path = [str(Path(path).absolute()) for path in sys.path]
    program = f"import sys; sys.path[:] = {import_path!r}; import {__name__} as guard; guard.main({os.getpid()})"
    return closing(Guard([sys.executable, "-c", program]))


def main(pid: int) -> None:
    """Wait until the program with this pid has exited, and clean up. The imports are delayed to keep the guard cheap."""
    while os.read(0, 4096):
        pass
    from rashomon.harness.clusters.cleanup import clean_up
    from rashomon.harness.clusters.hosts.docker.compose import CALLER
    from rashomon.harness.clusters.process_ids import find_marked, kill

    for process in find_marked(f"{CALLER}={pid}"):  # Compose would continue to start containers
        kill(process)
    time.sleep(_SETTLE_SECONDS)
    clean_up()
