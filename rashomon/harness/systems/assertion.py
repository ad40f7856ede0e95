"""The schema of an assertion in a system description. `engine/assertions.py` runs assertions.

The last attempt decides. If its output was still changing in the last third of the attempts, the verdict is `unknown`. A `grep`
without a match, and a pipe that `head` has closed, are not failures. In a script that `run` only calls, a failure is
recognized only by its message on standard error.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pydantic import Field, field_validator

from rashomon.common.yaml_document import to_list, validation_error
from rashomon.faults.services import ServiceMap
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.maintenance_task import MaintenanceTask
from rashomon.node.registry import unknown_name


class ServiceCommand(DescriptionPart):
    """A command that runs in a service or a replica."""

    run: str | list[str]
    service: str = Field(
        default="n1",
        description="The service in whose (first) container the script runs, or a replica such as `n2`. Without `compose`, the "
        "script runs in the directory and the network of that replica.",
    )

    @field_validator("run", mode="before")
    @classmethod
    def _has_command(cls, run: Any) -> Any:
        words = to_list(run)
        if not all(isinstance(word, str) for word in words):
            raise validation_error("`run` must be a script, or a list of words: put numbers and other values in quotes")
        if not "".join(words[:1]).strip():
            raise validation_error("`run` is empty: write the command that checks the system")
        return run


class Assertion(ServiceCommand):
    """A command that must succeed, or print a certain output, once the system has recovered from the faults."""

    run: str | list[str] = Field(
        description="A shell script, which is executed with `sh -euc`, or a program and its arguments as a list, which "
        "needs no shell. It must not change data.",
    )
    output: str | None = Field(
        default=None,
        description='The standard output that the script must print, such as `"0"`. Surrounding whitespace is ignored.',
    )
    retry: bool = Field(
        default=True,
        description="Whether a failed assertion is repeated until `recovery_seconds` end. Use `false` if the command "
        "itself waits for the system.",
    )

    @field_validator("output", mode="before")
    @classmethod
    def _is_text(cls, output: Any) -> Any:
        if not isinstance(output, str) and type(output) is not int:
            raise validation_error('`output` must be text: put it in quotes, write "" for no output, or remove the key')
        return str(output)


def place_of(command: ServiceCommand | MaintenanceTask, replicas: Sequence[str], services: ServiceMap) -> str | None:
    """Return the replica or container in which a command runs, or None if there is no such place."""
    name = command.service
    return name if name in replicas else next(iter(services.instances.get(name) or services.resolve(name)), None)


def problem_of_place(
    command: ServiceCommand | MaintenanceTask, replicas: Sequence[str], services: ServiceMap
) -> str | None:
    """Return why a command has no place to run, or None."""
    if place_of(command, replicas, services) is not None:
        return None
    kind, known = ("service", list(services.instances)) if services.instances else ("replica", replicas)
    return services.unavailable.get(command.service) or str(unknown_name(kind, command.service, known))


def problem_of_assertions(
    assertions: Mapping[str, Assertion], case: RunSpec, file: str, services: ServiceMap
) -> str | None:
    """Return why a case cannot check the assertions of the description `file`, or None."""
    for name in assertions if case.checks.assertions is None else case.checks.assertions:
        if name not in assertions:
            return f"{file}: {unknown_name('assertion', name, assertions)}"
        if problem := problem_of_place(assertions[name], case.replica_names, services):
            return f'{file}: the assertion "{name}" cannot run: {problem}'
    return None
