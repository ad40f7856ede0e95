"""The interface between a run and the simulation. `rashomon.simulation.runs` implements it for each kind of cluster."""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Literal

from rashomon.faults.cluster_kinds import ClusterKind
from rashomon.harness.engine.phases import ProgressDisplay
from rashomon.harness.extensions import cluster_extension, load_part
from rashomon.harness.runs.results import RunRecord
from rashomon.harness.spec.run import RunSpec

Label = Literal["same", "differs", "note"]
Simulate = Callable[[RunSpec, ProgressDisplay, threading.Event], Any]
"""A function that simulates a run, for example on another machine. Only the simulation reads its result."""

TOOK = " s of virtual time took "


class SimulatedSteps(ABC):
    """The steps of a run and of its replay that are specific to a simulated cluster."""

    @abstractmethod
    def __init__(
        self, record: RunRecord, progress: ProgressDisplay, interrupt: threading.Event, simulate: Simulate | None
    ) -> None:
        """Without `simulate`, the run is simulated in this process."""

    @abstractmethod
    def execute(self) -> None:
        """Simulate the run, and save its history."""

    @abstractmethod
    def after_checks(self) -> None:
        """Add what depends on the findings, such as a trace."""

    @staticmethod
    @abstractmethod
    def compare(first: Path, second: Path) -> Iterator[tuple[Label, str]]:
        """Compare the files of two stored runs that should be equal, and yield a label and a message for each."""

    @staticmethod
    def changed_inputs(directory: Path, spec: RunSpec) -> list[str]:
        """Return the files and variables of this machine that a stored run has used, and that have changed since."""
        return []


def simulated_steps(kind: ClusterKind) -> type[SimulatedSteps] | None:
    """Return the steps for a kind of cluster, or None if its replicas are real."""
    path = cluster_extension(kind).steps
    return load_part(path) if path else None


def is_timing_note(note: str) -> bool:
    """Return whether a note of a run only says how long the simulation took."""
    return TOOK in note
