"""The kinds of replica in a system description, such as brokers and controllers.

A kind is a part of the cluster (`RunSpec.parts`) that has its own scripts, so faults target it like any other part.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, Field

from rashomon.common.yaml_document import validation_error
from rashomon.faults.cluster import CLIENT, SPARE
from rashomon.faults.targets import part_problem
from rashomon.harness.spec.run import MAX_REPLICAS, RunSpec
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.node.protocol import SERVER
from rashomon.node.registry import unknown_name


def _check_scripts(run: Any) -> Any:
    # Pydantic would report the error once for each type in the union, and would name the type instead of the key.
    example = "write the shell script that runs a replica, as in `run: exec my-server --name $ME`"
    if run is None:
        raise validation_error(f"`run` is empty: {example}")
    if not isinstance(run, str | dict):
        raise validation_error(
            f"`run` must be a shell script or a mapping of names to scripts, not {run!r:.60}: {example}"
        )
    for name, script in run.items() if isinstance(run, dict) else ():
        if not isinstance(name, str) or not isinstance(script, str):
            raise validation_error(f"the name and the script of the program {name!r} in `run` must be strings", name)
    return run


Scripts = Annotated[str | dict[str, str], BeforeValidator(_check_scripts)]
"""The value of `run`: one shell script, or a script for each program of a replica."""


class ReplicaKind(DescriptionPart):
    """One kind of replica, in a system whose replicas run different programs.

    Scripts get the kind of their replica as `$KIND`, and the replicas of each kind as a variable such as
    `$REPLICAS_broker`.
    """

    run: Scripts = Field(description="Like the top-level `run`, for replicas of this kind.")
    prepare: str = Field(default="", description="Replaces the top-level `prepare` for replicas of this kind.")
    user: str = Field(
        default="",
        description="Replaces the top-level `user` for replicas of this kind. Use it if only a database needs its "
        "own account.",
    )
    replicas: int = Field(
        default=1,
        ge=1,
        le=MAX_REPLICAS,
        description="The number of replicas of this kind, unless the campaign sets `replicas`.",
    )
    clients: bool = Field(
        default=True,
        description="Whether these replicas serve clients. If not, they get neither operations nor `role` requests, and "
        "count as ready as soon as they run.",
    )

    @property
    def programs(self) -> dict[str, str]:
        """The scripts that make up one replica, by name."""
        return self.run if isinstance(self.run, dict) else {"run": self.run}


def _check_kinds(kinds: dict[str, ReplicaKind]) -> dict[str, ReplicaKind]:
    for name, kind in kinds.items():
        if not re.fullmatch("[a-z][a-z0-9]*", name):
            raise validation_error(
                f"{name!r} can't name a kind: use lowercase letters and digits, as in `broker`", name
            )
        if name in (SPARE, CLIENT) or part_problem(name):
            raise validation_error(f"{name!r} can't name a kind, because it is reserved: choose another name", name)
        if not kind.run:
            raise validation_error(f"`run` is empty: write the shell script that runs a {name}", name, "run")
    if kinds and not any(kind.clients for kind in kinds.values()):
        raise validation_error("no kind of replica serves clients: remove `clients: false` from at least one kind")
    return kinds


ReplicaKinds = Annotated[dict[str, ReplicaKind], AfterValidator(_check_kinds)]


def kind_variables(kind_by_replica: Mapping[str, str], replica: str) -> dict[str, str]:
    """Return the environment variables that tell a replica its own kind, and the replicas of every kind."""
    variables = {"KIND": kind_by_replica[replica]}
    for kind in set(kind_by_replica.values()):
        variables[f"REPLICAS_{kind}"] = " ".join(name for name, other in kind_by_replica.items() if other == kind)
    return variables


def problem_of_kinds(kinds: Mapping[str, ReplicaKind], case: RunSpec, system: str) -> str | None:
    """Return why the replicas or clients of a case do not fit the system's kinds, or None."""
    if not kinds:
        part = next((part for part in case.parts if part not in (SERVER, SPARE)), None)
        return part and f"{system} has no kind of replica {part!r}: add `kinds` to it, or set `replicas` to a number"
    if unknown := [part for part in case.parts if part not in kinds]:
        return str(unknown_name(f"kind of replica in {system}:", unknown[0], kinds))
    if case.parts.keys() != kinds.keys():
        example = ", ".join(f"{name}: {kind.replicas}" for name, kind in kinds.items())
        return f"{system} has replicas of different kinds: give a number for each, as in `replicas: {{{example}}}`"
    used = {
        case.clients.replica,
        *(operation.replica for operation in (case.scenario.operations if case.scenario else ())),
    }
    for replica, kind in case.part_by_replica.items():
        if replica in used and not kinds[kind].clients:
            return f"{replica} is of the kind {kind!r}, which serves no clients: send operations to another replica"
    return None
