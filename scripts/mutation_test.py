"""Measures with mutmut how many small changes to the rules behind verdicts the unit tests notice (`make test-mutants`).

Each module is mutated in a temporary copy of the project. mutmut skips decorated functions and everything outside of
functions, so `expose_to_mutmut` first rewrites these parts into an equivalent form that mutmut does not skip.
`mutation_plugin.py` applies the mutants of constants.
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
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import grimp

ROOT = Path(__file__).resolve().parent.parent
MIN_KILL_RATE = 0.9

_CELL_TESTS = ["diagnosis/test_guarantees.py", "diagnosis/test_held_rules.py"]
_FINDING_TESTS = ["explore/test_finding_rules.py", "explore/test_finding_order.py"]
TESTS_BY_MODULE = {
    "checkers/run/conditions.py": ["checkers/test_conditions.py", "checkers/test_run_verdict.py"],
    "checkers/run/readings.py": ["checkers/test_readings.py"],
    "checkers/run/reversals.py": ["checkers/test_reversals.py"],
    "outcome.py": ["test_tally.py"],
    "diagnosis/activity.py": [*_CELL_TESTS, "diagnosis/test_activity.py"],
    "diagnosis/damage.py": ["diagnosis/test_damage.py"],
    "diagnosis/exposure.py": _CELL_TESTS,
    "diagnosis/guarantees.py": [*_CELL_TESTS, "diagnosis/test_hidden_violations.py"],
    "diagnosis/held_rules.py": [*_CELL_TESTS, "diagnosis/test_rule_table.py"],
    "diagnosis/consistency.py": ["diagnosis/test_consistency_table.py"],
    "explore/real/confirmations.py": ["explore/test_confirmations.py"],
    "explore/real/findings.py": _FINDING_TESTS,
    "explore/real/grouping.py": _FINDING_TESTS,
    "explore/real/sightings.py": _FINDING_TESTS,
    "explore/real/outcomes.py": ["explore/test_run_outcomes.py"],
    "explore/real/point_search.py": ["explore/test_point_search.py"],
    "explore/real/rechecks.py": ["explore/test_real_rechecks.py"],
    "explore/real/reduce.py": ["explore/test_reduction.py"],
    "explore/real/schedule.py": ["explore/test_schedule_rows.py"],
    "explore/real/state.py": ["explore/test_real_state.py", "explore/test_reduction.py"],
    "call_server/files.py": ["clusters/test_changed_files.py"],
    "call_server/points.py": ["clusters/test_point_watch.py"],
}
"""Modules are below `rashomon/harness/`, and test files below `tests/harness/`."""

_UNIT_TESTS = "not (slow or long or docker or lint)"
# pytest starts once for each mutant, so it loads only the plugins that the project's configuration needs.
_PYTEST_OPTIONS = ["-m", _UNIT_TESTS, "--tb=no", "-p", "timeout", "-p", "xdist", "-p", "scripts.mutation_plugin"]
_PYTEST_OPTIONS += ["-p", "no:cacheprovider", "-p", "no:unraisableexception"]
_TIMEOUT_CONSTANT = 6  # mutmut waits 15 times as many seconds, so that a busy machine does not kill a mutant
_KILLED = ("killed", "timeout")
_NOT_COPIED = (".*", "results", "build", "dist", "site", "htmlcov", "*.egg-info")
_CONTROL = "UNUSED_CONTROL"
"""A constant that is added to each module. If its mutant is killed, the tests fail for another reason than the mutants."""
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
        return self.killed / self.total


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
    source = f"{(ROOT / path).read_text('utf-8')}{_CONTROL} = 0"
    (directory / path).write_text(expose_to_mutmut(source), "utf-8")
    name = ".".join(path.with_suffix("").parts)
    imports = grimp.build_graph("rashomon", exclude_type_checking_imports=True, cache_dir=None)
    importers = ",".join(imports.find_downstream_modules(name))
    settings = {
        "source_paths": ["rashomon"],
        "pytest_add_cli_args": [*_PYTEST_OPTIONS, f"--mutated-module={name}", f"--importers={importers}"],
        "pytest_add_cli_args_test_selection": [f"tests/harness/{file}" for file in TESTS_BY_MODULE[module]],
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
        listing = mutmut(directory, "results", "--all", "true")
        status_by_mutant = dict(re.findall(r"^ +(\S+): (.+)$", listing, re.MULTILINE))
        (control,) = [mutant for mutant in status_by_mutant if _CONTROL in mutant]
        if status_by_mutant.pop(control) != "survived":
            sys.exit(f"The tests of {module} fail without a change of its behavior, so its mutants cannot be counted.")
        survivors = [mutant for mutant, status in status_by_mutant.items() if status not in _KILLED]
        for mutant in survivors if shows_survivors else ():
            print(mutmut(directory, "show", mutant))
    return Score(len(status_by_mutant) - len(survivors), len(status_by_mutant))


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
