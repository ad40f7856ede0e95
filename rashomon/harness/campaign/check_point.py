"""Rejects the point of a scenario if it refers to an operation, a fault or a replica that does not exist."""

from __future__ import annotations

from rashomon.harness.spec.point import PointCondition, RequiredEvent
from rashomon.harness.spec.run import RunSpec, ScenarioSpec
from rashomon.harness.yaml_document import validation_error
from rashomon.node.registry import unknown_name


def check_point(case: RunSpec, scenario: ScenarioSpec) -> None:
    """Check the references in a scenario's point. A misspelled name under `never` would make the condition always true."""
    if scenario.point is None:
        return
    for index, event in enumerate(scenario.point.events):
        _check_numbers(scenario, event, "scenario", "point", "events", index)
        _check_replicas(case, event, "scenario", "point", "events", index)
    for index, forbidden in enumerate(scenario.point.never):
        _check_replicas(case, forbidden, "scenario", "point", "never", index)


def _check_numbers(scenario: ScenarioSpec, event: RequiredEvent, *key_path: str | int) -> None:
    operations, faults = ("operation", len(scenario.operations)), ("fault", len(scenario.faults))
    for key, (noun, count) in {"invoke": operations, "complete": operations, "inject": faults, "heal": faults}.items():
        if (number := getattr(event, key) or 0) > count:
            sentence = (
                f"there is no {noun} {number}: the scenario has {count}, numbered from 1 in order of `at_seconds`"
            )
            raise validation_error(sentence, *key_path, key)


def _check_replicas(case: RunSpec, condition: PointCondition, *key_path: str | int) -> None:
    names = [*case.replica_names, *dict.fromkeys(case.part_by_replica.values())]
    for key in ("sender", "receiver", "replica"):
        if (name := getattr(condition, key)) is not None and name not in names:
            raise validation_error(unknown_name("replica or part", name, names), *key_path, key)
