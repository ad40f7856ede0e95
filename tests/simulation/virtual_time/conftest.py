from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from rashomon.simulation.virtual_time.support import unavailable_reason
from tests.simulation.virtual_time.support import DrivenProgram, Start


@pytest.fixture(autouse=True)
def _needs_virtual_time() -> None:
    if reason := unavailable_reason():
        pytest.skip(f"needs a machine with virtual time: {reason}")


@pytest.fixture
def start() -> Iterator[Start]:
    """Starts programs, by default each in a new directory, and kills them after the test."""
    with ExitStack() as cleanup:

        def start_program(command: list[str], seed: int = 1, directory: Path | None = None) -> DrivenProgram:
            directory = directory or Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
            program = DrivenProgram(command, directory, seed)
            cleanup.callback(program.process.kill)
            return program

        yield start_program
