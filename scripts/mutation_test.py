"""Measures with mutmut how many small changes to the rules behind verdicts the unit tests notice (`make test-mutants`).

Each module is mutated in a temporary copy of the project. mutmut skips decorated functions and everything outside of
functions, so `expose_to_mutmut` first rewrites these parts into an equivalent form that mutmut does not skip.
"""

from __future__ import annotations

import argparse
import ast
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
MIN_KILL_RATE = 0.9

TESTS_BY_MODULE = {
    "checkers/run/conditions.py": ["checkers/test_conditions.py", "checkers/test_run_verdict.py"],
    "checkers/run/readings.py": ["checkers/test_readings.py"],
    "outcome.py": ["test_tally.py"],
    "explore/real/findings.py": ["explore/test_finding_rules.py"],
    "explore/real/outcomes.py": ["explore/test_run_outcomes.py"],
    "explore/real/point_search.py": ["explore/test_point_search.py"],
}
"""Modules are below `rashomon/harness/`, and test files below `tests/`."""

_UNIT_TESTS = "not (slow or long or docker or lint)"
# pytest starts once for each mutant, so it loads only the plugins that the project's configuration needs.
_PYTEST_OPTIONS = ["-m", _UNIT_TESTS, "--tb=no", "-p", "timeout", "-p", "xdist"]
_PYTEST_OPTIONS += ["-p", "no:cacheprovider", "-p", "no:unraisableexception"]
_TIMEOUT_CONSTANT = 6  # mutmut waits 15 times as many seconds, so that a busy machine does not kill a mutant
_KILLED = ("killed", "timeout")
_NOT_COPIED = (".*", "results", "build", "dist", "site", "htmlcov", "*.egg-info")
_ELEMENTS = "def _elements(*elements): return elements"


class Score(NamedTuple):
    killed: int
    total: int

    @property
    def rate(self) -> float:
        return self.killed / self.total


# ---- Rewriting what mutmut would skip


def expose_to_mutmut(source: str) -> str:
    """Return an equivalent module in which mutmut also mutates decorated functions, constants and tables."""
    module = ast.parse(source)
    functions = [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef)]
    values_by_name = dict(_constants(module))
    calls = _CallConstants(values_by_name)
    for function in functions:
        function.body = [calls.visit(statement) for statement in function.body]
    definitions = ast.parse(_ELEMENTS).body
    for name, value in reversed(values_by_name.items()):  # a constant can use only earlier constants
        if name in calls.used:
            expression = calls.visit(_CallElements().visit(ast.parse(ast.unparse(value))))
            definitions += ast.parse(f"def value_of_{name}(): return {ast.unparse(expression)}").body
    for scope in (module, *(node for node in module.body if isinstance(node, ast.ClassDef))):
        scope.body = [part for statement in scope.body for part in _without_decorators(statement)]
    position = 1 + max(index for index, node in enumerate(module.body) if isinstance(node, ast.Import | ast.ImportFrom))
    module.body[position:position] = definitions
    return ast.unparse(module)


def _constants(module: ast.Module) -> Iterator[tuple[str, ast.expr]]:
    """Yield the constants, except public strings. Tests import these, and would kill their mutants without effort."""
    for statement in module.body:
        match statement:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                is_string = isinstance(value, ast.Constant) and isinstance(value.value, str)
                if name.isupper() and (name.startswith("_") or not is_string):
                    yield name, value


class _CallConstants(ast.NodeTransformer):
    """Replaces `LIMIT` with `value_of_LIMIT()`."""

    def __init__(self, values_by_name: dict[str, ast.expr]) -> None:
        self._values_by_name = values_by_name
        self.used: set[str] = set()

    def visit_Name(self, node: ast.Name) -> ast.expr:
        if node.id not in self._values_by_name:
            return node
        self.used.add(node.id)
        return ast.Call(ast.Name(f"value_of_{node.id}"), [], [])


class _CallElements(ast.NodeTransformer):
    """Passes the elements of a table through a call, because mutmut removes arguments but not elements."""

    def visit_Set(self, node: ast.Set) -> ast.expr:
        return _through_call("set", map(self.visit, node.elts))

    def visit_List(self, node: ast.List) -> ast.expr:
        return _through_call("list", map(self.visit, node.elts))

    def visit_Tuple(self, node: ast.Tuple) -> ast.expr:
        return node if isinstance(node.ctx, ast.Store) else _through_call("tuple", map(self.visit, node.elts))

    def visit_Dict(self, node: ast.Dict) -> ast.expr:
        self.generic_visit(node)
        if None in node.keys:
            return node
        items = [ast.Tuple([key, value]) for key, value in zip(node.keys, node.values, strict=True)]
        return _through_call("dict", items)


def _through_call(container: str, elements: Iterable[ast.expr]) -> ast.expr:
    return ast.Call(ast.Name(container), [ast.Call(ast.Name("_elements"), list(elements), [])], [])


def _without_decorators(statement: ast.stmt) -> list[ast.stmt]:
    """Turn `@property def size` into `def size`, followed by `size = property(size)`."""
    if not isinstance(statement, ast.FunctionDef):
        return [statement]
    decorators = [ast.unparse(decorator) for decorator in reversed(statement.decorator_list)]
    if decorators in (["classmethod"], ["staticmethod"]):  # mutmut supports these
        return [statement]
    statement.decorator_list = []
    name = statement.name
    return [statement, *(ast.parse(f"{name} = {decorator}({name})").body[0] for decorator in decorators)]


# ---- Running mutmut


def prepare(directory: Path, module: str) -> None:
    """Give mutmut a project with only this module. It runs the tests in `mutants/`, which has everything else."""
    path = Path("rashomon/harness", module)
    not_copied = {entry.name for pattern in _NOT_COPIED for entry in ROOT.glob(pattern)}
    shutil.copytree(
        ROOT, directory / "mutants", symlinks=True, ignore=lambda parent, _: not_copied if Path(parent) == ROOT else ()
    )
    (directory / "mutants" / path).unlink()
    (directory / path).parent.mkdir(parents=True)
    (directory / path).write_text(expose_to_mutmut((ROOT / path).read_text("utf-8")), "utf-8")
    settings = {
        "source_paths": ["rashomon"],
        "pytest_add_cli_args": _PYTEST_OPTIONS,
        "pytest_add_cli_args_test_selection": [f"tests/{file}" for file in TESTS_BY_MODULE[module]],
        "timeout_constant": _TIMEOUT_CONSTANT,
        "use_git_change_detection": False,
    }
    lines = [(ROOT / "pyproject.toml").read_text("utf-8"), "[tool.mutmut]"]
    lines += [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
    (directory / "pyproject.toml").write_text("\n".join(lines), "utf-8")


def mutmut(directory: Path, *arguments: str) -> str:
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [Path(sys.executable).with_name("mutmut"), *arguments]
    process = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    if process.returncode:
        sys.exit(f"{process.stdout[-5000:]}{process.stderr}\n`mutmut {arguments[0]}` failed in a copy of the project.")
    return process.stdout


def measure(module: str, jobs: int, shows_survivors: bool) -> Score:
    with tempfile.TemporaryDirectory(prefix="rashomon-mutants-") as name:
        directory = Path(name)
        prepare(directory, module)
        mutmut(directory, "run", "--max-children", str(jobs))
        results = re.findall(r"^ +(\S+): (.+)$", mutmut(directory, "results", "--all", "true"), re.MULTILINE)
        survivors = [mutant for mutant, status in results if status not in _KILLED]
        for mutant in survivors if shows_survivors else ():
            print(mutmut(directory, "show", mutant))
    return Score(len(results) - len(survivors), len(results))


def print_score(name: str, score: Score) -> None:
    remark = f"  below {MIN_KILL_RATE:.0%}" if score.rate < MIN_KILL_RATE else ""
    print(f"{name:32} {score.killed:6} {score.total:7} {score.rate:7.1%}{remark}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description="Print the share of each module's mutants that the unit tests kill.")
    parser.add_argument("modules", nargs="*", help="test only these modules, and show their surviving mutants")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="the number of mutants to test at once")
    arguments = parser.parse_args()
    if unknown := [module for module in arguments.modules if module not in TESTS_BY_MODULE]:
        parser.error(f"unknown module {unknown[0]}: choose from {', '.join(TESTS_BY_MODULE)}")
    print(f"{'module':32} killed mutants    rate", flush=True)
    scores = []
    for module in arguments.modules or TESTS_BY_MODULE:
        scores.append(measure(module, arguments.jobs, shows_survivors=bool(arguments.modules)))
        print_score(module, scores[-1])
    print_score("total", Score(sum(score.killed for score in scores), sum(score.total for score in scores)))
    return 0 if all(score.rate >= MIN_KILL_RATE for score in scores) else 1


if __name__ == "__main__":
    sys.exit(main())
