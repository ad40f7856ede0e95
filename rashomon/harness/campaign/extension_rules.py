"""What an extension adds to the defaults and the validation of a case. The base classes add nothing."""

from __future__ import annotations

from collections.abc import Set

from rashomon.faults.cluster_kinds import ClusterKind
from rashomon.faults.fault import RunContext
from rashomon.harness.extensions import cluster_extension, load_part, workload_extension
from rashomon.harness.spec.run import FaultChoice, FaultStream, RunSpec
from rashomon.harness.systems.system import System


class WorkloadRules:
    own_functions: Set[str] = frozenset()
    """The functions that the extension performs itself, so that a client needs no methods for them."""
    problem_of_interactive_use: str | None = None
    """Why `rashomon.cluster` cannot drive the workload."""

    def complete(self, case: RunSpec, is_duration_stated: bool) -> RunSpec:
        """Adapt a case that has all other defaults."""
        return case

    def check(self, case: RunSpec, system: System, *key_path: str | int) -> None:
        """Raise a validation error if the case cannot run the workload. `key_path` locates its system."""

    def check_requirements(self, case: RunSpec) -> None:
        """Raise `BadInput` if a file that the run needs cannot be read."""

    def adapt_fault_context(self, context: RunContext) -> RunContext:
        return context

    def ignored_settings(
        self,
        choice: FaultChoice,
        stream: FaultStream,
        run: RunContext,
        in_options: dict[str, str],
        in_schedule: dict[str, str],
    ) -> dict[str, str]:
        """Return why each setting of a fault has no effect, given the reasons that apply in an ordinary run."""
        return in_options | in_schedule

    def problem_of_client_check(self, system: str) -> str | None:
        """Return why the client of a system with this workload gets no check, or None."""
        return None


class ClusterRules:
    def resolve_options(self, case: RunSpec) -> RunSpec:
        """Decide the system's options that depend on this machine. They can change `case.cluster_kind`."""
        return case

    def check_requirements(self) -> None:
        """Raise `MissingAbility` if this machine cannot run the kind of cluster."""


def workload_rules(workload: str) -> WorkloadRules:
    path = workload_extension(workload).rules
    rules: type[WorkloadRules] = load_part(path) if path else WorkloadRules
    return rules()


def cluster_rules(kind: ClusterKind) -> ClusterRules:
    path = cluster_extension(kind).rules
    rules: type[ClusterRules] = load_part(path) if path else ClusterRules
    return rules()
