"""`make test-mutants` is not part of CI, so these tests notice when its list of modules or its rewriting is outdated."""

from __future__ import annotations

import ast

import pytest

from scripts.mutation_test import TESTS_BY_MODULE, expose_to_mutmut
from tests.support import ROOT
from tests.support.tiers import has_only_slow_tests

pytestmark = pytest.mark.lint

SOURCE = """
LIMITS = {"sizes": (1, 2), "names": frozenset({"a"})}

class Box:
    @property
    def size(self):
        return max(LIMITS["sizes"])
"""


def test_a_rewritten_module_behaves_like_the_original():
    names = {}
    exec(expose_to_mutmut(SOURCE), names)
    assert names["LIMITS"] == names["value_of_LIMITS"]() == {"sizes": (1, 2), "names": {"a"}}
    assert names["Box"]().size == 2


@pytest.mark.parametrize("module", TESTS_BY_MODULE)
def test_each_module_has_unit_tests_and_no_function_that_mutmut_skips(module):
    paths = [ROOT / "tests" / file for file in TESTS_BY_MODULE[module]]
    assert not any(has_only_slow_tests(path) for path in paths if not path.is_dir())
    tree = ast.parse(expose_to_mutmut((ROOT / "rashomon" / module).read_text("utf-8")))
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    decorators = {ast.unparse(decorator) for function in functions for decorator in function.decorator_list}
    assert decorators <= {"classmethod", "staticmethod"}
