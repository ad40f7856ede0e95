"""Measures with mutmut how many small changes to the rules behind verdicts the tests notice (`make test-mutants`).

The modules are mutated in a temporary copy of the project. mutmut skips decorated functions and everything outside of
functions, so `expose_to_mutmut` first rewrites these parts into an equivalent form that mutmut does not skip.
`mutation_plugin.py` tests the mutants.
"""

from __future__ import annotations

import argparse
import ast
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
MIN_KILL_RATE = 0.9

_PACKAGE = ROOT / "rashomon"
_DIAGNOSIS = sorted(path for path in (_PACKAGE / "harness/diagnosis").rglob("*.py") if path.name != "__init__.py")
_DIAGNOSIS_TESTS = [
    "harness/diagnosis",
    "checking/checkers/test_deletes.py",
    "search/test_finding_order.py",
    "search/test_real_steps.py",
    "harness/report/test_headline.py",
    "harness/report/test_report_log_lines.py",
]
_FINDING_TESTS = ["search/test_finding_rules.py", "search/test_finding_order.py"]
TESTS_BY_MODULE = {
    "checking/checkers/run/conditions.py": [
        "checking/checkers/test_conditions.py",
        "checking/checkers/test_run_verdict.py",
    ],
    "checking/checkers/run/readings.py": ["checking/checkers/test_readings.py"],
    "checking/checkers/run/reversals.py": ["checking/checkers/test_reversals.py"],
    "harness/outcome.py": ["harness/test_tally.py"],
    **{path.relative_to(_PACKAGE).as_posix(): _DIAGNOSIS_TESTS for path in _DIAGNOSIS},
    "search/real/confirmations.py": ["search/test_confirmations.py"],
    "search/real/findings.py": _FINDING_TESTS,
    "search/real/grouping.py": _FINDING_TESTS,
    "search/real/sightings.py": _FINDING_TESTS,
    "search/real/outcomes.py": ["search/test_run_outcomes.py"],
    "search/real/point_search.py": ["search/test_point_search.py"],
    "search/real/rechecks.py": ["search/test_real_rechecks.py"],
    "search/real/reduce.py": ["search/test_reduction.py"],
    "search/real/schedule.py": ["search/test_schedule_rows.py"],
    "search/real/state.py": ["search/test_real_state.py", "search/test_reduction.py"],
    "harness/call_server/files.py": ["harness/clusters/test_changed_files.py"],
    "harness/call_server/points.py": ["harness/clusters/test_point_watch.py"],
}
"""Modules are below `rashomon/`, and test files or directories below `tests/`."""

_MARKERS = "not (long or docker or lint)"
# Each test runs thousands of times, so pytest loads only the plugins that the project's configuration needs.
_PYTEST_OPTIONS = ["-q", "-m", _MARKERS, "--assert=plain", "--capture=sys", "-p", "scripts.mutation_plugin"]
_PYTEST_OPTIONS += [
    "-p",
    "xdist",
    "-p",
    "timeout",
    "--timeout=0",
    "-p",
    "no:cacheprovider",
    "-p",
    "no:unraisableexception",
]
_NOT_COPIED = (".*", "results", "build", "dist", "site", "htmlcov", "*.egg-info")
CONSTANT_PREFIX = "value_of_"
_CONSTANT_AS_FUNCTION = """
_elements = lambda *elements: elements
def value_of_{name}(): return {expression}
{name} = value_of_{name}()
"""


class Score(NamedTuple):
    killed: int
    total: int

    @property
    def rate(self) -> float:
        return self.killed / self.total if self.total else 1

    @property
    def is_too_low(self) -> bool:
        return self.rate < MIN_KILL_RATE


# ---- Rewriting what mutmut would skip


def expose_to_mutmut(source: str) -> str:
    """Return an equivalent module in which mutmut also mutates decorated functions, constants and tables."""
    module = ast.parse(source)
    module.body = [part for statement in module.body for part in _with_constant_as_function(statement)]
    for scope in (module, *(node for node in module.body if isinstance(node, ast.ClassDef))):
        scope.body = [part for statement in scope.body for part in _without_decorators(statement)]
    for function in [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef)]:
        function.body[1:] = [statement for statement in function.body[1:] if not _is_docstring(statement)]
    return ast.unparse(module)


def _is_docstring(statement: ast.stmt) -> bool:
    """mutmut recognizes a docstring by its triple quotes, which `ast.unparse` does not give to that of an attribute."""
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)


def _with_constant_as_function(statement: ast.stmt) -> list[ast.stmt]:
    """Turn `LIMIT = 3` into a function `value_of_LIMIT`, followed by `LIMIT = value_of_LIMIT()`."""
    match statement:
        case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, value) if value and name.isupper():
            expression = ast.unparse(_CallElements().visit(value))
            return ast.parse(_CONSTANT_AS_FUNCTION.format(name=name, expression=expression)).body
    return [statement]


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


# ---- Running the tests


def prepare(directory: Path, modules: Iterable[str]) -> None:
    """Copy the project, rewrite the modules in the copy, and add the configuration that mutmut needs."""
    not_copied = {entry.name for pattern in _NOT_COPIED for entry in ROOT.glob(pattern)}
    shutil.copytree(ROOT, directory, symlinks=True, ignore=lambda parent, _: not_copied if Path(parent) == ROOT else ())
    for module in modules:
        path = directory / "rashomon" / module
        path.write_text(expose_to_mutmut(path.read_text("utf-8")), "utf-8")
    with (directory / "pyproject.toml").open("a", encoding="utf-8") as file:
        file.write('\n[tool.mutmut]\nsource_paths = ["rashomon"]\n')


def measure(modules: Collection[str], options: Iterable[str]) -> int:
    """Print the score of each module, and return pytest's exit code."""
    tests = sorted({f"tests/{file}" for module in modules for file in TESTS_BY_MODULE[module]})
    command = [sys.executable, "-m", "pytest", *_PYTEST_OPTIONS, *options, *tests]
    command += [f"--mutate={module}" for module in modules]
    with tempfile.TemporaryDirectory(prefix="rashomon-mutants-") as name:
        project = Path(name, "project")
        prepare(project, modules)
        environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "TMPDIR": name}
        return subprocess.run(command, cwd=project, env=environment).returncode


def print_score(name: str, score: Score) -> None:
    remark = f"  below {MIN_KILL_RATE:.0%}" if score.is_too_low else ""
    print(f"{name:48} {score.killed:6} {score.total:7} {score.rate:7.1%}{remark}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description="Print the share of each module's mutants that the tests kill.")
    parser.add_argument("modules", nargs="*", help="test only these modules, and show their surviving mutants")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="the number of modules to test at once")
    arguments = parser.parse_args()
    if unknown := [module for module in arguments.modules if module not in TESTS_BY_MODULE]:
        parser.error(f"unknown module {unknown[0]}: choose from {', '.join(TESTS_BY_MODULE)}")
    options = [f"--jobs={arguments.jobs}", *(["--show-survivors"] if arguments.modules else [])]
    return measure(arguments.modules or TESTS_BY_MODULE, options)


if __name__ == "__main__":
    sys.exit(main())
