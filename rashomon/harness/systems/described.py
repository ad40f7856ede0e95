"""Systems that are described in two files: how a replica runs, in YAML, and how a client speaks to it, in Python.

`etcd.yaml`::

    client: etcd_client.py:Etcd     # a class with a method for each operation that it can do: see `programs/clients.py`
    leader_role: leader             # what the class's `role` says of the replica that leads
    options: {serializable: false}  # options for campaigns, with their defaults
    run: |                          # a shell script, or several by name, if a replica has several programs
      exec etcd --name $ME --data-dir data --initial-cluster "$CLUSTER" ...

Scripts run in the replica's folder. They are given `$ME` (`n1`), `$REPLICAS` (`n1 n2 n3`), `$COUNT` (3), `$HERE` (the folder of
this file), `$PYTHON` (the Python that has the client's libraries), and each option by its name. The class has the options as
`self.options`; one that is called `isolation` says at which level its transactions run. `$START` is 1 when a replica is
started first, and 2 after its first kill: so a cluster can be founded once. The names of the replicas are host names, and each
replica has all ports to itself.

**Members.** Replicas can join and leave if the class has `members()`, which returns the names of those that count now, and
`join(name)` and `leave(name)`, which ask the connected replica for a change. A replica that is no member runs nothing but an
idle shell. When it joins, `run` is started in an empty folder, with `$MEMBERS` (`n1 n2 n4`) and `$STATE`: `existing`, or `new`
for those that found the cluster.

A cluster that runs already has `addresses` in place of `run`. Its clients also find the replicas as `n1`, `n2`, ... at their
usual ports, so the class is the same.
"""

from __future__ import annotations

import json
import os
import re
import socket
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    ValidationError,
    create_model,
    field_validator,
    model_validator,
)

import rashomon
from rashomon.faults.cluster import CLIENT, ClusterError
from rashomon.harness.checkers.isolation.models import MODEL_OF
from rashomon.harness.checkers.isolation.settings import level_of_setting
from rashomon.harness.errors import BadInput
from rashomon.harness.history.operation_errors import ENDED, OVERRUN
from rashomon.harness.history.operations import TRANSACTION
from rashomon.harness.systems.client import Client, RequestId
from rashomon.harness.systems.client_class import ClientClass, read_class
from rashomon.harness.systems.redact import redact
from rashomon.harness.systems.system import (
    HARNESS,
    PING_SECONDS,
    Place,
    ProgramEnded,
    Programs,
    RunClients,
    System,
    SystemOptions,
)
from rashomon.harness.yaml_document import Document, explain, read_document, validation_error
from rashomon.node.machine import Machine, Operation
from rashomon.node.protocol import SPARE, Outcome
from rashomon.node.registry import UnknownName, unknown_name

_PROGRAMS = Path(__file__).with_name("programs")
SHIPPED_SYSTEMS = Path(rashomon.__file__).parent / "systems"
_ADDRESS = re.compile(r"([\w.-]+|\[[\w.:%]+\])(:\d{1,5})?")
_SLOWER_IF_TRACED = 4
_GRACE_SECONDS = 0.2
_PATIENCE = 1.5
"""How many times its own limit a library may take, but at least the grace: its own error says more than the harness's."""

_IDLE = "while sleep 60; do :; done"
"""What a replica runs that is no member."""
_CANNOT_START = 127
"""The exit code if there is no such program, of a shell and of `programs/inside.py`."""
_SEARCH_SECONDS = 10.0
"""For the search for what clients remember together."""
_MOST_CHARACTERS = 300
"""Of an error."""

_ARGUMENTS = ("key", "value", "old", "new")
_NEEDED = {
    **dict.fromkeys(("write", "enqueue", "append", "remove", "contains"), ("value",)),
    "cas": ("old", "new"),
}
"""The arguments that the request of an operation must have, besides the key."""
_NEED_RESULT = ("read", "cas", "contains", "dequeue", "list", "look")
_PLACEHOLDER = re.compile(r"(?<!\$)\{(\w+)\}")
_VARIABLE = re.compile(r"\$(?:(\w+)|\{(\w+)\})")
_PROGRAM_SUFFIXES = (".py", ".js", ".mjs", ".cjs", ".ts", ".jar", ".sh", ".rb", ".pl", ".php", ".lua", ".exs", ".dll")


def _check_headers(headers: dict[str, str]) -> dict[str, str]:
    for name, value in headers.items():
        if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII):
            raise validation_error(f"{name!r} can't be the name of a header", name)
        if re.search(r"[\x00-\x1f\x7f]", value):
            raise validation_error(f"the header {name!r} has a line break or another control character", name)
    return headers


Headers = Annotated[dict[str, str], AfterValidator(_check_headers)]


class HttpOperation(BaseModel):
    """One operation as an HTTP request. `{key}`, `{value}`, and for `cas` `{old}` and `{new}` stand for its arguments.

    write: {request: "PUT /kv/{key}", body: {value: "{value}"}}
    read: {request: "GET /kv/{key}", result: value, results: {404: null}}
    """

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    request: str = Field(description="method and path")
    body: Any = Field(default=None, description="is sent as JSON")
    result: str | None = Field(
        default=None,
        description="where the result is in the answer, as `data.value`; empty: the whole answer; default: no result",
    )
    results: dict[int, Any] = Field(default={}, description="the results that certain statuses stand for")
    headers: Headers = Field(default={}, description="headers of this request; `$NAME` is an environment variable")

    @field_validator("results", mode="before")
    @classmethod
    def _has_statuses(cls, results: Any) -> Any:
        """Take `"404"` for 404."""
        if not isinstance(results, dict):
            return results
        statuses = {int(key) if str(key).isdecimal() else key: value for key, value in results.items()}
        if wrong := [key for key in statuses if key not in range(100, 600)]:
            raise validation_error(
                f"{wrong[0]!r} is no status: write a number, as in `results: {{404: null}}`", wrong[0]
            )
        if len(statuses) < len(results):
            raise validation_error("a status is given twice: keep one")
        return statuses

    @field_validator("request")
    @classmethod
    def _has_a_method(cls, request: str) -> str:
        if not re.fullmatch(r"[A-Z]+ /\S*", request):
            raise validation_error(f"{request!r}: a request is a method and a path, as in `GET /kv/{{key}}`")
        return request


class HttpDescription(BaseModel):
    """The operations of a system that speaks HTTP. A status from 300 on means that the outcome is unknown."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    port: int = Field(ge=1, le=65535)
    operations: dict[str, HttpOperation] = Field(
        min_length=1, description="by function; `role` tells the replica's role"
    )
    not_done: list[int] = Field(default=[], description="the statuses after which an operation certainly did nothing")
    headers: Headers = Field(default={}, description="headers of every request")

    def check(self, options: Iterable[str]) -> None:
        """Refuse operations that lack an argument or a result. `options` can be used in requests too."""
        known = dict.fromkeys([*_ARGUMENTS, *options])
        if wrong := sorted(_placeholders_of(self.headers) - {*options}):
            sentence = f"{{{wrong[0]}}} is known to a single operation only: put the header there"
            raise validation_error(sentence, "http", "headers")
        for name, operation in self.operations.items():
            used = {*_PLACEHOLDER.findall(operation.request), *_placeholders_in(operation.body)}
            if unknown := sorted((used | _placeholders_of(operation.headers)) - {*known}):
                raise _problem(f"there is no {{{unknown[0]}}}, only {', '.join(f'{{{one}}}' for one in known)}", name)
            if name != "role" and "key" not in used:
                sentence = f"{name!r} has no {{key}}: clients use several keys, which the system would take for one"
                raise _problem(sentence, name)
            if lacking := [f"{{{one}}}" for one in _NEEDED.get(name, ()) if one not in used]:
                is_inside = lacking[0] in json.dumps(operation.body)
                hint = (
                    "a text in `body` is replaced only as a whole" if is_inside else "put it into `request` or `body`"
                )
                raise _problem(f"{name!r} has no {lacking[0]}: {hint}", name)
            if name in _NEED_RESULT and operation.result is None and not operation.results:
                sentence = f'{name!r} has no `result`: say where it is in the answer; `result: ""` is the whole answer'
                raise _problem(sentence, name)


def _problem(sentence: str, operation: str) -> ValidationError:
    return validation_error(sentence, "http", "operations", operation)


class Description(BaseModel):
    """The keys of the YAML file."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    description: str = Field(default="", description="one sentence for `rashomon list systems`")
    client: str = Field(default="", pattern=r"^(.+\.py:\w+)?$", description="`file.py:Class`, the file beside this one")
    http: HttpDescription | None = Field(
        default=None, description="in place of `client`: the operations as HTTP requests"
    )
    run: str | dict[str, str] = Field(
        default="", description="the shell script that runs a replica, or several by name"
    )
    addresses: list[str] = Field(
        default=[],
        description="in place of `run`: where the replicas of a cluster are that runs already, as `host:port`",
    )
    compose: str = Field(default="", description="in place of `run`: a compose file with the replicas' containers")
    replicas: list[str] = Field(default=[], description="the services of `compose` that are the replicas, in order")
    prepare: str = Field(default="", description="a shell script for a replica's folder while it is empty")
    assemble: str = Field(
        default="",
        description="a shell script that runs once, on n1, when all replicas run; repeated until it succeeds",
    )
    user: str = Field(default="", description="the user that the programs run as")
    python: str = Field(default="", description="the Python that has the client's libraries; default: that of rashomon")
    leader_role: str | None = Field(default=None, description="the role of the replica that leads")
    options: dict[str, Any] = Field(default={}, description="options that a campaign can set, with their defaults")
    levels: dict[str, str] = Field(
        default={},
        description="what the values of the option `isolation` mean: `{repeatable read: snapshot-isolation}`",
    )
    ready_seconds: float = Field(default=30.0, gt=0, le=3600, description="how long the system may take to start")

    @field_validator("run", mode="before")
    @classmethod
    def _has_scripts(cls, run: Any) -> Any:
        # Pydantic would report a mistake once for each of the two types, and name the type in place of the key.
        example = "write the shell script that runs a replica, as in `run: exec my-server --name $ME`"
        if run is None:
            raise validation_error(f"`run` is empty: {example}")
        if not isinstance(run, str | dict):
            raise validation_error(f"`run` is a shell script, or several by name, not {run!r:.60}: {example}")
        for name, script in run.items() if isinstance(run, dict) else ():
            if not isinstance(name, str) or not isinstance(script, str):
                raise validation_error(
                    f"the program {name!r} of `run` needs a name and a shell script, both as text", name
                )
        return run

    @model_validator(mode="after")
    def _has_one_client(self) -> Description:
        if bool(self.client) == (self.http is not None):
            raise ValueError("a system has either `client: file.py:Class` or `http`, with its operations as requests")
        return self

    @field_validator("levels")
    @classmethod
    def _has_known_levels(cls, levels: dict[str, str]) -> dict[str, str]:
        for name, level in levels.items():
            if level not in MODEL_OF:
                raise validation_error(str(unknown_name("isolation level", level, MODEL_OF)), name)
        return levels

    @model_validator(mode="after")
    def _has_whole_operations(self) -> Description:
        if self.http is not None:
            self.http.check(self.options)
        return self

    @model_validator(mode="after")
    def _says_what_runs(self) -> Description:
        if not (self.run or self.compose or self.addresses):
            problem = "empty" if "run" in self.model_fields_set else "missing"
            raise ValueError(
                f"`run` is {problem}: a system has one of `run`, the script that runs a replica, `compose`, a compose file, "
                "and `addresses`, if its replicas run already"
            )
        if [bool(self.run), bool(self.compose), bool(self.addresses)].count(True) != 1:
            raise ValueError(
                "a system has one of `run`, the script that runs a replica, `compose`, a compose file, and `addresses`, if "
                "its replicas run already"
            )
        if bool(self.compose) != bool(self.replicas):
            raise ValueError("`compose` and `replicas`, the services that are the replicas, belong together")
        if self.compose and (self.prepare or self.user):
            raise ValueError("`prepare` and `user` are for `run`: with `compose` the compose file says that")
        if wrong := [address for address in self.addresses if not _ADDRESS.fullmatch(address)]:
            raise ValueError(f"{wrong[0]!r} is no address: write it as host:port, such as db1:2379 or [::1]:2379")
        if self.addresses and (useless := [key for key in ("prepare", "assemble", "user") if getattr(self, key)]):
            raise ValueError(f"`{useless[0]}` is for replicas that Rashomon starts, not for `addresses`: remove it")
        return self


def _placeholders_of(headers: Mapping[str, str]) -> set[str]:
    return {name for value in headers.values() for name in _PLACEHOLDER.findall(value)}


def _placeholders_in(body: Any) -> Iterator[str]:
    """Yield the names of those strings in the body that are replaced by a value."""
    if isinstance(body, dict | list):
        for part in body.values() if isinstance(body, dict) else body:
            yield from _placeholders_in(part)
    elif isinstance(body, str) and (found := _PLACEHOLDER.fullmatch(body)):
        yield found[1]


class DescribedSystem(System):
    """The base class of all described systems; `described_system` makes the class of one file."""

    path: ClassVar[Path]
    description: ClassVar[Description]
    methods: ClassVar[frozenset[str] | None]
    """The methods of the client's class; None if they can't be known without importing it."""
    client_class: ClassVar[ClientClass | None]
    """What its file says of it; None if the client speaks HTTP."""

    socket_path: Path | None = None
    """Where `programs/clients.py` listens for clients; set by the cluster."""
    status_socket_path: Path | None = None
    """The same for the harness itself, whose links no fault touches."""
    _is_traced = False
    quoted_lines = 3
    needs_others = True
    key_prefix: str = ""
    """Precedes all keys in the system, though not in the history: a cluster that runs already has keys of its own."""

    def __init__(self, options: BaseModel | None = None) -> None:
        super().__init__(options)
        self._members_at_start: dict[str, Sequence[str]] = {}
        """By replica that has joined or left: the members since then, or none."""
        self.ready_seconds = self.description.ready_seconds
        self.assemble_command = ["sh", "-euc", self.description.assemble] if self.description.assemble else []

    def trace(self) -> None:
        """Let the writes and syncs of its replicas be noted, for a loss of power. To be called before they start."""
        self._is_traced = True
        self.ready_seconds = self.description.ready_seconds * _SLOWER_IF_TRACED

    @property
    def title_for_people(self) -> str:
        return self.path.name

    def unsupported_reason(self, machine: type[Machine], functions: Iterable[str] = ()) -> str | None:
        if self.methods is None:
            return None
        wanted = sorted(functions) or machine.functions
        missing = [function for function in wanted if function not in self.methods]
        if missing and (functions or len(missing) == len(machine.functions)):
            return f"{self.description.client or '`http`'} has no {missing[0]!r}"
        return None

    def isolation_level(self, options: Mapping[str, Any]) -> str:
        return level_of_setting(str(options.get("isolation", "")), self.description.levels).level

    def isolation_level_reason(self, options: Mapping[str, Any]) -> str:
        return level_of_setting(str(options.get("isolation", "")), self.description.levels).reason

    @property
    def programs(self) -> dict[str, str]:
        """The scripts that make up one replica, by name."""
        run = self.description.run
        return run if isinstance(run, dict) else {"run": run}

    @property
    def client_name(self) -> str:
        return self.description.client.rpartition(":")[2] or f"`http` of {self.path.name}"

    def problem_of_call(self, function: str, arguments: int) -> str | None:
        """Say why clients can't call the method of an operation with so many arguments; None if nothing is wrong."""
        return self.client_class.problem_of_call(function, arguments) if self.client_class is not None else None

    @property
    def problem_of_environment(self) -> str | None:
        """Say why the headers of requests can't have their environment variables; None if they can."""
        http = self.description.http
        for headers in [] if http is None else [http.headers, *(one.headers for one in http.operations.values())]:
            for header, text in headers.items():
                for name in map("".join, _VARIABLE.findall(text)):
                    if problem := _problem_of_variable(name):
                        return (
                            f"{self.path}: the header {header} needs the environment variable {name}, which {problem}"
                        )
        return None

    @property
    def how_to_install(self) -> str:
        """Say how to install what is missing; empty if the system doesn't come with Rashomon."""
        return f" (`sudo scripts/install-systems {self.path.stem}` installs what it needs)" if self._is_shipped else ""

    @property
    def _is_shipped(self) -> bool:
        return self.path.parent == SHIPPED_SYSTEMS.resolve()

    @property
    def has_own_client(self) -> bool:
        return self.client_class is not None and not self._is_shipped

    def command(self, place: Place) -> Sequence[str]:
        return ["sh", "-euc", next(iter(self.programs.values()))]

    def environment(self, place: Place) -> Mapping[str, str]:
        everyone = sorted([place.replica, *place.peers], key=lambda name: int(name[1:]))
        return {
            "START": str(place.start),
            **self.option_variables,  # one may be called `START`, too
            "ME": place.replica,
            "REPLICAS": " ".join(everyone),
            "COUNT": str(len(everyone)),
            "MEMBERS": " ".join(
                self._members_of(place.replica) or [one for one in everyone if not self._is_spare(one)]
            ),
            "STATE": "existing" if place.replica in self._members_at_start else "new",
            "HERE": str(self.path.parent),
            "PYTHON": self._python,
        }

    def _is_spare(self, replica: str) -> bool:
        return self.changes_members and self.parts.get(replica) == SPARE

    def _members_of(self, replica: str) -> Sequence[str] | None:
        """Return the members since the replica has joined or left; None if it is one of the founders."""
        return self._members_at_start.get(replica, () if self._is_spare(replica) else None)

    def _is_idle(self, replica: str) -> bool:
        """Whether the replica is no member, and so only waits."""
        members = self._members_of(replica)
        return members is not None and not members

    def starts_anew(self, replica: str, members: Sequence[str]) -> bool:
        if self._is_idle(replica) != bool(members):
            return False  # it was so before
        self._members_at_start[replica] = members
        return True

    def found_again(self) -> None:
        self._members_at_start.clear()

    def programs_at(self, place: Place) -> Programs:
        description, is_idle = self.description, self._is_idle(place.replica)
        scripts = dict.fromkeys(self.programs, _IDLE) if is_idle else self.programs
        return Programs(
            {name: ["sh", "-euc", script] for name, script in scripts.items()},
            self.environment(place),
            place.folder,
            description.user,
            "" if is_idle else description.prepare,
            place.temporary,
            place.folder.with_name(f"{place.replica}.record") if self._is_traced else None,
        )

    @property
    def option_variables(self) -> dict[str, str]:
        """The options as environment variables."""
        return {name: _as_text(value) for name, value in self.options.model_dump().items()}

    @property
    def _python(self) -> str:
        """The Python that has the client's libraries."""
        return self.description.python or sys.executable

    @property
    def client_command(self) -> list[str]:
        """Python, the class of the client and its options: see `programs/clients.py`."""
        options = self.options.model_dump()
        if http := self.description.http:
            if problem := self.problem_of_environment:
                raise ClusterError(problem)
            return [
                self._python,
                f"{_PROGRAMS / 'http_operations.py'}:HttpOperations",
                json.dumps({**http.model_dump(mode="json"), "options": options}),
            ]
        return [self._python, f"{self.path.parent / self.description.client}", json.dumps(options)]

    def start_clients(self, run: RunClients, replicas: Sequence[str]) -> None:
        """Start two processes with objects of the client's class: for clients, and for the statuses that the harness reads."""
        python, *arguments = self.client_command

        def start(member: str) -> Path:
            command = [python, str(_PROGRAMS / "clients.py"), f"{member}.sock", *arguments]
            try:
                return run(member, command, {"REPLICAS": " ".join(replicas)})
            except ProgramEnded as error:
                hint = self.how_to_install if error.exit_code == _CANNOT_START else ""
                reason = str(error) or "the client's class can't be started"
                raise ClusterError(reason + hint) from error

        self.socket_path, self.status_socket_path = start(CLIENT), start(HARNESS)

    def begin_run(self, places: Sequence[Place], run: str, seed: int, timeout_seconds: float) -> None:
        if self.is_attached:
            self.key_prefix = f"rashomon-{run}-"

    def hint_for_death(self, place: Place, exit_code: int | None, reason: str) -> str:
        if (user := self.description.user) and "Permission denied" in reason and Path(self._python).name in reason:
            return (
                f"; the user {user} may not run $PYTHON, which leads to {Path(self._python).resolve()}: use a Python that "
                "every user can reach, such as /usr/bin/python3, in the script or as `python:`"
            )
        for script in self.programs.values():
            for name in files_without_here(script, self.path.parent):
                if Path(name).name in reason and not (place.folder / name).exists():
                    return f"; did you mean $HERE/{name}?"
        return self.how_to_install if exit_code == _CANNOT_START else ""

    def hint_for_silence(self, replica: str, ports: Sequence[int]) -> str:
        if "ConnectionRefusedError" not in self.last_error:
            return ""
        listens = f"; {replica} listens at port {' and '.join(map(str, ports))}" if ports else ""
        return f"{listens}; a program must listen on all addresses, as 0.0.0.0, not only on localhost"

    def facts_for_commands(self, places: Sequence[Place]) -> dict[str, Any]:
        return {
            "system": str(self.path),
            "user": self.description.user,
            "environments": {place.replica: dict(self.environment(place)) for place in places},
        }

    def client(self) -> DescribedClient:
        if self.socket_path is None:
            raise ClusterError("the cluster is not up, so it serves no clients")
        return DescribedClient(self.socket_path, self.key_prefix)

    def shared_by_clients(self) -> Sequence[str]:
        if self.socket_path is None or self.client_class is None:
            return ()
        client = DescribedClient(self.socket_path)
        try:
            return client.shared()
        except (OSError, ValueError):  # their process has ended: then operations have said so
            return ()
        finally:
            client.close()

    def is_ready(self, place: Place) -> bool:
        return self.status(place) is not None

    def change_members(
        self, place: Place, f: Literal["join", "leave"], other: Place, timeout_seconds: float
    ) -> Outcome:
        if self.status_socket_path is None or self._is_idle(place.replica):
            return Outcome.fail(f"{place.replica} is no member")
        client = DescribedClient(self.status_socket_path)
        try:
            client.open(place.replica, timeout_seconds)
            client.change_members(f, other.replica)
            return Outcome.ok(None)
        except (OSError, ValueError) as error:
            return Outcome.info(str(error))
        finally:
            client.close()

    def status(self, place: Place) -> dict[str, Any] | None:
        if self.status_socket_path is None:
            return None
        if self._is_idle(place.replica):
            return {"role": None, "leader": None}
        client = DescribedClient(self.status_socket_path)
        try:
            client.open(place.replica, PING_SECONDS)
            role = client.role()
            leads = role is not None and role == self.leader_role
            members = {"members": client.members()} if self.changes_members else {}
            return {"role": role, "leader": place.replica if leads else None, **members}
        except (OSError, ValueError) as error:
            self.last_error = str(error)
            return None
        finally:
            client.close()


class DescribedClient(Client):
    """Speaks to an object of the client's class, which lives in another process: see `programs/clients.py`."""

    def __init__(self, path: Path, key_prefix: str = "") -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._path = path
        self._key_prefix = key_prefix

    def open(self, address: str, timeout_seconds: float) -> None:
        self._patience_seconds = max(timeout_seconds + _GRACE_SECONDS, timeout_seconds * _PATIENCE)
        self._reach_process(self._patience_seconds)
        answer = self._ask({"connect": [address, timeout_seconds]})
        if "ok" not in answer:
            raise ConnectionError(next(iter(answer.values())))

    def shared(self) -> list[str]:
        """Return the names of what all objects of the class share and has remembered operations, instead of `open`."""
        self._reach_process(_SEARCH_SECONDS)
        found: list[str] = self._ask({"shared": True}).get("ok", [])
        return found

    def _reach_process(self, patience_seconds: float) -> None:
        self._socket.settimeout(patience_seconds)
        # A socket's path may have 107 characters: this one is short, whatever the folder.
        folder = os.open(self._path.parent, os.O_RDONLY)
        try:
            self._socket.connect(f"/proc/self/fd/{folder}/{self._path.name}")
        except ConnectionRefusedError as error:
            raise ConnectionError(ENDED) from error
        finally:
            os.close(folder)
        self._stream = self._socket.makefile("rwb")

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        if operation["f"] == TRANSACTION:
            self._socket.settimeout(2 * self._patience_seconds)  # after an error it begins with a new connection
            steps = [[f, self._key_prefix + key, value] for f, key, value in operation["value"]]
            answer = self._ask({"f": TRANSACTION, "value": steps})
        else:
            answer = self._ask({**operation, "key": self._key_prefix + operation["key"]})
        if "ok" in answer and operation["f"] == TRANSACTION:
            return Outcome.ok([[f, key.removeprefix(self._key_prefix), value] for f, key, value in answer["ok"]])
        if "ok" in answer:
            return Outcome.ok(answer["ok"])
        return Outcome.fail(answer["fail"]) if "fail" in answer else Outcome.info(answer["info"])

    def role(self) -> str | None:
        """Return what the class's `role` says, or None if it has none. Raises `OSError` if the replica doesn't answer."""
        role = self._ask_for({"role": True})
        return None if role is None else str(role)

    def members(self) -> list[str]:
        """Return the replicas that count now, as the class's `members` says. Raises `OSError` if the replica doesn't answer."""
        return [str(name) for name in self._ask_for({"members": True})]

    def change_members(self, f: Literal["join", "leave"], replica: str) -> None:
        """Call the class's `join` or `leave`. Raises `OSError` if it fails."""
        self._ask_for({"change": [f, replica]})

    def _ask_for(self, request: Mapping[str, Any]) -> Any:
        answer = self._ask(request)
        if "ok" not in answer:
            raise ConnectionError(next(iter(answer.values())))
        return answer["ok"]

    def close(self) -> None:
        self._socket.close()

    def _ask(self, request: Mapping[str, Any]) -> dict[str, Any]:
        self._stream.write(json.dumps(request).encode() + b"\n")
        self._stream.flush()
        try:
            line = self._stream.readline()
        except TimeoutError as error:
            raise TimeoutError(OVERRUN) from error
        if not line:
            raise ConnectionError(ENDED)
        return {key: said if key == "ok" else redact(said)[:_MOST_CHARACTERS] for key, said in json.loads(line).items()}


class BadDescription(UnknownName, BadInput):
    """Commands report it as bad input, and campaigns at the line that names the system."""


def described_system(name: str) -> type[DescribedSystem]:
    """Return the system that the YAML file `name` describes. Raises `BadDescription` if the file can't be used."""
    path = Path(name).resolve()
    try:
        return _read(path, path.stat().st_mtime_ns)
    except OSError as error:
        raise BadDescription(f"cannot read the system {name} ({error.strerror})") from error
    except BadInput as error:
        raise BadDescription(str(error)) from error


@lru_cache(maxsize=64)
def _read(path: Path, changed: int) -> type[DescribedSystem]:
    document = read_document(path, number_keys=("results",))
    _refuse_other_files(document)
    try:
        description = Description.model_validate(document.data)
    except ValidationError as error:
        raise document.error(*explain(error, Description)) from error
    client: ClientClass | None = None
    if description.http is not None:
        methods: frozenset[str] | None = frozenset(description.http.operations)
    else:
        file, _, name = description.client.rpartition(":")
        client = read_class(path.parent / file, name)
        methods = client.methods
        if methods is not None and "connect" not in methods:
            raise document.error(f"{description.client} has no method `connect(self, host, timeout)`", ("client",))
        problem = client.problem_of_call("connect", 2, "host, timeout") or client.problem_of_call("role", 0)
        if problem is not None:
            raise document.error(problem, ("client",))
    if description.leader_role and methods is not None and "role" not in methods:
        kind = "an operation" if client is None else "a method"
        raise document.error(f"`leader_role` needs {kind} `role`, which asks a replica for its role", ("leader_role",))
    if description.compose and not (path.parent / description.compose).is_file():
        raise document.error(f"there is no compose file {path.parent / description.compose}", ("compose",))
    if program := _program_without_here(description, path.parent):
        sentence = f"replicas run in folders of their own, where there is no {program}: did you mean $HERE/{program}?"
        raise document.error(sentence, ("run",))
    fields: dict[str, Any] = {option: (type(default), default) for option, default in description.options.items()}
    options = create_model("Options", __base__=SystemOptions, **fields)
    members: dict[str, Any] = {"path": path, "description": description, "methods": methods, "Options": options}
    members["client_class"] = client
    members["replicas"] = len(description.replicas or description.addresses) or None
    members["changes_members"] = bool(description.run) and {"members", "join", "leave"} <= (methods or frozenset())
    members["records_syncs"] = bool(description.run)
    if description.addresses:
        members |= {"is_attached": True, "begin_run_erases": True}
    return type(path.stem, (DescribedSystem,), {**members, "leader_role": description.leader_role})


def _refuse_other_files(document: Document) -> None:
    """Refuse campaigns, compose files, and `{value}` without quotes."""
    if not isinstance(document.data, dict):
        raise document.error("a description is a mapping with keys such as `run` and `client`; this file is not")
    name = document.path.name
    for key in {"systems", "cases"} & document.data.keys():
        raise document.error(f"this file is a campaign: `rashomon run {name}`", (key,))
    if "services" in document.data:
        sentence = f"this is a compose file: `rashomon init {name}` writes a description of its replicas"
        raise document.error(sentence, ("services",))
    options = document.data.get("options")
    for place, word in document.words_in_braces.items():
        if place[:1] == ("http",) and word in {*_ARGUMENTS, *(options if isinstance(options, dict) else ())}:
            raise document.error(f'{{{word}}} is a mapping in YAML: write "{{{word}}}" in quotes', place)


def _problem_of_variable(name: str) -> str | None:
    value = os.environ.get(name)
    if value is None:
        return "is not set"
    if not value.isprintable():
        return "has a line break, or another character that can't be in a header"
    if value in redact(value):
        return (
            "would be seen in logs and reports: its value needs six characters, and its name has to say that it is secret, as "
            "API_TOKEN does"
        )
    return None


def files_without_here(script: str, folder: Path) -> list[str]:
    """Return the files of the description's folder that a script names as if it ran there: `wallet.js`."""
    words = [word.removeprefix("./") for word in re.findall(r"[\w./-]+", script) if not word.startswith(("-", "/"))]
    return [word for word in words if "." in word and (folder / word).is_file()]


def _program_without_here(description: Description, folder: Path) -> str | None:
    """Return the program that `run` can't find, because it lies beside the description.

    Only a script of a single command is judged: another one may have made the file, or changed the folder.
    """
    run = description.run
    if not isinstance(run, str) or description.prepare or re.search(r"[$]\{?HERE|dir\b|-C\b|[;&|\n]", run.strip()):
        return None
    return next((name for name in files_without_here(run, folder) if name.endswith(_PROGRAM_SUFFIXES)), None)


def _as_text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)
