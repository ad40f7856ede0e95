"""A Go server observes the same with its shortcuts as on the real kernel."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.simulator.servers.support import Machines
from tests.support.programs import program

WRITES = 2000


@pytest.mark.slow
@pytest.mark.parametrize("cpus", [1, 2])
def test_connections_behave_as_in_linux(tmp_path: Path, cpus: int) -> None:
    probe = shutil.copy(program("go/connection-probe")[0], tmp_path)
    with ExitStack() as cleanup:
        machines = Machines(tmp_path, cleanup, cpus=cpus)
        machines.execute("n1", str(probe))
        assert machines.run(1) == subprocess.check_output([probe], text=True).splitlines()
        assert (machines.site.machines["n1"].stop_count < WRITES) == (cpus == 1)
