"""Finds the file from which a client's source imports a class, without executing the import."""

from __future__ import annotations

import ast
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.files import PACKAGE_DIRECTORY


class ClassSource(NamedTuple):
    path: Path
    name: str


def imported_from(nodes: Sequence[ast.AST], reference: str, file: Path, root: Path) -> ClassSource | None:
    """Return the source of the class that the `nodes` of `file` call `reference`, such as `Store` or `stores.Store`.

    Only modules below `root`, which is the client's directory, and Rashomon's own modules are found. The result is also None
    if several imports could provide the class.
    """
    candidates = _full_names(nodes, reference)
    if len(candidates) != 1:
        return None
    level, full_name = candidates.pop()
    *modules, name = full_name.split(".")
    if level:
        root = file.joinpath(*[".."] * level).resolve()
    elif modules[:1] == [PACKAGE_DIRECTORY.name]:
        root = PACKAGE_DIRECTORY.parent
    module = root.joinpath(*modules)
    paths = (module / "__init__.py", Path(f"{module}.py"))
    return next((ClassSource(path, name) for path in paths if path.is_file()), None)


def _full_names(nodes: Sequence[ast.AST], reference: str) -> set[tuple[int, str]]:
    """Return the dotted names that `reference` may stand for, each with the number of leading dots in its import."""
    explicit, starred = set(), set()
    for node in nodes:
        if not isinstance(node, ast.Import | ast.ImportFrom):
            continue
        level = getattr(node, "level", 0)
        prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) and node.module else ""
        for alias in node.names:
            bound = alias.asname or alias.name
            if bound == "*":
                starred.add((level, prefix + reference))
            elif f"{reference}.".startswith(f"{bound}."):
                explicit.add((level, prefix + alias.name + reference.removeprefix(bound)))
    return explicit or starred
