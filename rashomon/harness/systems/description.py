"""The schema of a system description (a YAML file). `external.py` has an example, and turns a description into a `System`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, ValidationError, field_validator, model_validator

from rashomon.harness.checkers.isolation.models import MODEL_OF
from rashomon.harness.yaml_document import validation_error
from rashomon.node.registry import unknown_name

_ADDRESS = re.compile(r"([\w.-]+|\[[\w.:%]+\])(:\d{1,5})?")
HTTP_ARGUMENTS = ("key", "value", "old", "new")
_REQUIRED_ARGUMENTS = {
    **dict.fromkeys(("write", "enqueue", "append", "remove", "contains"), ("value",)),
    "cas": ("old", "new"),
}
"""The placeholders that the HTTP request of each operation must contain, in addition to `{key}`."""
_NEED_RESULT = ("read", "cas", "contains", "dequeue", "list", "look")
_PLACEHOLDER = re.compile(r"(?<!\$)\{(\w+)\}")


def _check_headers(headers: dict[str, str]) -> dict[str, str]:
    for name, value in headers.items():
        if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII):
            raise validation_error(f"{name!r} can't be the name of a header", name)
        if re.search(r"[\x00-\x1f\x7f]", value):
            raise validation_error(f"the header {name!r} has a line break or another control character", name)
    return headers


Headers = Annotated[dict[str, str], AfterValidator(_check_headers)]


class HttpOperation(BaseModel):
    """Describes how to send one operation as an HTTP request.

    The placeholders `{key}` and `{value}`, or `{key}`, `{old}` and `{new}` for `cas`, are replaced by the arguments of
    the operation. The name of an option in braces, such as `{mode}`, is replaced by the option's value. Write
    placeholders in quotes, because YAML reads an unquoted `{value}` as a mapping.

    ```yaml
    write: {request: "PUT /kv/{key}", body: {value: "{value}"}}
    read: {request: "GET /kv/{key}", result: value, results: {404: null}}
    ```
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
        """Convert status codes written as strings, such as `"404"`, to integers, and validate them."""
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
    """Describes the operations of a system with an HTTP API, so that no client class is needed.

    The outcome of an operation is unknown if there is no response, or if the status is 300 or higher and is listed in
    neither `results` nor `not_done`.
    """

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    port: int = Field(ge=1, le=65535)
    operations: dict[str, HttpOperation] = Field(
        min_length=1, description="by function; `role` tells the replica's role"
    )
    not_done: list[int] = Field(default=[], description="the statuses after which an operation certainly did nothing")
    headers: Headers = Field(default={}, description="headers of every request")

    def check(self, options: Iterable[str]) -> None:
        """Reject operations that lack a required placeholder or a result. `options` names the additional valid
        placeholders.
        """
        known = dict.fromkeys([*HTTP_ARGUMENTS, *options])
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
            if lacking := [f"{{{one}}}" for one in _REQUIRED_ARGUMENTS.get(name, ()) if one not in used]:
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
    """A system description is a YAML file that says how to run the replicas of an external system and how clients talk
    to them.

    A description needs exactly one of `run`, `compose` and `addresses`, and exactly one of `client` and `http`.

    The scripts `run` and `prepare` are executed with `sh -euc`, so a failing command ends the script. Their working
    directory is the replica's own directory, which survives a kill. Scripts have these environment variables, in
    addition to one variable per option:

    - `$ME`: the name of this replica, such as `n1`. Replica names are also host names.
    - `$REPLICAS` and `$COUNT`: the names of all replicas (`n1 n2 n3`) and their number.
    - `$HERE`: the directory that contains the description.
    - `$PYTHON`: the interpreter given by `python`.
    - `$START`: 1 on the replica's first start, 2 after its first restart, and so on.
    - `$MEMBERS` and `$STATE`: the initial members and `new`. For a replica that joins later, the members at that time
      and `existing`.

    The description and the options are copied into every run directory, so keep passwords and tokens in environment
    variables.
    """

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
        # Pydantic would report the error once for each type in the union, and would name the type instead of the key.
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
    """Yield the names of the placeholders in a request body. Only a string that consists of a single placeholder counts."""
    if isinstance(body, dict | list):
        for part in body.values() if isinstance(body, dict) else body:
            yield from _placeholders_in(part)
    elif isinstance(body, str) and (match := _PLACEHOLDER.fullmatch(body)):
        yield match[1]
