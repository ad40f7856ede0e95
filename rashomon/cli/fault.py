"""`rashomon fault`: injects a fault into a running cluster by hand."""

from __future__ import annotations

import inspect
import json
import sys
from collections.abc import Callable
from typing import Any, Literal, cast, get_args, get_origin

import click
from pydantic.fields import FieldInfo

from rashomon.checking.history.gc_pause import skip_collections_at_exit
from rashomon.cli.cluster import print_fault, running_cluster_option
from rashomon.common.echo import print_notice
from rashomon.common.errors import EXIT_UNKNOWN, BadInput
from rashomon.common.fault_catalog import fault_class, fault_traits
from rashomon.faults.fault import Fault
from rashomon.harness.clusters.detached import faults as detached_faults
from rashomon.node.registry import UnknownName

_METAVARS: dict[object, str] = {int: "N", float: "NUMBER", str: "TEXT"}


@click.command("fault", context_settings={"allow_interspersed_args": False})
@running_cluster_option
@click.argument("name")
@click.argument("options", metavar="[--OPTION VALUE]...", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def fault_command(context: click.Context, cluster: str | None, name: str, options: tuple[str, ...]) -> None:
    """Inject the fault NAME into the running cluster, and verify its effect. The fault stays until you heal it.

    NAME is a fault from `rashomon list faults`, or your own class as `module:Class`. `rashomon fault NAME --help` lists
    its options, which are the same as in a campaign. The cluster may come from `rashomon up` or `docker compose up`.

    A fault that had no effect is undone, and the exit code is 4. If the effect cannot be measured, for example because
    another fault hides it, the fault stays and the exit code is 2.

    Examples:

    \b
    rashomon up raft --cluster local
    # Cut the leader off from the other replicas.
    rashomon fault partition --target leader
    rashomon fault latency --latency-ms 200 --links clients
    rashomon status
    rashomon heal
    rashomon down
    """
    if ":" not in name:
        skip_collections_at_exit()
    elif "" not in sys.path:  # a user's class is usually in the current directory
        sys.path.append("")
        context.call_on_close(lambda: sys.path.remove(""))
    try:
        command = _command_for(name, fault_class(name), cluster)
    except UnknownName as error:
        raise BadInput(str(error)) from error
    context.info_name = f"{context.info_name} {name}"
    with command.make_context(context.info_name, list(options), context.parent) as fault_context:
        command.invoke(fault_context)


def _command_for(name: str, fault: type[Fault], default_cluster: str | None) -> click.Command:
    """Create a command whose options are the fields of the fault's option model."""
    fields = fault.Options.model_fields

    def inject(**values: Any) -> None:
        cluster = default_cluster if "cluster" in fields else values["cluster"] or default_cluster
        options = {info.alias or key: values[key] for key, info in fields.items() if values[key] is not None}
        injected = detached_faults.inject(cluster, name, options, print_notice)
        print_fault("injected", injected)
        if not injected["effective"]:
            sys.exit(EXIT_UNKNOWN)

    parameters: list[click.Parameter] = [_option_for(key, info) for key, info in fields.items()]
    command = click.Command(name, callback=inject, params=parameters, help=_help_of(fault))
    if (isolation := fault_traits(name).isolation) and not isolation.uses_target({}):
        implied = " ".join(f"--{key} {value}" for key, value in isolation.isolate("").items() if key != "target")
        command.epilog = f"--target alone implies {implied}."
    return command if "cluster" in fields else running_cluster_option(command)


def _option_for(key: str, field: FieldInfo) -> click.Option:
    """Create the command-line option for a field. The option model validates the value later, as in a campaign."""
    flag = key.replace("_", "-")
    kind = field.annotation
    description = (field.description or "").rstrip(".")
    sentences = [f"{description[:1].upper()}{description[1:]}."] if description else []
    if not field.is_required():
        default = field.get_default(call_default_factory=True)
        sentences.append(
            f"Default: {default if default and isinstance(default, str) else json.dumps(default, default=str)}."
        )
    if kind is bool:
        return click.Option([f"--{flag}/--no-{flag}", key], default=None, help=" ".join(sentences))
    choices = get_args(kind) if get_origin(kind) is Literal else ()
    metavar = "|".join(map(str, choices)) or _METAVARS.get(kind, "VALUE")
    return click.Option([f"--{flag}", key], type=_parser_for(kind), metavar=metavar, help=" ".join(sentences))


def _parser_for(kind: Any) -> Callable[[str], Any]:
    """Return the function that converts an option's text. Values such as lists are written as in a campaign."""
    if kind in _METAVARS:
        return cast(Callable[[str], Any], kind)
    alternatives = set(get_args(kind))
    is_choice = get_origin(kind) is Literal and all(isinstance(choice, str) for choice in alternatives)
    return str if is_choice or alternatives == {str, type(None)} else _parse_yaml


def _parse_yaml(text: str) -> Any:
    import yaml  # slow to import, and most options do not need it

    try:
        return json.loads(json.dumps(yaml.safe_load(text), default=str))
    except yaml.YAMLError as error:
        raise ValueError(f"{text!r} is not a value such as 5, text or [n1, n2]") from error


def _help_of(fault: type[Fault]) -> str:
    """Return the fault's docstring, with its indented diagrams protected from line wrapping."""
    paragraphs = inspect.cleandoc(fault.__doc__ or getattr(fault, "summary", "")).split("\n\n")
    # Click removes the indentation of the first paragraph only, which is never a diagram.
    return "\n\n".join(f"\b\n{paragraph}" if paragraph.startswith(" ") else paragraph for paragraph in paragraphs)
