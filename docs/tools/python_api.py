"""Formats the public functions and classes of `rashomon` for the reference of the Python API."""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Iterator
from typing import Any

from pydantic import BaseModel

import rashomon
from docs.tools.markdown import (
    attributes,
    class_definition,
    code_block,
    from_docstring,
    options_table,
    sentence,
)
from rashomon.harness.report.markdown import markdown_table

SECTIONS = {
    "Running campaigns": ("run", "CampaignResults", "RunResult", "CampaignCase"),
    "Controlling a cluster": (
        "cluster", "InteractiveCluster", "ClusterClient", "Reply", "ClusterFault", "BackgroundWorkload", "ClusterResult",
    ),
    "Recording histories": ("Recorder", "RecordedOperation"),
    "Checking histories": ("check", "CheckResult", "Finding", "Limits", "HistoryOperation"),
    "Exceptions": (
        "UnexpectedVerdict", "OperationFailed", "RashomonError", "BadInput", "RunFailed", "MissingAbility", "FaultFailed",
        "NoLeader",
    ),
    "Models and checkers": ("Model", "Checker", "CheckerOptions", "CheckOptions"),
    "Protocols": (
        "Protocol", "Io", "Request", "Outcome", "Status", "ProtocolOptions", "ProtocolTraits", "ProtocolVariant", "Invariants",
    ),
    "State machines": ("Machine", "Operation", "Executed"),
    "Systems and clients": ("System", "SystemOptions", "Place", "Client", "RequestId"),
    "Workloads": ("Workload", "WorkloadOptions", "WorkloadTraits"),
    "Faults": (
        "Fault", "FaultOptions", "FaultContext", "Injection", "Evidence", "Link", "Condition", "Mode", "FaultTraits",
        "TargetIsolation",
    ),
}  # fmt: skip


def public_names() -> str:
    """Format every name that `rashomon` exports. Raises `ValueError` if `SECTIONS` lacks a name."""
    if missing := set(vars(rashomon)["__all__"]).difference(*SECTIONS.values()):
        raise ValueError(f"add {', '.join(sorted(missing))} to SECTIONS in docs/tools/python_api.py")
    parts = []
    for title, names in SECTIONS.items():
        parts.append(f"## {title}")
        for name in names:
            parts += [f"### `{name}`", *_describe(getattr(rashomon, name))]
    return "\n\n".join(filter(None, parts))


def _describe(value: Any) -> Iterator[str]:
    if inspect.isfunction(value):
        definition = ast.parse(textwrap.dedent(inspect.getsource(value))).body[0]
        assert isinstance(definition, ast.FunctionDef)
        yield from _function(definition)
        return
    kind = class_definition(value)
    yield from_docstring(ast.get_docstring(kind))
    if issubclass(value, BaseModel):
        yield options_table(value)
    elif rows := [(f"`{_declaration(statement)}`", sentence(text)) for _, statement, text in attributes(value)]:
        yield markdown_table(("Attribute", "Description"), rows)
    for member in kind.body:
        if isinstance(member, ast.FunctionDef) and _is_documented_method(member):
            yield f"#### `{kind.name}.{member.name}`"
            yield from _function(member)


def _is_documented_method(method: ast.FunctionDef) -> bool:
    return not method.name.startswith("_") or (method.name.endswith("__") and bool(ast.get_docstring(method)))


def _declaration(statement: ast.AnnAssign | ast.Assign) -> str:
    if isinstance(statement, ast.AnnAssign) and isinstance(statement.value, ast.Call):  # such as `field(...)`
        return f"{ast.unparse(statement.target)}: {ast.unparse(statement.annotation)}"
    return ast.unparse(statement)


def _function(definition: ast.FunctionDef) -> Iterator[str]:
    decorators = [f"@{ast.unparse(decorator)}" for decorator in definition.decorator_list]
    result = f" -> {ast.unparse(definition.returns)}" if definition.returns else ""
    signature = f"def {definition.name}({ast.unparse(definition.args)}){result}"
    yield code_block([*decorators, *textwrap.wrap(signature, 100, subsequent_indent="    ")], "python")
    yield from_docstring(ast.get_docstring(definition))
