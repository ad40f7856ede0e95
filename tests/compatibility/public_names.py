"""Lists the public interface as lines of text. A compatible change only adds lines."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Literal, get_args, get_origin
from unittest.mock import Mock

import click
from pydantic import BaseModel

import rashomon
from docs.tools.python_api import SECTIONS
from rashomon import pytest_plugin
from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.models import MODELS
from rashomon.cli.main import main
from rashomon.common.fault_catalog import FAULTS
from rashomon.harness.campaign.cases import CampaignEntry
from rashomon.harness.campaign.load import _File
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.description import Description
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.__main__ import _parser
from rashomon.node.app import control_app, public_app
from rashomon.node.machines import MACHINES
from rashomon.node.protocols import PROTOCOLS

SNAPSHOT = Path(__file__).with_name("public_names.txt")


def released_names() -> set[str]:
    return set(SNAPSHOT.read_text().splitlines())


def names_to_record() -> set[str]:
    """Return the lines of the next snapshot. A new member of a class is included only if the manual documents it."""
    return released_names() | current_names(only_documented=True)


def current_names(only_documented: bool = False) -> set[str]:
    return {
        *_exported_names(only_documented),
        *_pytest_names(),
        *_command_names("command rashomon", main),
        *_builtin_names(),
        *_replica_names(),
        *key_names("campaign", _File),
        *key_names("campaign", CampaignEntry),
        *key_names("description", Description),
        *key_names("run.yaml", RunSpec),
    }


def _exported_names(only_documented: bool) -> Iterator[str]:
    documented_by_class = {name: members for section in SECTIONS.values() for name, members in section.items()}
    for name in rashomon.__all__:
        value = getattr(rashomon, name)
        yield f"python {name}"
        if inspect.isfunction(value):
            yield from signature_names(f"python {name}", value)
        elif inspect.isclass(value):
            members = documented_by_class.get(name, "").split() if only_documented else _own_members(value)
            yield from _member_names(f"python {name}", value, members)


def _own_members(exported: type) -> set[str]:
    """Return a class's members, except those from Python and pydantic, which differ between their versions."""
    owners = [owner for owner in exported.__mro__ if owner.__module__.startswith("rashomon.")]
    return {name for owner in owners for name in (*vars(owner), *inspect.get_annotations(owner))}


def _member_names(prefix: str, exported: type, members: Iterable[str]) -> Iterator[str]:
    for name in members:
        member = getattr(exported, name, None)
        if name in ("__init__", "__new__"):
            if inspect.isfunction(member) and member.__module__ not in ("enum", "typing"):
                yield from signature_names(prefix, member)
        elif not name.startswith("_") and name not in dir(BaseModel):
            yield f"{prefix}.{name}"
            if inspect.isfunction(member) or inspect.ismethod(member):
                yield from signature_names(f"{prefix}.{name}", member)


def signature_names(prefix: str, function: Any) -> Iterator[str]:
    """Yield the ways to pass each parameter, and one line with the required parameters."""
    parameters = inspect.signature(function).parameters.values()
    explicit = [parameter for parameter in parameters if parameter.name not in ("self", "_cls")]
    required = []
    for position, parameter in enumerate(explicit, 1):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"{prefix}() takes {parameter.kind.description} arguments"
            continue
        if parameter.kind is not parameter.POSITIONAL_ONLY:
            yield f"{prefix}() takes {parameter.name} by name"
        if parameter.kind is not parameter.KEYWORD_ONLY:
            yield f"{prefix}() takes {parameter.name} at position {position}"
        if parameter.default is parameter.empty:
            required.append(parameter.name)
    yield f"{prefix}() requires {', '.join(sorted(required)) or 'nothing'}"


def _pytest_names() -> Iterator[str]:
    parser = Mock()
    pytest_plugin.pytest_addoption(parser)
    for call in parser.getgroup().addoption.call_args_list:
        yield from (f"pytest {flag}" for flag in call.args)
    yield from (f"pytest {name}" for name in vars(pytest_plugin) if name.startswith("rashomon_"))


def _command_names(prefix: str, command: click.Command) -> Iterator[str]:
    yield prefix
    for option in command.params:
        choices = getattr(option.type, "choices", ())
        if not isinstance(option, click.Option):
            yield from (f"{prefix} {choice}" for choice in choices)
            continue
        for flag in (*option.opts, *option.secondary_opts):
            yield f"{prefix} {flag}"
            yield from (f"{prefix} {flag} {choice}" for choice in choices)
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from _command_names(f"{prefix} {name}", command.get_command(context, name))


def _builtin_names() -> Iterator[str]:
    for registry in (CHECKERS, FAULTS, MACHINES, MODELS, PROTOCOLS, WORKLOADS):
        for name in registry.paths:
            prefix = f"{registry.kind} {name}"
            yield prefix
            yield from key_names(prefix, getattr(registry[name], "Options", None))
    for directory in ("campaigns", "systems"):
        for path in Path(rashomon.__file__).with_name(directory).glob("*.yaml"):
            yield f"built-in {directory} {path.stem}"


def _replica_names() -> Iterator[str]:
    for action in _parser()._actions:
        yield from (f"command python -m rashomon.node {flag}" for flag in action.option_strings)
    app_by_port = {"public": public_app(Mock()), "control": control_app(Mock(), Mock())}
    for port, app in app_by_port.items():
        for route in app.url_map.iter_rules():
            yield from (f"http {port} {method} {route.rule}" for method in route.methods - {"HEAD", "OPTIONS"})


def key_names(prefix: str, annotation: Any, enclosing: tuple[type, ...] = ()) -> Iterator[str]:
    """Yield the path of each YAML key within a type, and the values of each key that has a fixed choice."""
    if get_origin(annotation) is Literal:
        yield from (f"{prefix} = {value}" for value in get_args(annotation))
    elif arguments := get_args(annotation):
        for argument in arguments:
            yield from key_names(prefix, argument, enclosing)
    elif inspect.isclass(annotation) and issubclass(annotation, BaseModel) and annotation not in enclosing:
        annotation.model_rebuild()  # resolves forward references
        for name, field in annotation.model_fields.items():
            path = f"{prefix} {field.alias or name}"
            yield path
            yield from key_names(path, field.annotation, (*enclosing, annotation))
