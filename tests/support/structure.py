"""Measures the source: its size, special cases, lists of words, long files, shared class names and import cycles.

`tests/test_structure.py` limits them. `python -m tests.support.structure` prints every special case and list of words with
its line, and the number of syntax nodes.
"""

from __future__ import annotations

import ast
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import cache
from typing import NamedTuple

from rashomon.checking.checkers.models import MODELS
from rashomon.common.fault_catalog import FAULTS
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from tests.support import ROOT

MAX_LINES = 800
HARNESS_AND_ABOVE = (
    "cli/",
    "api/",
    "home/",
    "init/",
    "studies/",
    "flows/",
    "simulation/",
    "start_lines/",
    "search/",
    "harness/",
    "checking/",
    "common/",
)
GENERIC_PACKAGES = (*HARNESS_AND_ABOVE, "faults/")
SYSTEM_CLASSES = {"ExternalSystem", "BuiltinReplicas"}
SYSTEM_FACTORIES = {"harness/systems/by_name.py", "harness/clusters/kinds.py"}
MODEL_CLASSES = {path.partition(":")[2] for path in MODELS.paths.values()}
FAULT_NAME_ATTRIBUTES = {f"{path.partition(':')[2]}.name" for path in FAULTS.paths.values()}
# "causal" also names a checker, a consistency level and a workload.
PROTOCOL_NAMES = set(PROTOCOLS.paths) - {"causal"}
# Fault names are looked for in the packages that treat all faults alike. Elsewhere, "kill" or "reset" may be another word.
FAULT_USERS = (
    *(f"harness/{name}" for name in ("campaign", "engine", "runs", "spec")),
    "checking/checkers",
    "checking/require",
    "common/fault_catalog",
    "search/real",
    *(f"simulation/{name}" for name in ("explore", "generate", "runs", "selftest", "shrink")),
)
# Flags that look like traits, although each identifies a feature. Some only pass on the value of another flag.
FEATURE_BY_FLAG = {
    "runs_programs": "programs",
    "is_maelstrom_program": "programs",
    "runs_servers": "servers",
    "simulates_executables": "executables",  # programs or servers
    "simulates_protocol": "executables",
    "runs_flows": "flows",
    "chooses_links": "flows",
    "needs_docker": "compose",
    "has_containers": "compose",
}
FLAG_DEFINITIONS = "faults/cluster_kinds.py"
_WORD_ALTERNATIVE = re.compile(r"(?<!\\)\|(?:\\b|[\^(?:])*[A-Za-z_]{2}")


class SpecialCase(NamedTuple):
    """A line of generic code that tests for a specific model, system, cluster, protocol, workload, fault or feature."""

    kind: str
    path: str
    line: int


@cache
def sources() -> dict[str, str]:
    """The text of each source file, by its path below `rashomon/`."""
    package = ROOT / "rashomon"
    return {path.relative_to(package).as_posix(): path.read_text("utf-8") for path in sorted(package.rglob("*.py"))}


@cache
def _parse(source: str) -> ast.Module:
    return ast.parse(source)


def special_cases() -> list[SpecialCase]:
    paths = [path for path in sources() if path.startswith(GENERIC_PACKAGES)]
    return sorted(case for path in paths for case in special_cases_in(path, sources()[path]))


def special_cases_in(path: str, source: str) -> set[SpecialCase]:
    return {SpecialCase(kind, path, node.lineno) for kind, node in _special_nodes(path, source)}


def _special_nodes(path: str, source: str) -> Iterator[tuple[str, ast.expr]]:
    nodes = list(ast.walk(_parse(source)))
    is_generic_checker = path.startswith("checking/checkers/") and not path.startswith("checking/checkers/models/")
    models = _imported_models(nodes) if is_generic_checker else set()
    constants = _string_constants(source)
    if path != FLAG_DEFINITIONS and any(flag in source for flag in FEATURE_BY_FLAG):
        yield from _feature_tests(nodes)
    for node in nodes:
        if not path.startswith(("harness/workloads/", "simulation/workloads/")) and _tests_for_workload(
            node, constants
        ):
            yield "workload", node
        if isinstance(node, ast.Name) and node.id in models:
            yield "model", node
        if (
            getattr(node, "attr", None) == "name"
            and path.startswith(HARNESS_AND_ABOVE)
            and ast.unparse(node) in FAULT_NAME_ATTRIBUTES
        ):
            yield "fault", node
        if path not in SYSTEM_FACTORIES and _tests_for_system(node):
            yield "system", node
        for name in _compared_or_listed(node):
            if name.value in CLUSTER_KINDS and isinstance(node, ast.Compare):
                yield "cluster", name
            elif name.value in PROTOCOL_NAMES:
                yield "protocol", name
            elif name.value in FAULTS.paths and path.startswith(FAULT_USERS) and not _is_registry(node):
                yield "fault", name
            elif name.value in MODELS.paths and isinstance(node, ast.Compare) and "model" in ast.unparse(node.left):
                yield "model", name


def _feature_tests(nodes: list[ast.AST]) -> Iterator[tuple[str, ast.expr]]:
    """The expressions that read a feature's flag, or a variable or function of the same module that stands for the flag."""
    feature_by_name = dict(FEATURE_BY_FLAG)
    for node in nodes:
        for name, value in _definitions(node):
            if feature := _feature_of(value, FEATURE_BY_FLAG):
                feature_by_name.setdefault(name, feature)
    for node in nodes:
        if isinstance(node, ast.Name | ast.Attribute) and (feature := _feature_of(node, feature_by_name)):
            yield feature, node


def _definitions(node: ast.AST) -> Iterator[tuple[str, ast.expr]]:
    """The names that an assignment defines with their values, or a function that only returns a value."""
    match node:
        case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)):
            yield from zip(map(_last_name, targets), values, strict=False)
        case ast.Assign(targets=[target]) | ast.AnnAssign(target=target) | ast.NamedExpr(target=target) if node.value:
            yield _last_name(target), node.value
        case ast.FunctionDef(body=[ast.Return() as result] | [ast.Expr(), ast.Return() as result]) if result.value:
            yield node.name, result.value


def _feature_of(node: ast.expr, feature_by_name: dict[str, str]) -> str | None:
    """The feature that an expression tests for, if the expression is a flag, its negation, or `any` or `all` of flags."""
    match node:
        case ast.UnaryOp(operand=flag) | ast.Call(func=ast.Name(id="any" | "all"), args=[ast.GeneratorExp(elt=flag)]):
            return _feature_of(flag, feature_by_name)
        case ast.Attribute(attr="needs_docker") if "system" not in ast.unparse(node.value):
            return None  # a kind of cluster has a capability of the same name
        case ast.Name(id=name, ctx=ast.Load()) | ast.Attribute(attr=name, ctx=ast.Load()):
            return feature_by_name.get(name) or feature_by_name.get(name.lstrip("_"))
    return None


def _last_name(node: ast.expr) -> str:
    return getattr(node, "attr", None) or getattr(node, "id", "")


def _imported_models(nodes: list[ast.AST]) -> set[str]:
    imports = [
        node for node in nodes if isinstance(node, ast.ImportFrom) and ".checkers.models." in (node.module or "")
    ]
    return {alias.asname or alias.name for node in imports for alias in node.names if alias.name in MODEL_CLASSES}


def _string_constants(source: str) -> dict[str, str]:
    """The strings that a module assigns to names at its top level."""
    return {
        ast.unparse(node.targets[0]): node.value.value
        for node in _parse(source).body
        if isinstance(node, ast.Assign) and isinstance(getattr(node.value, "value", None), str)
    }


def _tests_for_workload(node: ast.AST, constants: dict[str, str]) -> bool:
    """Whether a comparison about workloads names one. Elsewhere, "log" or "set" may be another word."""
    if not isinstance(node, ast.Compare):
        return False
    names = [name.value for name in _compared_or_listed(node)]
    names += [constants.get(child.id) for child in ast.walk(node) if isinstance(child, ast.Name)]
    if not any(name in WORKLOADS.paths for name in names):
        return False
    return re.search(r"workload(?!\.options)", ast.unparse(node), re.IGNORECASE) is not None


def _tests_for_system(node: ast.AST) -> bool:
    if not (isinstance(node, ast.Call) and isinstance(node.func, ast.Name)):
        return False
    if node.func.id in ("isinstance", "issubclass"):
        return any(isinstance(child, ast.Name) and child.id in SYSTEM_CLASSES for child in ast.walk(node))
    return node.func.id == "is_description_path"


def _compared_or_listed(node: ast.AST) -> list[ast.Constant]:
    """The string constants that a comparison or `case` tests for, or that a collection has as elements or keys."""
    if isinstance(node, ast.Compare):
        operands = [item for operand in (node.left, *node.comparators) for item in getattr(operand, "elts", [operand])]
    elif isinstance(node, ast.MatchValue):
        operands = [node.value]
    else:
        operands = node.keys if isinstance(node, ast.Dict) else getattr(node, "elts", [])
    return [operand for operand in operands if isinstance(operand, ast.Constant) and isinstance(operand.value, str)]


def _is_registry(node: ast.AST) -> bool:
    return isinstance(node, ast.Dict) and all(
        getattr(value, "value", None) in FAULTS.paths.values() for value in node.values
    )


def long_files() -> list[str]:
    return [path for path, text in sources().items() if text.count("\n") > MAX_LINES]


def _code_nodes(source: str) -> Iterator[ast.AST]:
    """The syntax nodes of a source file, without docstrings, including those of attributes."""
    pending: list[ast.AST] = [_parse(source)]
    while pending:
        match node := pending.pop():
            case ast.Expr(value=ast.Constant(value=str())):
                continue
        yield node
        pending.extend(ast.iter_child_nodes(node))


def nodes_by_package() -> Counter[str]:
    """Count the syntax nodes of each top-level package. The files directly in `rashomon/` count as ""."""
    counts: Counter[str] = Counter()
    for path, source in sources().items():
        counts[path.partition("/")[0] if "/" in path else ""] += count_nodes(source)
    return counts


def count_nodes(source: str) -> int:
    return sum(1 for _ in _code_nodes(source))


def word_lists_in(source: str) -> list[int]:
    """The lines with a list of words: a pattern such as `(?i)lead|master|primary`, or a literal string that is split.

    A string counts as such a pattern if a word follows at least two of its `|`.
    """
    lines = []
    for node in _code_nodes(source):
        match node:
            case ast.Constant(value=str(text)) if len(_WORD_ALTERNATIVE.findall(text)) >= 2:
                lines.append(node.lineno)
            case ast.Call(func=ast.Attribute(value=ast.Constant(value=str()), attr="split")):
                lines.append(node.lineno)
    return sorted(lines)


def shared_class_names() -> dict[str, list[str]]:
    """The files of each top-level class name that is defined more than once."""
    paths_by_name = defaultdict(list)
    for path in sources():
        for node in _parse(sources()[path]).body:
            if isinstance(node, ast.ClassDef):
                paths_by_name[node.name].append(path)
    return {name: paths for name, paths in sorted(paths_by_name.items()) if len(paths) > 1}


def imports_in(source: str, modules: set[str]) -> set[str]:
    """The `modules` that a source file imports, by a statement or by `import_module` with a literal name."""
    imported: set[str] = set()
    for node in ast.walk(_parse(source)):
        match node:
            case ast.ImportFrom(module=str(package)):
                names = (f"{package}.{alias.name}" for alias in node.names)
                imported |= {name if name in modules else package for name in names}
            case ast.Import():
                imported |= {alias.name for alias in node.names}
            case ast.Call(
                func=ast.Name(id="import_module") | ast.Attribute(attr="import_module"),
                args=[ast.Constant(value=str(name)), *_],
            ):
                imported.add(name)
    return imported & modules


def import_graph() -> dict[str, set[str]]:
    """The modules that each module imports, including imports inside functions and those for type checking."""
    paths = {
        f"rashomon/{path}".removesuffix(".py").removesuffix("/__init__").replace("/", "."): path for path in sources()
    }
    graph = {module: imports_in(sources()[path], set(paths)) for module, path in paths.items()}
    graph["rashomon"] = set()  # the package exports its names lazily, and modules import it only to find its directory
    return graph


if __name__ == "__main__":
    for case in special_cases():
        print(f"{case.kind:12}{case.path}:{case.line}: {sources()[case.path].splitlines()[case.line - 1].strip()}")
    for path, source in sources().items():
        for line in word_lists_in(source):
            print(f"{'words':12}{path}:{line}: {source.splitlines()[line - 1].strip()}")
    print(f"{sum(map(count_nodes, sources().values())):,} syntax nodes")
