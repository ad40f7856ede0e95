"""The kinds of subject that can be explored in virtual time: protocol classes, Maelstrom programs, and servers.

`subject_kind` chooses the kind of a case or a run. The kind prepares the case, generates its runs, and simulates them.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import ClassVar

from rashomon.common.errors import RunFailed
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.generate.program_runs import generate_program_run
from rashomon.simulation.generate.programs import learn_from_trial
from rashomon.simulation.generate.protocol_runs import generate_protocol_run
from rashomon.simulation.runs.real_time_checks import confirm_in_real_time, rule_out_crash, rule_out_delays
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.run import SimulationResult, simulate
from rashomon.simulation.updated import updated


class SubjectKind(ABC):
    """The steps of an exploration that depend on what is explored."""

    may_not_repeat: ClassVar[bool] = True
    """Whether a run may have another result when it is repeated, because the simulator does not control all its inputs."""

    def prepare(self, case: RunSpec) -> RunSpec:
        """Complete a case before its runs are generated. Raises `NeedsRealTime` if the case does not work in virtual time."""
        return case

    @abstractmethod
    def generate_run(self, case: RunSpec, seed: int) -> RunSpec:
        """Generate the run for a seed. The result depends only on the case and the seed."""

    @abstractmethod
    def simulate(self, spec: RunSpec) -> SimulationResult:
        """Simulate an explored run, and rule out virtual time as the cause of its findings. May raise `RunFailed`."""


class _Protocols(SubjectKind):
    may_not_repeat = False

    def generate_run(self, case: RunSpec, seed: int) -> RunSpec:
        return _randomized_or_as_written(case, seed, generate_protocol_run)

    def simulate(self, spec: RunSpec) -> SimulationResult:
        return simulate(spec)


class _Programs(SubjectKind):
    def prepare(self, case: RunSpec) -> RunSpec:
        return learn_from_trial(case)

    def generate_run(self, case: RunSpec, seed: int) -> RunSpec:
        return _randomized_or_as_written(case, seed, generate_program_run)

    def simulate(self, spec: RunSpec) -> SimulationResult:
        simulated = simulate(spec)
        rule_out_delays(spec, simulated)
        rule_out_crash(spec, simulated)
        return simulated


class _Servers(SubjectKind):
    def generate_run(self, case: RunSpec, seed: int) -> RunSpec:
        from rashomon.simulation.generate.servers import ExploredServers, generate_server_run  # needs Unix

        assert isinstance(case, ExploredServers)
        return generate_server_run(case, seed)

    def simulate(self, spec: RunSpec) -> SimulationResult:
        try:
            simulated = simulate(spec)
            rule_out_delays(spec, simulated)
            simulated.events += confirm_in_real_time(spec, simulated.events)
        except NeedsRealTime as error:
            raise RunFailed(
                f"virtual time can't be used, because {error.reason}: explore without `--cluster simulated`"
            ) from error
        return simulated


PROTOCOL_KIND: SubjectKind = _Protocols()
PROGRAM_KIND: SubjectKind = _Programs()
SERVER_KIND: SubjectKind = _Servers()


def subject_kind(spec: RunSpec) -> SubjectKind:
    """Return the kind of subject that a case or a run tests."""
    if spec.cluster_kind.runs_programs:
        return PROGRAM_KIND
    if spec.cluster_kind.runs_servers:
        return SERVER_KIND
    return PROTOCOL_KIND


def _randomized_or_as_written(case: RunSpec, seed: int, randomize: Callable[[RunSpec, int], RunSpec]) -> RunSpec:
    """Return the randomized run for a seed. If the case has limits under `require`, odd seeds run it as it is written."""
    name = f"{without_seed(case.case)}, seed {seed}"
    if case.require and seed % 2:
        return updated(case, case=name, seed=seed, cluster="simulated", explore=None)
    return randomize(updated(case, case=name), seed)
