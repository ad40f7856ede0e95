"""Measures the size of a run that is being shrunk."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from rashomon.harness.spec.run import RunSpec, ScenarioSpec

# A run of at most this size can be read step by step.
MAX_SMALL_OPERATIONS = 12
MAX_SMALL_FAULTS = 5
MAX_PROGRAM_STEPS = 10  # operations and faults together; the messages of a program take more lines to show


@dataclass(frozen=True)
class RunSize:
    """The size of a run that has a scenario, as counts of its parts and its duration."""

    operations: int
    faults: int
    messages: int
    """The number of messages that are lost, late or duplicated."""
    replicas: int
    seconds: float

    @property
    def is_small(self) -> bool:
        """Whether a person can read the run step by step."""
        return self.operations <= MAX_SMALL_OPERATIONS and self.faults <= MAX_SMALL_FAULTS

    @property
    def steps(self) -> int:
        return self.operations + self.faults

    @classmethod
    def from_spec(cls, spec: RunSpec) -> RunSize:
        scenario = spec.scenario or ScenarioSpec()
        sizes = (len(scenario.operations), len(scenario.faults), len(scenario.messages))
        return cls(*sizes, spec.replicas, round(spec.duration_seconds, 3))


Progress = Callable[[RunSize, int], None]
"""A progress callback, which receives the size of the smallest run so far and the number of attempts."""
