"""Finds the methods of a user's client class by parsing the files that define the class and its bases.

The files are not imported, because the client's libraries may be installed only for another Python interpreter.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.common.errors import BadInput
from rashomon.common.files import PACKAGE_DIRECTORY

_ARGUMENTS = ("", "key", "key, value", "key, old, new")
_SUFFICIENT_METHOD_SETS = [
    {"read", "write"},
    {"read", "add"},
    {"read", "append"},
    {"enqueue", "dequeue"},
    {"acquire", "release"},
    {"create", "list"},
    {"transaction"},
]
"""A client class can run at least one workload if it has all the methods in any of these sets."""
_CALLED_METHODS = {"connect", "role", "cas", "delete", "remove", "contains"}.union(*_SUFFICIENT_METHOD_SETS)
_DYNAMIC_METHODS = "__getattr__"
"""A key in `ClientClass.members` that marks a class which may gain methods at run time, through `__getattr__`,
`setattr`, a class decorator or a metaclass.
"""


class Method(NamedTuple):
    path: Path
    line: int
    parameters: ast.arguments

    @property
    def takes_key(self) -> bool:
        return any(parameter.arg == "key" for parameter in self.parameters.args)

    def takes(self, count: int) -> bool:
        """Return whether the method can be called with `count` positional arguments in addition to `self`."""
        named, given = len(self.parameters.posonlyargs + self.parameters.args), count + 1
        return (
            named - len(self.parameters.defaults) <= given
            and (given <= named or self.parameters.vararg is not None)
            and None not in self.parameters.kw_defaults
        )


class ClientClass(NamedTuple):
    path: Path
    members: dict[str, Method | None]
    """The class's own and inherited methods, by name. The value is None if the signature is uncertain, as for a
    decorated method.
    """
    all_bases_known: bool = True
    """Whether all base classes were found, so that every inherited method is known."""
    uses_request_id: bool = False
    """Whether the code in the class's file mentions the attribute `request_id`."""
    helpers: frozenset[str] = frozenset()
    """The attributes of `self` that the class's file uses."""

    @property
    def operations(self) -> set[str]:
        """The public methods that are no helpers, and that have the name of an operation or take a `key`."""
        return {
            name
            for name, method in self.members.items()
            if not name.startswith("_") and (name in _CALLED_METHODS or (method and method.takes_key))
        } - self.helpers

    @property
    def methods(self) -> frozenset[str] | None:
        """The names of the class's methods, or None if parsing may have missed important methods.

        That is the case if a base class comes from an installed library. It is also the case if the class may gain methods
        at run time and the known methods are not enough for any workload.
        """
        names = frozenset(self.members)
        is_enough = _DYNAMIC_METHODS not in names or any(functions <= names for functions in _SUFFICIENT_METHOD_SETS)
        return names if self.all_bases_known and is_enough else None

    def problem_of_call(self, name: str, count: int, arguments: str = "") -> str | None:
        """Return an error message if the method `name` cannot be called with `count` arguments.

        Returns None if the call is valid, or if the method's signature is uncertain.
        """
        method = self.members.get(name)
        if method is None or method.takes(count):
            return None
        arguments = "steps" if name == "transaction" else arguments
        called = f"{name}({arguments or _ARGUMENTS[count]})"
        defined = f"{name}({ast.unparse(method.parameters)})"
        return f"{method.path}:{method.line}: clients call {called}, but it is defined as {defined}"


def read_class(path: Path, name: str, *, importers: tuple[Path, ...] = ()) -> ClientClass:
    """Parse the file at `path` and describe its class `name`. Raises `BadInput` if the file is unreadable or has no
    such class. `importers` are the files whose imports have led to this file, beginning with the client's own.
    """
    try:
        module = ast.parse(path.read_bytes())
    except OSError as error:
        raise BadInput(f"cannot read the client {path} ({error.strerror})") from error
    except (SyntaxError, ValueError) as error:
        raise BadInput(f"{path}:{getattr(error, 'lineno', None) or 1}: not valid Python: {error.args[0]}") from error
    unknown = ClientClass(path, {}, all_bases_known=False)
    imported = _imported_classes(module, name, (*importers, path))
    classes = {"object": ClientClass(path, {}), **imported}
    for node in _executed_nodes(module):
        if isinstance(node, ast.ClassDef):
            classes[node.name] = _read(node, classes, unknown)
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and isinstance(node.value, ast.Name):
            classes.get(node.value.id, unknown).members[node.attr] = None  # Client.read = ...
        elif isinstance(node, ast.Call) and ast.unparse(node.func) == "setattr" and isinstance(node.args[0], ast.Name):
            classes.get(node.args[0].id, unknown).members[_DYNAMIC_METHODS] = None
        else:
            for bound in _bound_names(node):
                classes.setdefault(bound, unknown)
    if name not in classes and "*" not in classes:
        class_names = [node.name for node in module.body if isinstance(node, ast.ClassDef)]
        raise BadInput(f"{path} has no class {name}: it has {', '.join(class_names) or 'none'}")
    names = {
        getattr(node, "attr", None) or getattr(node, "value", None)
        for node in ast.walk(module)
        if isinstance(node, ast.Attribute | ast.Constant)
    }
    helpers = frozenset(
        node.attr
        for node in ast.walk(module)
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "self"
    )
    return classes.get(name, unknown)._replace(
        path=path,
        uses_request_id="request_id" in names or any(other.uses_request_id for other in imported.values()),
        helpers=helpers.union(*(other.helpers for other in imported.values())),
    )


def _imported_classes(module: ast.Module, name: str, files: tuple[Path, ...]) -> dict[str, ClientClass]:
    """Read the class `name` and its ancestors, as far as the last of `files` imports them."""
    nodes = list(_executed_nodes(module))
    wanted = {name}
    for node in reversed(nodes):
        if isinstance(node, ast.ClassDef) and node.name in wanted:
            wanted.update(map(ast.unparse, node.bases))
    assigned = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
    classes = {}
    for reference in wanted - assigned - {"object"}:
        source = imported_from(nodes, reference, files[-1], files[0].parent)
        if source is not None and source.path not in files:
            with suppress(BadInput):  # the client process reports an import that really fails
                classes[reference] = read_class(source.path, source.name, importers=files)
    return classes


def _read(node: ast.ClassDef, classes: dict[str, ClientClass], unknown: ClientClass) -> ClientClass:
    bases = [classes.get(ast.unparse(base), unknown) for base in node.bases]
    has_all = all(base.all_bases_known for base in bases)
    members: dict[str, Method | None] = {}
    for base in bases:
        for name, method in base.members.items():
            members[name] = method if has_all and members.get(name, method) is method else None
    own_members: dict[str, Method | None] = {_DYNAMIC_METHODS: None} if node.decorator_list or node.keywords else {}
    for part in _executed_nodes(node):
        if isinstance(part, ast.FunctionDef | ast.AsyncFunctionDef):
            is_certain = part.name not in own_members and not part.decorator_list and not node.decorator_list
            own_members[part.name] = Method(unknown.path, part.lineno, part.args) if is_certain else None
        else:
            own_members |= dict.fromkeys(_CALLED_METHODS.intersection(_bound_names(part)))
    return ClientClass(unknown.path, members | own_members, has_all)


def _executed_nodes(definition: ast.AST) -> Iterator[ast.AST]:
    """Yield the syntax nodes that run when a module is imported or a class is defined. The bodies of nested functions
    and classes are skipped.
    """
    for node in ast.iter_child_nodes(definition):
        yield node
        if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda | ast.ClassDef):
            yield from _executed_nodes(node)


def _bound_names(node: ast.AST) -> list[str]:
    """Return the names that an assignment, an import or a function binds."""
    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        return [node.id]
    if isinstance(node, ast.alias):
        return [node.asname or node.name.partition(".")[0]]
    return [node.name] if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) else []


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
