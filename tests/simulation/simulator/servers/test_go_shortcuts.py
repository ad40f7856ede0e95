"""A Go server observes the same with its shortcuts as on the real kernel."""

from __future__ import annotations

import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.simulation.simulator.servers.support import Machines
from tests.support.programs import program

pytestmark = pytest.mark.long

WRITES = 2000


@pytest.mark.parametrize("cpus", [1, 2])
@pytest.mark.parametrize("address", ["10.0.0.1", "127.0.0.1"])
def test_connections_behave_as_in_linux(tmp_path: Path, cpus: int, address: str) -> None:
    probe = shutil.copy(program("go/connection-probe")[0], tmp_path)
    expected = subprocess.check_output([probe, "127.0.0.1"], text=True)
    if (cpus, address) == (1, "127.0.0.1"):  # a direct connection ends without an error
        expected = expected.replace("read: connection reset by peer", "<nil>")
    with ExitStack() as cleanup:
        machines = Machines(tmp_path, cleanup, cpus=cpus)
        machines.execute("n1", str(probe), address)
        assert machines.run(1) == expected.splitlines()
        assert (machines.site.machines["n1"].stop_count < WRITES) == (cpus == 1)
