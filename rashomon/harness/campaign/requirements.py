"""Checks, before anything starts, that this machine has the software and the access that all cases of a campaign need."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.common.errors import MissingAbility
from rashomon.common.fault_catalog import make_fault
from rashomon.harness.campaign.extension_rules import cluster_rules, workload_rules
from rashomon.harness.clusters.capabilities import require_namespaces
from rashomon.harness.sources import short_name
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.abilities import OwnsResources, missing_for_upgrade
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.software import require_software
from rashomon.harness.systems.system import System


def check_requirements(cases: Sequence[RunSpec]) -> None:
    """Raise `MissingAbility` if this machine cannot run a case. A single message lists all missing programs and drivers.

    If nothing is missing, log in to each database that the cases name by URL. That raises `BadInput` or `RunFailed` if
    the database cannot be used.
    """
    for kind in dict.fromkeys(case.cluster_kind for case in cases):
        cluster_rules(kind).check_requirements()
    systems = _systems_of(cases)
    for case, system in systems:
        require_namespaces(system, short_name(case.system.name))
    require_software(
        (short_name(case.system.name), software) for case, system in systems for software in system.required_software()
    )
    for case in cases:
        check_upgrades(case)
        workload_rules(case.workload.name).check_requirements(case)
    for system in {case.system.name: system for case, system in systems}.values():
        if isinstance(system, OwnsResources):
            system.check_access()


def check_upgrades(case: RunSpec) -> None:
    """Raise `MissingAbility` if a fault would restart replicas with software that is not installed."""
    for planned in case.planned_faults:
        changes = make_fault(planned.fault, planned.options).changed_system_options
        if changes and (missing := missing_for_upgrade(make_system(case.system.name, case.system.options), changes)):
            raise MissingAbility(f"{planned.fault}: {missing}")


def _systems_of(cases: Sequence[RunSpec]) -> list[tuple[RunSpec, System]]:
    """Return a case and its system for each distinct configuration that runs on real replicas."""
    distinct = {
        (case.system.model_dump_json(), case.cluster): case for case in cases if not case.cluster_kind.has_virtual_time
    }
    return [
        (case, make_system(case.system.name, case.system.options, case.machine or "kv")) for case in distinct.values()
    ]
