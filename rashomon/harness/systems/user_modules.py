"""Collects the source files of a user's classes, which a replica in a container cannot import from this machine."""

from __future__ import annotations

import ast
import site
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib.util import resolve_name
from itertools import accumulate
from pathlib import Path

from rashomon.node.registry import find_code


def user_modules(classes: Iterable[str]) -> dict[str, bytes]:
    """Return the modules of classes such as `package.module:Class`, and all modules that they import, by their path below a
    directory of `sys.path`. Rashomon, the standard library and other installed packages are left out.
    """
    pending = [name.partition(":")[0] for name in classes if ":" in name]
    named_packages = {module.partition(".")[0] for module in pending}
    installed = [Path(directory).resolve() for directory in (*site.getsitepackages(), site.getusersitepackages())]
    source_by_path: dict[str, bytes] = {}
    seen_files = set()
    for imported in pending:  # the list grows
        top = imported.partition(".")[0]
        if top == "rashomon" or top in sys.stdlib_module_names:
            continue
        for module in accumulate(imported.split("."), "{}.{}".format):
            file, _ = find_code(module) or (None, "")
            if file is None or file in seen_files or file.suffix != ".py":
                continue
            if top not in named_packages and any(map(file.is_relative_to, installed)):
                break
            seen_files.add(file)
            is_package = file.name == "__init__.py"
            path = module.replace(".", "/") + ("/__init__.py" if is_package else ".py")
            source_by_path[path] = file.read_bytes()
            pending += _imports(source_by_path[path], module if is_package else module.rpartition(".")[0])
    return source_by_path


def _imports(source: bytes, package: str) -> Iterator[str]:
    """Yield the names that a module may import as modules, also within its functions."""
    with suppress(SyntaxError, ImportError):  # a replica reports the error if it imports the module
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                yield from (alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                module = resolve_name("." * node.level + (node.module or ""), package)
                yield from (f"{module}.{alias.name}" for alias in node.names)
