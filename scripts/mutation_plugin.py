"""The pytest plugin that tests the mutants, in the copy of the project that `mutation_test.py` has prepared.

The tests first run without a mutant, to record which lines each of them executes. Each mutant then gets a fork of this process,
which runs the tests that execute the mutated line until one fails. mutmut only generates the mutants: its runner starts pytest
for each of them, which costs ten times as much.
"""

from __future__ import annotations

import ast
import difflib
import gc
import importlib
import inspect
import mmap
import multiprocessing
import os
import signal
import sys
import textwrap
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import cache, cached_property, partial
from pathlib import Path
from types import FrameType
from typing import Any, NamedTuple

import grimp
import libcst
import pytest
from mutmut.mutation.file_mutation import create_mutations, deep_replace

from scripts.mutation_test import CONSTANT_PREFIX, TESTS_BY_MODULE, Score, print_score

_SLOWDOWN, _EXTRA_SECONDS = 10, 1
"""A test that needs this much more CPU time than without the mutant is in an endless loop. A busy machine adds no CPU time."""
_BLOCKED_SECONDS = 300
"""A mutant whose tests have not ended after this much real time counts as a survivor."""
_MAX_ID_BYTES = 4096
_KILLED, _BROKEN = 1, 2


class Mutant(NamedTuple):
    class_name: str | None
    function: str
    line: int
    original: str
    mutated: str
    """The source of the whole function, like `original`."""

    @property
    def constant(self) -> str:
        """The name of the constant that the function stands for, if there is one."""
        return self.function.removeprefix(CONSTANT_PREFIX) if self.function.startswith(CONSTANT_PREFIX) else ""

    def diff(self) -> str:
        lines = difflib.ndiff(self.original.splitlines(), self.mutated.splitlines())
        return "\n".join([f"# {self.function}", *(line for line in lines if line[0] in "+-")])


_item_by_test: dict[str, pytest.Item] = {}
_seconds_by_test: dict[str, float] = {}
_tests_by_line: dict[tuple[str, int], set[str]] = defaultdict(set)
_main_process = os.getpid()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--mutate", action="append", help="a key of TESTS_BY_MODULE")
    parser.addoption("--jobs", type=int)
    parser.addoption("--show-survivors", action="store_true")


def pytest_runtestloop(session: pytest.Session) -> bool:
    options = session.config.option
    record_lines(session.items, {path_of(module) for module in options.mutate})
    if session.testsfailed:
        return True
    session.config.pluginmanager.unregister(name="terminalreporter").flush()
    _import_graph()
    if (test := first_failure(lambda: session.items[::-1])) is not None:
        raise RuntimeError(f"{test} fails without a mutant if the tests are repeated in another order.")
    print(f"\n{'module':48} killed mutants    rate", flush=True)
    score_by_module = {}
    with ProcessPoolExecutor(options.jobs, multiprocessing.get_context("fork")) as pool:
        for module, (total, survivors) in zip(options.mutate, pool.map(measure, options.mutate), strict=True):
            for mutant in survivors if options.show_survivors else ():
                print(mutant.diff())
            score_by_module[module] = Score(total - len(survivors), total)
            print_score(module, score_by_module[module])
    scores = score_by_module.values()
    print_score("total", Score(sum(score.killed for score in scores), sum(score.total for score in scores)))
    session.testsfailed = sum(score.is_too_low for score in scores)
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> None:
    """End a fork at its first failure, before pytest formats the traceback."""
    if os.getpid() != _main_process and call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
        os._exit(_KILLED)


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if os.getpid() != _main_process and report.failed:
        os._exit(_KILLED)


def path_of(module: str) -> str:
    return str(Path("rashomon", module).resolve())


# ---- Running tests


def record_lines(tests: Sequence[pytest.Item], paths: set[str]) -> None:
    """Run the tests, and note their CPU time and the lines that they execute in these files."""

    def trace(frame: FrameType, _event: str, _argument: object) -> Any:
        if frame.f_code.co_filename not in paths:
            return None
        _tests_by_line[frame.f_code.co_filename, frame.f_lineno].add(test.nodeid)
        return trace

    for test in tests:
        began = time.process_time()
        sys.settrace(trace)
        test.ihook.pytest_runtest_protocol(item=test, nextitem=None)
        sys.settrace(None)
        _item_by_test[test.nodeid] = test
        _seconds_by_test[test.nodeid] = time.process_time() - began


def first_failure(prepare: Callable[[], Iterable[pytest.Item]]) -> str | None:
    """Call `prepare` in a fork, and run the tests that it returns. Return the ID of the first test that fails.

    The ID is empty if a module could not be imported.
    """
    with mmap.mmap(-1, _MAX_ID_BYTES) as current:
        if (child := os.fork()) == 0:
            try:
                gc.freeze()
                signal.alarm(_BLOCKED_SECONDS)
                for test in prepare():
                    current[:] = test.nodeid.encode()[:_MAX_ID_BYTES].ljust(_MAX_ID_BYTES, b"\0")
                    seconds = _seconds_by_test.get(test.nodeid, _EXTRA_SECONDS)
                    signal.setitimer(signal.ITIMER_PROF, _SLOWDOWN * seconds + _EXTRA_SECONDS)
                    test.ihook.pytest_runtest_protocol(item=test, nextitem=None)
                    signal.setitimer(signal.ITIMER_PROF, 0)
                os._exit(0)
            finally:
                traceback.print_exc()
                os._exit(_BROKEN)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        if status == _BROKEN:
            raise RuntimeError("A mutant could not be applied.")
        return current[:].rstrip(b"\0").decode() if status in (_KILLED, -signal.SIGPROF) else None


@contextmanager
def errors_kill() -> Iterator[None]:
    """Count an error in the evaluation of a mutated constant as a kill, since no test could import the module."""
    try:
        yield
    except Exception:
        os._exit(_KILLED)


# ---- Testing mutants


def measure(module: str) -> tuple[int, list[Mutant]]:
    """Return the number of a module's mutants, and the survivors."""
    target = MutatedModule(module)
    mutants = list(target.mutants())
    return len(mutants), [mutant for mutant in mutants if target.killer(mutant, target.tests_of(mutant)) is None]


class MutatedModule:
    def __init__(self, module: str) -> None:
        self.path = path_of(module)
        self.source = Path(self.path).read_text("utf-8")
        self.module = importlib.import_module(f"rashomon.{module.removesuffix('.py').replace('/', '.')}")
        files = tuple(f"tests/{file}" for file in TESTS_BY_MODULE[module])
        self.tests = {test for test in _item_by_test if test.startswith(files)}
        self.killers: list[str] = []
        """The tests that have killed a mutant, with the latest first. They are likely to kill the next one."""

    def mutants(self) -> Iterator[Mutant]:
        tree, mutations, _, _ = create_mutations(self.path, self.source)
        classes = [node for node in tree.body if isinstance(node, libcst.ClassDef)]
        class_by_method = {method: node.name.value for node in classes for method in node.body.body}
        source_of = cache(tree.code_for_node)
        for mutation in mutations:
            if isinstance(function := mutation.contained_by_top_level_function, libcst.FunctionDef):
                mutated = tree.code_for_node(deep_replace(function, mutation.original_node, mutation.mutated_node))
                line = mutation.source_span.start_line
                yield Mutant(class_by_method.get(function), function.name.value, line, source_of(function), mutated)

    def tests_of(self, mutant: Mutant) -> list[str]:
        """Return the tests that a mutant can affect: first those that have killed others, then the rest of their files."""
        lines = self._lines_by_local_constant.get(mutant.constant) if mutant.constant else [mutant.line]
        tests = self.tests
        if lines is not None:
            tests = tests & {test for line in lines for test in _tests_by_line[self.path, line]}
        killers = [test for test in self.killers if test in tests]
        kills_by_file = Counter(map(_file_of, self.killers))
        others = sorted(
            tests.difference(killers), key=lambda test: (-kills_by_file[_file_of(test)], _seconds_by_test[test])
        )
        return [*killers, *others]

    def killer(self, mutant: Mutant, tests: Sequence[str]) -> str | None:
        """Return the first of these tests that fails with a mutant."""
        if not tests:
            return None
        if mutant.constant and mutant.constant not in self._lines_by_local_constant:
            source = self.source.replace(mutant.original.strip(), mutant.mutated.strip())
            killer = first_failure(partial(self._import_again, source, self._importers, tests))
        else:
            killer = first_failure(partial(self._replace_function, mutant, tests))
        if killer is not None:
            self.killers = list(dict.fromkeys([killer, *self.killers]))
        return killer

    @cached_property
    def _lines_by_local_constant(self) -> dict[str, list[int]]:
        """The lines that read each private constant, unless the import reads it too and may thus have copied its value."""
        nodes = list(ast.walk(ast.parse(self.source)))
        lines_in_functions = {
            line
            for node in nodes
            if isinstance(node, ast.FunctionDef) and not node.name.startswith(CONSTANT_PREFIX)
            for line in range(node.lineno + 1, node.end_lineno + 1)
        }
        lines_by_name = defaultdict(list)
        for node in nodes:
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load) and node.id.startswith("_"):
                lines_by_name[node.id].append(node.lineno)
        return {name: lines for name, lines in lines_by_name.items() if lines_in_functions.issuperset(lines)}

    def _replace_function(self, mutant: Mutant, tests: Sequence[str]) -> list[pytest.Item]:
        """Give the function object the mutant's code, so that the change reaches the tables and modules that refer to it."""
        scope: dict[str, Any] = {}
        source = f"from __future__ import annotations\nclass Scope:\n{textwrap.indent(mutant.mutated, '    ')}"
        exec(source, vars(self.module), scope)
        mutated = inspect.unwrap(vars(scope["Scope"])[mutant.function])
        member = vars(getattr(self.module, mutant.class_name) if mutant.class_name else self.module)[mutant.function]
        if hasattr(member, "cache_clear"):
            member.cache_clear()
        function = inspect.unwrap(getattr(member, "fget", None) or getattr(member, "func", member))
        function.__code__ = mutated.__code__
        function.__defaults__, function.__kwdefaults__ = mutated.__defaults__, mutated.__kwdefaults__
        if mutant.constant:
            with errors_kill():
                setattr(self.module, mutant.constant, function())
        return [_item_by_test[test] for test in tests]

    @cached_property
    def _importers(self) -> set[str]:
        """The modules that import this one, directly or not."""
        importers = _import_graph().find_downstream_modules(self.module.__name__)
        if first_failure(partial(self._import_again, self.source, importers, sorted(self.tests))) is not None:
            raise RuntimeError(f"The tests fail if {self.module.__name__} is imported again without a mutant.")
        return importers

    def _import_again(self, source: str, importers: set[str], tests: Sequence[str]) -> Iterator[pytest.Item]:
        """Load the module from a source, and collect the files of the tests again, each when its turn comes."""
        gc.disable()
        for name in [name for name in sys.modules if name in importers or name.startswith("tests.")]:
            del sys.modules[name]
            package, _, attribute = name.rpartition(".")
            if package in sys.modules:
                vars(sys.modules[package]).pop(attribute, None)
        with errors_kill():
            exec(compile(source, self.path, "exec"), vars(self.module))
        position_by_test = {test: position for position, test in enumerate(tests)}
        session = _item_by_test[tests[0]].session
        for file in dict.fromkeys(map(_file_of, tests)):
            yield from sorted(session.perform_collect([file]), key=lambda item: position_by_test.get(item.nodeid, 0))


def _file_of(test: str) -> str:
    return test.partition("::")[0]


@cache
def _import_graph() -> grimp.ImportGraph:
    return grimp.build_graph("rashomon", exclude_type_checking_imports=True, cache_dir=None)
