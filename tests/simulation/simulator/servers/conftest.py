from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from rashomon.simulation.virtual_time.support import unavailable_reason
from tests.simulation.simulator.servers.support import Machines


@pytest.fixture(autouse=True)
def _needs_virtual_time() -> None:
    if reason := unavailable_reason():
        pytest.skip(f"needs a machine with virtual time: {reason}")


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with ExitStack() as cleanup:
        yield Machines(tmp_path, cleanup)
