"""Formats the public functions and classes of `rashomon` for the reference of the Python API."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator, Sequence
from typing import Any

import rashomon
from docs.tools.markdown import attributes, class_definition, code_block, first_sentence, from_docstring, names

# Each exported name with the members that users call or implement. Members that only Rashomon uses are left out, so that
# adding a hook to a base class does not add to the stable API.
SECTIONS = {
    "Running campaigns": {
        "run": "",
        "CampaignResults": "runs client_bugs as_expected assert_as_expected",
        "RunResult": "directory findings allowed report statistics as_json",
        "CampaignCase": "name seeds run",
    },
    "Controlling a cluster": {
        "cluster": "",
        "InteractiveCluster": "replicas directory client fault workload leader wait_for_leader check stop",
        "ClusterClient": "read write cas transaction call",
        "Reply": "type ok error replica value assert_ok",
        "ClusterFault": "targets evidence healing heal",
        "BackgroundWorkload": "outcomes wait stop",
        "ClusterResult": "assert_valid",
    },
    "Recording histories": {
        "Recorder": "__init__ operation history check save",
        "RecordedOperation": "result ok fail unknown",
    },
    "Checking histories": {
        "check": "",
        "CheckResult": "checker verdict sentence findings statistics linearization allowed unmet assert_valid as_json",
        "Finding": "anomaly sentence key operations minimal",
        "Limits": "time_seconds memory_mb",
    },
    "Exceptions": dict.fromkeys(
        ("UnexpectedVerdict", "OperationFailed", "RashomonError", "BadInput", "RunFailed", "MissingAbility", "FaultFailed",
         "NoLeader"),
        "",
    ),
    "Models": {
        "Model": "name functions changes observations initial step pure partition problem",
        "ReentrantLock": "",
    },
    "Checkers": {"Checker": "name question Options check", "HistoryOperation": "process f key value result type"},
    "Protocols": {
        "Protocol": "promises consistency roles leader_role progresses_with recognizes_repetitions Options invariants_class "
        "changes_members background_messages recover on_request on_message on_timer on_change status stale_seconds",
        "Io": "id peers random replicas majority now send append compact reply set_timer cancel_timer log state_changed",
        "Request": "operation",
        "Outcome": "ok fail info",
        "Status": "role leader term log_index commit_index digest members",
        "Invariants": "messages violated setup on_start on_record on_message on_reply",
    },
    "State machines": {
        "Machine": "functions queries problem execute apply_effect snapshot restore apply digest",
        "Operation": "",
        "Executed": "result effect",
    },
    "Systems and clients": {
        "System": "Options consistency leader_role command client is_ready status stale_seconds",
        "Place": "replica host port folder peers",
        "Client": "open invoke close",
    },
    "Workloads": {"Workload": "Options plan bind observe is_read final_operations"},
    "Faults": {
        "Fault": "Options inject verify heal verify_healed",
        "Injection": "fault number targets description links details",
        "Evidence": "effective detail",
    },
}  # fmt: skip

# The classes whose members are described. The members of the other classes are only declared, and left to `help()`.
DESCRIBED = ("InteractiveCluster", "Reply", "RecordedOperation", "CheckResult", "Finding", "Model", "Protocol")

# The exported names that the page only lists.
SUPPORTING = (
    "CheckerOptions", "CheckOptions", "ProtocolOptions", "ProtocolVariant", "SystemOptions", "RequestId", "WorkloadOptions",
    "ProtocolTraits", "WorkloadTraits", "FaultOptions", "FaultContext", "FaultTraits", "TargetIsolation", "Link", "Condition",
    "Mode",
)  # fmt: skip


def public_names() -> str:
    """Format every name that `rashomon` exports. Raises `ValueError` if this module lacks a name."""
    if missing := set(vars(rashomon)["__all__"]).difference(SUPPORTING, *SECTIONS.values()):
        raise ValueError(f"add {', '.join(sorted(missing))} to SECTIONS in docs/tools/python_api.py")
    parts = []
    for title, members_by_name in SECTIONS.items():
        parts.append(f"## {title}")
        for name, members in members_by_name.items():
            parts += [
                f"### `{name}`",
                *describe(getattr(rashomon, name), members.split(), is_detailed=name in DESCRIBED),
            ]
    return "\n\n".join([*parts, "## Supporting classes", f"{names(SUPPORTING)}."])


def describe(value: Any, members: Sequence[str], *, is_detailed: bool = True) -> Iterator[str]:
    """Format a function, or a class with the named members. Raises `ValueError` if the class lacks a member."""
    if inspect.isfunction(value):
        definition = ast.parse(textwrap.dedent(inspect.getsource(value))).body[0]
        assert isinstance(definition, ast.FunctionDef)
        yield code_block(textwrap.wrap(_signature(definition), 100, subsequent_indent="    "), "python")
        yield _summary(ast.get_docstring(definition))
        return
    kind = class_definition(value)
    yield _summary(ast.get_docstring(kind))
    items = {name: (_declaration(statement), text) for name, statement, text in attributes(value)}
    for method in kind.body:
        if isinstance(method, ast.FunctionDef) and (docstring := ast.get_docstring(method)):
            items[method.name] = _signature(method), docstring
    if missing := set(members) - set(items):
        raise ValueError(f"{kind.name} has no documented member {', '.join(sorted(missing))}")
    if is_detailed:
        yield "\n".join(f"- `{items[name][0]}`: {_summary(items[name][1])}" for name in members)
    elif members:
        yield code_block([items[name][0] for name in members])


def _summary(docstring: str | None) -> str:
    return first_sentence(from_docstring(docstring))


def _declaration(statement: ast.AnnAssign | ast.Assign) -> str:
    if isinstance(statement, ast.Assign):
        return ast.unparse(statement)
    name = ast.unparse(statement.target)
    if statement.value is None or isinstance(statement.value, ast.Call):  # such as `field(...)`
        return name
    return f"{name}={ast.unparse(statement.value)}"


def _signature(definition: ast.FunctionDef) -> str:
    """Format a function as it is called, with its result type. A property is only its name."""
    if any(ast.unparse(decorator).endswith("property") for decorator in definition.decorator_list):
        return definition.name
    for argument in ast.walk(definition.args):
        if isinstance(argument, ast.arg):
            argument.annotation = None
    arguments = re.sub(r"^(self|cls)\b(, )?", "", ast.unparse(definition.args))
    result = ast.unparse(definition.returns) if definition.returns else "None"
    return f"{definition.name}({arguments})" + ("" if result == "None" else f" -> {result}")
