"""The schema of the `command` section of a system description. `executables/command_operations.py` runs its commands."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Any, Literal

from pydantic import Field, JsonValue, model_validator

from rashomon.checking.history.response_patterns import ANY, REPLY
from rashomon.common.yaml_document import validation_error
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.executables.command_operations import split_command
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.http import creation
from rashomon.harness.systems.http.description import HTTP_ARGUMENTS, Ports, needs_of
from rashomon.harness.systems.setup_requests import setup_function

_SERVER = ("host", "port")
_RESPONSE_LISTS = ("acknowledged", "missing", "mismatch", "refused", "exists")
_KEEP_SECONDS = 10.0
"""How long a session is kept while it is idle, starting or refusing, in addition to the time for a restart."""
_STARTS_PER_RESTART = 15
"""A client whose sessions keep failing spends at most one part in this many of its time on starting them."""
_QUOTED = re.compile(r""""(?:\\.|[^"\\])*"|'[^']*'""")


class CommandResponse(DescriptionPart):
    """A pattern for the response of a command. All keys that are given must match."""

    status: str = Field(
        pattern=rf"^(exit \d{{1,3}}|{REPLY})$", description="`exit 0`, `exit 1` and so on, or `reply` in a `session`."
    )
    like: JsonValue = Field(
        default=ANY,
        description="The whole output, such as `{stdout: OK, stderr: ''}`, with [the wildcards of HTTP](#responses). A "
        "session has only `stdout`. Colors and empty lines are removed, and a JSON object or array is parsed.",
    )
    text: str = Field(default="", description="A part of the output, such as `not the leader`.")


class CommandRequest(DescriptionPart):
    """A call of a client program, or a line at its prompt."""

    request: str = Field(
        pattern=r"\S",
        description="The command, or the lines that are typed in the `session` before its next prompt. A command is split "
        "into words before its placeholders are filled in, and never reaches a shell. "
        "It may begin with variables, as in `API=3 kvctl`.",
    )
    session: str = Field(
        default="",
        description="The command that starts an interactive program, such as `redis-cli -h {host}`. Each client keeps that "
        "program running, and usually restarts it after an unknown outcome.",
    )
    input: str = Field(
        default="",
        description="The standard input of the command, with placeholders. A `session` gets these lines once after its start, "
        "as in `connect {host} {port}`.",
    )

    @property
    def placeholders(self) -> set[str]:
        return placeholders_in([self.request, self.session, self.input])

    @property
    def program(self) -> str:
        return split_command(self.session or self.request)[1][0]

    @model_validator(mode="after")
    def _can_be_sent(self) -> CommandRequest:
        place = "session" if self.session else "request"
        try:
            if not split_command(self.session or self.request)[1]:
                raise validation_error("the command has no program: add one", place)
        except ValueError as error:
            raise validation_error(f"cannot split the command into words ({error}): fix its quotes", place) from None
        if "\n" in _QUOTED.sub("", self.request) and not self.session:
            raise validation_error("only a `session` takes several lines: write one command", "request")
        for key in ("session", "input") if self.session else ():
            if used := sorted(placeholders_in(getattr(self, key)).intersection(HTTP_ARGUMENTS)):
                raise validation_error(f"a session serves many operations: move {{{used[0]}}} to `request`", key)
        return self


class CommandOperation(CommandRequest):
    """Describes how to send one operation with a client program.

    ```yaml
    write:
      request: kvctl --server {host}:{port} put {key} {value}
      acknowledged: [{status: exit 0, like: {stdout: OK, stderr: ""}}]
    ```
    """

    result: str | None = Field(
        default=None,
        description="The stream with the operation's result, `stdout` or `stderr`, or a path such as `stdout.value` in its "
        "JSON. For `role`, `words.NAME` is the word after `NAME:`, and `words.w5` is the fifth word.",
    )
    result_text: str = Field(
        default="",
        pattern=r"^$|\{value\}",
        description='The line that has the result, such as `"{key} = {value}"`. It can have wildcards.',
    )
    result_base64: bool = Field(default=False, description="Whether the result in the JSON is encoded in Base64.")
    acknowledged: list[CommandResponse] = Field(
        default=[],
        description="As in [`http`](#httpoperations). Every operation but `role` needs these responses, because an exit "
        "code proves nothing.",
    )
    missing: list[CommandResponse] = Field(default=[], description="As in [`http`](#httpoperations).")
    mismatch: list[CommandResponse] = Field(default=[], description="As in [`http`](#httpoperations).")
    refused: list[CommandResponse] = Field(default=[], description="As in [`http`](#httpoperations).")
    create: CommandRequest | None = Field(
        default=None, description="As in [`http`](#httpoperations), with the keys `request`, `session` and `input`."
    )
    exists: list[CommandResponse] = Field(default=[], description="As in [`http`](#httpoperations).")
    compares_null: bool = Field(
        default=True, description="Whether a `cas` can expect a missing key, with `null` as `{old}`."
    )

    @model_validator(mode="after")
    def _is_complete(self) -> CommandOperation:
        for key in ("result_text", "result_base64"):
            if getattr(self, key) and self.result is None:
                raise validation_error(f"`{key}` needs `result`, such as `stdout`", key)
        if self.result_text and self.result_base64:
            raise validation_error("`result_base64` is for a field of JSON: remove it, or `result_text`", "result_text")
        if not self.compares_null and "old" not in self.placeholders:
            raise validation_error("`compares_null` is only for a request with {old}: remove it", "compares_null")
        if self.create and self.create.session != self.session:
            raise validation_error("`create` must have the same `session` as its write", "create")
        for name in _RESPONSE_LISTS:
            if any((pattern.status == REPLY) != bool(self.session) for pattern in getattr(self, name)):
                raise validation_error("the status is `reply` in a `session`, and otherwise like `exit 0`", name)
        return self

    def for_client(self) -> dict[str, Any]:
        lists = {
            name: [{**pattern.model_dump(), "body": {}, "location": ""} for pattern in getattr(self, name)]
            for name in _RESPONSE_LISTS
        }
        template = {**self.model_dump(), **lists, "results": {}, "takes_value": False}
        create = self.create and template | self.create.model_dump()
        return dict(creation.with_creation(template, create, lists["exists"]))


class CommandDescription(DescriptionPart):
    """Describes the operations of a system as commands of its own client program, so that no client class is needed.

    Commands run in the directory of the description, and in the network of the clients. Their changes to files are private, and
    the Unix sockets of the machine are out of their reach. Their placeholders are the arguments of the operation,
    the options, `{request_id}`, and the replica's `{host}` and `{port}`. `$NAME` is an environment variable,
    and `$$NAME` is that text. After `clients.timeout_seconds`, a command is killed, and its outcome is unknown.
    """

    port: Ports = Field(
        description="As in [`http`](#http). Without a `role` operation, a replica counts as healthy if it accepts a "
        "connection there."
    )
    operations: dict[str, CommandOperation] = Field(
        min_length=1,
        description="The command of each supported operation, such as `read`, `write` or `role`.",
    )
    setup: list[CommandRequest] = Field(
        default=[], description="As in [`http`](#http), with the keys `request`, `session` and `input` of an operation."
    )
    default_port: int | None = Field(
        default=None,
        ge=1,
        le=65535,
        description="The port of `localhost` that the program uses if its command names no server. That port then leads to "
        "the client's replica, and the program can reach nothing else.",
    )
    chooses_server: bool = Field(
        default=False,
        description="Whether the program may contact other replicas than the client's, for example to follow a redirect.",
    )
    image_of: str = Field(
        default="",
        description="The `compose` service whose image has the program. Commands then run with the files, the variables "
        "and the working directory of that service, but without its volumes.",
    )
    prompt: str = Field(
        default="",
        description='The end of the prompt in a `session`, such as `"> "`. By default, a line ends a response.',
    )
    quiet_seconds: float = Field(
        default=0.01,
        gt=0,
        le=10,
        description="How long a `session` without a prompt waits for another line of the same response.",
    )
    ignore: list[str] = Field(
        default=[], description="The lines to remove from every output, such as a log, with the wildcards of `like`."
    )
    cpu_seconds: float = Field(
        default=0.02,
        gt=0,
        le=60,
        description="The CPU time of one start of the program. The default number of clients, their rate and their "
        "timeout follow from it.",
    )
    learned: bool = Field(default=False, description="As in [`http`](#http).")
    keys: Literal["any", "alphanumeric", "numbers", "base64"] = Field(
        default="any", description="As in [`http`](#http)."
    )
    values: Literal["strings", "base64"] = Field(
        default="strings", description="With `base64`, values are sent in that encoding."
    )

    @property
    def has_sessions(self) -> bool:
        return any(operation.session for operation in self.requests().values())

    @property
    def operates_in_sessions(self) -> bool:
        """Whether no operation of a workload starts a program."""
        return all(operation.session for name, operation in self.operations.items() if name != "role")

    def requests(self) -> dict[str, CommandRequest]:
        """Return all requests, by their names in messages."""
        creations = {
            f"{name}.create": operation.create for name, operation in self.operations.items() if operation.create
        }
        return {
            **self.operations,
            **creations,
            **{setup_function(index): step for index, step in enumerate(self.setup)},
        }

    def for_client(self) -> dict[str, Any]:
        """Return the options of `executables/command_operations.py`, except for those of the system."""
        operations = {name: operation.for_client() for name, operation in self.operations.items()}
        for index, request in enumerate(self.setup):
            operations[setup_function(index)] = CommandOperation(**dict(request)).for_client()
        return {
            **self.model_dump(exclude={"cpu_seconds", "setup"}),
            "operations": operations,
            "restart_seconds": _STARTS_PER_RESTART * self.cpu_seconds,
            "keep_seconds": _KEEP_SECONDS + _STARTS_PER_RESTART * self.cpu_seconds,
            "refused": [],
            "not_done": [],
        }

    def check(self, options: Collection[str]) -> None:
        """Reject commands that use an unknown placeholder, or lack what their workload needs. `options` names the system's."""
        if self.prompt and not self.has_sessions:
            raise validation_error("no operation has a `session`: remove `prompt`", "command", "prompt")
        if "quiet_seconds" in self.model_fields_set and (self.prompt or not self.has_sessions):
            raise validation_error(
                "it applies only to a `session` without a prompt: remove it", "command", "quiet_seconds"
            )
        if self.default_port and self.chooses_server:
            sentence = "with `default_port`, the program reaches only one replica: remove `chooses_server`"
            raise validation_error(sentence, "command", "chooses_server")
        known = [*HTTP_ARGUMENTS, *(["request_number"] if self.learned else []), *_SERVER, *options]
        for name, operation in self.operations.items():
            place = ("command", "operations", name)
            self._check_request(name, operation, known, place)
            if operation.create:
                self._check_request("create", operation.create, known, (*place, "create"))
            creation.check_creation("command", name, operation)
            if problem := self._problem_of(name, operation):
                raise validation_error(f"{name!r} {problem}", *place)
        for index, request in enumerate(self.setup):
            self._check_request("setup", request, ["request_id", *_SERVER, *options], ("command", "setup", index))

    def _check_request(
        self, name: str, request: CommandRequest, known: list[str], place: tuple[str | int, ...]
    ) -> None:
        for unknown in sorted(request.placeholders.difference(known)):
            choices = ", ".join(f"{{{placeholder}}}" for placeholder in known)
            raise validation_error(f"unknown placeholder {{{unknown}}}: use one of {choices}", *place)
        if (
            name != "setup"
            and request.placeholders.isdisjoint(_SERVER)
            and not (self.default_port or self.chooses_server)
        ):
            advice = "add {host} or {port} to its command, or set `default_port` or `chooses_server`"
            raise validation_error(f"{name!r} names no server: {advice}", *place)

    def _problem_of(self, name: str, operation: CommandOperation) -> str | None:
        if name == "role":
            return None
        if not operation.acknowledged:
            return "has no `acknowledged`: list its output after a success, because an exit code proves nothing"
        unmet = []
        for needs in needs_of(name, self.operations):
            lacking = [f"{{{argument}}}" for argument in needs.required if argument not in operation.placeholders]
            if needs.has_result and operation.result is None and not (needs.is_boolean and operation.mismatch):
                lacking.append("`result`")
            unmet.append(lacking)
        return f"has no {unmet[0][0]}: add it" if unmet and all(unmet) else None
