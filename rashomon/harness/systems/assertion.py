"""The schema of an assertion in a system description. `engine/assertions.py` runs assertions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, field_validator

from rashomon.harness.spec.run import RunSpec
from rashomon.harness.yaml_document import validation_error
from rashomon.node.registry import unknown_name


class Assertion(BaseModel):
    """A command that must print a certain output once the system has recovered from the faults."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    run: str = Field(
        description="The shell script, which is executed with `sh -euc`. It may run many times, so it must not change data.",
    )
    output: str = Field(
        description='The standard output that the script must print, such as `"0"`. Whitespace at the beginning and at '
        "the end is ignored."
    )
    service: str = Field(
        default="n1",
        description="The service in whose container the script runs, or a replica such as `n2`. Without `compose`, the "
        "script runs in the directory and the network of that replica.",
    )

    @field_validator("run")
    @classmethod
    def _has_command(cls, run: str) -> str:
        if not run.strip():
            raise validation_error("`run` is empty: write the command whose output is checked")
        return run

    @field_validator("output", mode="before")
    @classmethod
    def _is_text(cls, output: Any) -> Any:
        if not isinstance(output, str) and type(output) is not int:
            raise validation_error('`output` must be text: put it in quotes, or write "" for no output')
        return str(output)


def problem_of_assertions(
    assertions: Mapping[str, Assertion], case: RunSpec, file: str, has_services: bool
) -> str | None:
    """Return why a case cannot check the assertions of the description `file`, or None."""
    for name in assertions if case.checks.assertions is None else case.checks.assertions:
        if name not in assertions:
            return f"{file}: {unknown_name('assertion', name, assertions)}"
        if not has_services and (service := assertions[name].service) not in case.replica_names:
            return f'{file}: the assertion "{name}" has an {unknown_name("replica", service, case.replica_names)}'
    return None
