"""The schema of a flow or a recording in the `http` section of a system description. `flows/` searches them for races."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import combinations_with_replacement
from pathlib import PurePath
from typing import Annotated, Any, NamedTuple

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, model_validator

from rashomon.common.yaml_document import to_list, validation_error
from rashomon.harness.systems.assertion import ServiceCommand
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.executables.templates import select_or_none
from rashomon.harness.systems.http.flow_verdicts import KnownFinding
from rashomon.harness.systems.http.request import FilePath, HttpRequest, ValueSource, check_saved_names
from rashomon.node.registry import unknown_name

_FinalValue = str | int | float | bool
_FinalValues = Annotated[list[_FinalValue], Field(min_length=1), BeforeValidator(to_list)]


class _Observer(BaseModel):
    until: dict[str, _FinalValues] = Field(
        default={},
        description="In `observe`, the final states of the work that follows a response, such as "
        '`{status: [COMPLETED, FAILED]}`. Each key is a path in the JSON, or `""` for the whole output.',
    )


class RequestStep(_Observer, HttpRequest):
    """A request in `setup` or `observe`."""


class CommandStep(_Observer, ServiceCommand):
    """A command in a service, for what the API cannot create or show."""

    run: str | list[str] = Field(
        description="A shell script, or a program and its arguments, as in an assertion. It must exit with 0. Saved values "
        "and `$unique` are environment variables."
    )
    save: dict[str, ValueSource] = Field(
        default={},
        description='Names values of the output for later steps. Each is `""` for the whole output, a path if the output is '
        "JSON, or `{regex: PATTERN}`.",
    )

    @model_validator(mode="after")
    def _saves_from_output(self) -> CommandStep:
        check_saved_names(self.save)
        for name, source in self.save.items():
            if source.header or source.cookie:
                raise validation_error("a command has no headers or cookies: use a path or `regex`", "save", name)
        return self

    @property
    def placeholders(self) -> set[str]:
        """The variables that the command names, as `$order` or `${order}`."""
        return set(re.findall(r"\$\{?(\w+)", str(self.run)))

    def select(self, name: str, output: str) -> Any:
        """Return the value that `save` takes from an output under this name, or None."""
        source = self.save[name]
        if source.regex is not None:
            match = re.search(source.regex, output)
            return match and match[min(1, match.re.groups)]
        value = select_or_none(output.encode(), source.path or "")
        return value if source.path or type(value) is int else output or None


class DatabaseStep(_Observer):
    """An observer of the rows that a trial inserts, updates and deletes."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    database: str = Field(description="The service of the Compose project that runs PostgreSQL, MySQL or MariaDB.")
    keep_ids: bool = Field(
        default=False,
        description="Leaves the sequences and `AUTO_INCREMENT` counters of this service unchanged, for an application that "
        "cannot handle IDs of nine or ten digits. References between new rows are then not compared.",
    )


def _parse_step(step: Any) -> Any:
    if not isinstance(step, dict):
        raise validation_error("a step is a mapping with `request` or `run`, such as {request: GET /orders}")
    if "database" in step:
        raise validation_error(
            "`database` is an observer of its own, as in `observe: {rows: {database: db}}`", "database"
        )
    is_command = "request" not in step and bool({"run", "service"} & step.keys())
    return (CommandStep if is_command else RequestStep).model_validate(step)


def _parse_observer(step: Any) -> Any:
    is_database = isinstance(step, dict) and "database" in step and not {"request", "run"} & step.keys()
    return DatabaseStep.model_validate(step) if is_database else _parse_step(step)


def _name_database(observers: Any) -> Any:
    """Expand `observe: {database: db}` to an observer that has the name of its service."""
    if not isinstance(observers, dict) or not isinstance(service := observers.get("database"), str):
        return observers
    others = dict(observers)
    del others["database"]
    return others | {"database" if service in others else service: {"database": service}}


FlowStep = Annotated[RequestStep | CommandStep, BeforeValidator(_parse_step)]
_ObserverStep = Annotated[RequestStep | CommandStep | DatabaseStep, BeforeValidator(_parse_observer)]


class StepPlace(NamedTuple):
    """The place of a step in its flow."""

    section: str
    key: str | int


class FlowSettings(DescriptionPart):
    """The keys that a flow and a recording have in common."""

    ignore: list[str] = Field(
        default=[],
        description="Fields that are not compared, in addition to the learned noise. Each is a key such as `etag`, or a path "
        "that begins with an observer, such as `cart.items.*.rank`. For a database, name a `table` or a `table.column`. "
        "`*` matches any text.",
    )
    quiet_seconds: float = Field(
        default=0.0,
        ge=0,
        le=60,
        description="How long the services must be silent before their background work counts as finished. Rashomon raises "
        "this value when it sees such work.",
    )
    accept: list[KnownFinding] = Field(
        default=[],
        description="[Known findings](../how-to/find-races.md#accept-a-known-finding), which are listed "
        "but do not fail the run.",
    )
    fail_on_errors: bool = Field(
        default=False,
        description="Whether a 5xx or a missing response that only concurrent requests get is a finding, instead of a note.",
    )


class Flow(FlowSettings):
    """Requests that work on the same data, with the steps that create and show that data."""

    setup: list[FlowStep] = Field(
        default=[], description="The requests or commands that create fresh data for a trial, usually with `{unique}`."
    )
    actions: dict[str, HttpRequest] = Field(min_length=1, description="The requests that run concurrently, by name.")
    observe: Annotated[dict[str, _ObserverStep], BeforeValidator(_name_database)] = Field(
        default={},
        description="The requests, commands or databases that show the state after the actions, by name. The default is "
        "every PostgreSQL, MySQL and MariaDB of a Compose project.",
    )
    pairs: list[list[str]] | None = Field(
        default=None,
        min_length=1,
        description="The pairs of actions to test, such as `[[redeem, withdraw]]`. The default is all pairs, including each "
        "action with itself.",
    )

    @property
    def saved_by_actions(self) -> set[str]:
        return {name for action in self.actions.values() for name in action.save}

    @property
    def all_pairs(self) -> tuple[tuple[str, ...], ...]:
        pairs = self.pairs or combinations_with_replacement(self.actions, 2)
        return tuple({frozenset(pair): tuple(pair) for pair in pairs}.values())

    @property
    def commands(self) -> list[CommandStep]:
        return [step for _, step in self.steps() if isinstance(step, CommandStep)]

    @property
    def databases(self) -> dict[str, DatabaseStep]:
        return {name: step for name, step in self.observe.items() if isinstance(step, DatabaseStep)}

    @property
    def written_observers(self) -> dict[str, RequestStep | CommandStep]:
        """The observers that are requests or commands."""
        return {name: step for name, step in self.observe.items() if not isinstance(step, DatabaseStep)}

    def steps(self) -> Iterator[tuple[StepPlace, HttpRequest | CommandStep]]:
        """Yield each request and command with its place in the flow, in the order of a trial."""
        yield from ((StepPlace("setup", number), step) for number, step in enumerate(self.setup))
        yield from ((StepPlace("actions", name), step) for name, step in self.actions.items())
        yield from ((StepPlace("observe", name), step) for name, step in self.written_observers.items())

    @model_validator(mode="after")
    def _accepts_known_actions(self) -> Flow:
        for number, finding in enumerate(self.accept):
            for action in finding.actions:
                if action not in self.actions:
                    raise validation_error(unknown_name("action", action, self.actions), "accept", number)
        return self

    @model_validator(mode="after")
    def _is_consistent(self) -> Flow:
        for number, pair in enumerate(self.pairs or ()):
            if len(pair) != 2:
                raise validation_error("a pair has two actions, as in `pairs: [[redeem, withdraw]]`", "pairs", number)
            for action in pair:
                if action not in self.actions:
                    raise validation_error(unknown_name("action", action, self.actions), "pairs", number)
        for number, first_step in enumerate(self.setup):
            if first_step.until:
                raise validation_error(
                    "only an observer can have `until`: move it to `observe`", "setup", number, "until"
                )
        saved = {"unique", *(name for step in self.setup for name in step.save), *self.saved_by_actions}
        for place, step in self.steps():
            if step.save and place.section == "observe":
                raise validation_error(
                    "an observer cannot save values: move `save` to an action or to `setup`", *place, "save"
                )
            script = str(step.run) if isinstance(step, CommandStep) else ""
            for name in saved.intersection(re.findall(r"(?<!\$)\{(\w+)\}", script)):
                raise validation_error(
                    f"a command gets {{{name}}} as an environment variable: write ${name}", *place, "run"
                )
        return self


# The schema of `recording` in the `http` section of a system description. `flows/recordings/` searches it for races.


class RecordingSettings(FlowSettings):
    """HAR files whose requests are searched for races. A file name or a list of them is short for `files`."""

    files: Annotated[list[FilePath], BeforeValidator(to_list)] = Field(
        min_length=1, description="The HAR files. Their requests are merged by time."
    )
    origins: Annotated[list[str], BeforeValidator(to_list)] = Field(
        default=[],
        description="The origins in the files whose requests are replayed, such as `localhost:3001`. By default, each "
        "file has one: the origin that receives writes, preferably at the port that the Compose file publishes.",
    )
    skip: Annotated[list[str], BeforeValidator(to_list)] = Field(
        default=[],
        description="Requests that are replayed, but neither tested nor required to work, such as `POST /search`. "
        "`*` matches any text.",
    )
    keep_ids: bool = Field(default=False, description="Leaves the sequences unchanged, as for a database observer.")

    @model_validator(mode="before")
    @classmethod
    def _is_mapping(cls, given: Any) -> Any:
        return given if isinstance(given, dict) else {"files": given}

    @property
    def name(self) -> str:
        """The name under which the option `flow` selects the recording."""
        return "+".join(PurePath(file).name for file in self.files)
