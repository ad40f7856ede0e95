"""Reads a description file, checks it against its client class, and creates its `ExternalSystem`."""

from __future__ import annotations

import logging
import os
import warnings
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any, NamedTuple

from pydantic import BaseModel, BeforeValidator, ValidationError, create_model

from rashomon.checking.checkers.text.client_advice import CLASS_ADVICE, ClientAdvice
from rashomon.common.errors import BadInput
from rashomon.common.text import no_effect
from rashomon.common.yaml_document import Document, DocumentError, KeyPath, explain, read_document
from rashomon.faults.traits import OptionsByName
from rashomon.harness.in_runner import is_in_runner
from rashomon.harness.mappings import without_empty
from rashomon.harness.sources import source_of
from rashomon.harness.systems.class_client import ClassClient
from rashomon.harness.systems.client_class import ClientClass, read_class
from rashomon.harness.systems.client_interface import ClientInterface
from rashomon.harness.systems.command.client import CommandClient
from rashomon.harness.systems.command.description import CommandOperation
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.description import (
    Description,
    parse_survived_faults,
    program_without_here,
    reject_common_errors,
)
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, ExternalSystem, LoadedDescription
from rashomon.harness.systems.http.client import DescribedHttpClient
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.document import DescriptionDocument
from rashomon.harness.systems.http.flows import FlowSettings
from rashomon.harness.systems.http.operation import HttpOperation
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.harness.systems.sql.client import DescribedSqlClient
from rashomon.harness.systems.sql.description import SqlOptions, option_fields
from rashomon.harness.systems.start_lines.lines import replica_lines
from rashomon.harness.systems.start_lines.system import StartLinesSystem
from rashomon.harness.systems.system import SystemOptions
from rashomon.node.registry import UnknownName
from rashomon.secrets.set_up import STORED_SECRET, export_secrets, key_with_secret, learn_description

_log = logging.getLogger(__name__)

_OWN_VARIABLES = ("ME", "REPLICAS", "COUNT", "MEMBERS", "STATE", "HERE", "PYTHON")
"""The variables of scripts that take precedence over an option with the same name."""

_FUNCTIONS = ("enqueue", "dequeue")


class BadDescription(UnknownName, BadInput):
    """A system description is unreadable or invalid.

    Commands report this error as bad input. The campaign loader reports it at the line that names the system.
    """


def load_external_system(name: str, options: OptionsByName | None = None) -> ExternalSystem:
    """Return a new system for the description file `name`.

    Raises `BadDescription` if the file is unreadable or invalid, and pydantic's `ValidationError` for invalid options.
    """
    path = Path(name).resolve()
    try:
        loaded = _read(path, path.stat().st_mtime_ns)
    except OSError as error:
        raise BadDescription(f"cannot read the system {name} ({error.strerror})") from error
    except BadInput as error:
        raise BadDescription(str(error)) from error
    description = loaded.description
    kind = StartLinesSystem if description.start else ComposeSystem if description.compose else ExternalSystem
    return kind(loaded, loaded.Options.model_validate(options or {}))


def advice_for(system: str) -> ClientAdvice:
    """Return the advice for the client of a system description, or that for a class if the file cannot be read."""
    try:
        return load_external_system(system).client_kind.advice
    except BadDescription:
        return CLASS_ADVICE


def reject_ignored_keys(name: str) -> None:
    """Raise `BadDescription` if the system `name` has a description with a key that has no effect.

    Loading does not check this, so that the stored runs of such a description can still be opened and replayed.
    """
    if source_of(name).copied_file:
        system = load_external_system(name)
        if key := next(ignored_keys(system.description), None):
            raise BadDescription(str(_read_document(system.path).error(str(key), key.place)))


def _read_document(path: Path) -> Document:
    return read_document(path, number_keys=("results",), kind=DescriptionDocument)


def _reject_missing_uploads(description: Description, document: Document) -> None:
    for name in description.http.file_paths if description.http else ():
        if not os.path.isfile(document.path.parent / name):  # noqa: PTH113 (it never raises)
            line = next((number for number, text in enumerate(document.text.split("\n"), 1) if name in text), None)
            sentence = f"there is no file {name!r} to upload: give its path relative to {document.path.parent}"
            raise DocumentError(document.path, line, sentence)


def _client_of(description: Description, path: Path, source: ClientClass | None) -> ClientInterface:
    if description.http is not None:
        return DescribedHttpClient(path, description.http, description.addresses)
    if description.command is not None:
        return CommandClient(path, description.command)
    if description.sql is not None:
        has_ended_setup = bool(description.start) and not description.after_each_start
        has_standbys = description.leader_role is not None and not description.routers
        return DescribedSqlClient(
            description.sql,
            has_standbys,
            description.levels,
            has_ended_setup,
            directory=path.parent,
            keeps_server_name=not description.run,
        )
    return ClassClient(path.parent, description.client, source)


def _read_client_class(description: Description, document: Document) -> ClientClass:
    file, _, name = description.client.rpartition(":")
    client = read_class(document.path.parent / file, name)
    if client.methods is not None and "connect" not in client.methods:
        raise document.error(f"{description.client} has no method `connect(self, host, timeout)`", ("client",))
    problem = client.problem_of_call("connect", 2, "host, timeout") or client.problem_of_call("role", 0)
    if problem is not None:
        raise document.error(problem, ("client",))
    _check_maintenance_calls(description, client, document)
    return client


def _check_maintenance_calls(description: Description, client: ClientClass, document: Document) -> None:
    for name, task in description.maintenance.items():
        place = ("maintenance", name, "call")
        if task.call and client.methods is not None and task.call not in client.methods:
            raise document.error(f"{description.client} has no method `{task.call}(self, host)`", place)
        if problem := client.problem_of_call(task.call, 1, "host"):
            raise document.error(problem, place)


@contextmanager
def _explaining(document: Document, model: type[BaseModel], *place: str) -> Iterator[None]:
    """Turn a validation error of the model at `place` into an error with a line number."""
    try:
        yield
    except ValidationError as error:
        sentence, inner_place = explain(error, model)
        raise document.error(sentence, (*place, *inner_place)) from error


def _type_of(default: Any) -> Any:
    """Return the type of an option. If its default is a list, a single value stands for a list of that value."""
    if isinstance(default, list):
        return Annotated[list[Any], BeforeValidator(_as_list)]
    return type(default)


def _as_list(value: Any) -> Any:
    return [value] if isinstance(value, str | int | float) else value


def _options_model(description: Description, document: Document) -> type[SystemOptions]:
    fields: dict[str, Any] = {option: (_type_of(default), default) for option, default in description.options.items()}
    with _explaining(document, SqlOptions, "options"):
        fields |= option_fields(description.options) if description.sql else {}
    with warnings.catch_warnings():  # names such as `schema` and `json` shadow only deprecated methods of pydantic
        warnings.simplefilter("ignore", UserWarning)
        return create_model("Options", __base__=SqlOptions if description.sql else SystemOptions, **fields)


@lru_cache(maxsize=64)
def _read(path: Path, modified_ns: int) -> LoadedDescription:
    document = _read_document(path)
    is_builtin = path.parent == BUILTIN_SYSTEMS_DIRECTORY
    if not is_builtin:
        learn_description(document.data, path.parent)
    reject_common_errors(document)
    with _explaining(document, Description):
        description = Description.model_validate(document.data)
    if place := key_with_secret({"survives": description.survives, "search_options": description.search_options}):
        raise document.error(STORED_SECRET, place)
    export_secrets(description.passwords, path.parent)
    source = _read_client_class(description, document) if description.client else None
    client = _client_of(description, path, source)
    if description.role_from:
        client.notices_pause = False
    methods = client.methods
    if description.leader_name and methods is not None and "role" not in methods:
        sentence = f"`leader_role` needs {client.method_noun} `role` that returns a replica's role"
        raise document.error(sentence, ("leader_role",))
    if description.compose and not (path.parent / description.compose).is_file():
        raise document.error(f"there is no compose file {path.parent / description.compose}", ("compose",))
    _reject_missing_uploads(description, document)
    if program := program_without_here(description, path.parent):
        sentence = f"each replica runs in its own directory, which has no {program}. Did you mean $HERE/{program}?"
        raise document.error(sentence, ("run",))
    if description.python and is_in_runner():
        sentence = "the runner container installs the client's packages in its own Python, and uses that instead"
        _log.warning("warning: %s", document.error(sentence, ("python",)))
    options = _options_model(description, document)
    with _explaining(document, options, "search_options"):
        options.model_validate(description.search_options)
    replicas = len(description.replicas or description.addresses or replica_lines(description.start)) or None
    workload_defaults = queue_options(description, methods, document)
    survived = parse_survived_faults(description.survives)
    loaded = LoadedDescription(path, description, options, client, source, replicas, workload_defaults, survived)
    return loaded._replace(replicas=ComposeSystem(loaded).preview().replica_count) if description.compose else loaded


class IgnoredKey(NamedTuple):
    """A key of a description that has no effect."""

    place: KeyPath
    reason: str
    """The rest of the sentence "`key` has no effect", including what to do."""

    def __str__(self) -> str:
        return no_effect(".".join(map(str, self.place)), self.reason)


def ignored_keys(description: Description) -> Iterator[IgnoredKey]:
    """Yield each key that the description sets in vain."""
    for key in ("prepare", "user") if description.kinds else ():
        if getattr(description, key) and all(getattr(kind, key) for kind in description.kinds.values()):
            yield IgnoredKey((key,), f"because every kind has its own `{key}`: remove it")
    if description.levels and "isolation" not in description.options and not description.sql:
        yield IgnoredKey(("levels",), "without the option `isolation`: add that to `options`, or remove it")
    if description.cache_seconds and not description.converges:
        yield IgnoredKey(("cache_seconds",), "with `converges: false`: remove one of the two")
    yield from _ignored_options(description)
    if description.http is not None:
        yield from _ignored_in_http(description.http)


def _ignored_options(description: Description) -> Iterator[IgnoredKey]:
    """Yield the options that reach nothing. Whether a program or a client class reads an option cannot be known."""
    http = description.http
    used = (
        placeholders_in(http.headers).union(*(request.placeholders for request in http.requests())) if http else set()
    )
    for name in description.options:
        if name in used or name == "isolation":
            continue
        if http and description.addresses:
            yield IgnoredKey(("options", name), f"because no request has the placeholder {{{name}}}: remove it")
        elif name in _OWN_VARIABLES and (description.run or description.kinds):
            yield IgnoredKey(("options", name), f"on scripts, because Rashomon sets ${name} itself: rename it")


def _ignored_in_http(http: HttpDescription) -> Iterator[IgnoredKey]:
    if http.values != "json" and not http.operations:
        yield IgnoredKey(("http", "values"), "without `operations`: remove it")
    yield from _ignored_logins(http)
    for name, flow in http.flows.items():
        yield from _ignored_in_flow(flow, ("http", "flows", name))
    if http.recording is not None:
        yield from _ignored_in_flow(http.recording, ("http", "recording"))


def _ignored_logins(http: HttpDescription) -> Iterator[IgnoredKey]:
    steps = [step for flow in http.flows.values() for _, step in flow.steps() if isinstance(step, HttpRequest)]
    users = {request.user for request in (*http.operation_requests, *steps)}
    for number, step in enumerate(http.login):
        if step.user not in users:
            sender = f"has `as: {step.user}`" if step.user else "is without `as`"
            reason = f"because no request in `operations` or `flows` {sender}: remove this step"
            yield IgnoredKey(("http", "login", number), reason)


def _ignored_in_flow(flow: FlowSettings, place: KeyPath) -> Iterator[IgnoredKey]:
    for number, finding in enumerate(flow.accept):
        if finding.by and finding.pairs:
            yield IgnoredKey((*place, "accept", number, "by"), "next to `pairs`, since a race has no fault: remove it")


def queue_options(description: Description, methods: Collection[str] | None, document: Document) -> dict[str, bool]:
    """Return the options that differ from their defaults. Raises `BadInput` if the queue cannot be tested."""
    if "delivery" in description.model_fields_set and methods is not None and "dequeue" not in methods:
        raise document.error("`delivery` is only for a system with `enqueue` and `dequeue`: remove it", ("delivery",))
    options = {
        "at_least_once": description.delivery == "at-least-once",
        "single_queue": _has_single_queue(description, document),
    }
    return without_empty(options)


def _has_single_queue(description: Description, document: Document) -> bool:
    section = description.http or description.command
    if section is None or not all(f in section.operations for f in _FUNCTIONS):
        return False
    keyless = [f for f in _FUNCTIONS if not _sends_key(section.operations[f])]
    if not keyless:
        return False
    place = ("http" if description.http else "command", "operations", keyless[0])
    if len(keyless) == 1:
        raise document.error(
            f"{keyless[0]!r} has no {{key}}: name the queue with it in both operations, or in neither", place
        )
    if description.addresses:
        sentence = "a test would consume the messages of an existing queue: write {key} for the name of the queue"
        raise document.error(sentence, place)
    return True


def _sends_key(operation: HttpOperation | CommandOperation) -> bool:
    body = operation.body if isinstance(operation, HttpOperation) else None
    return "key" in operation.placeholders | placeholders_in(body)
