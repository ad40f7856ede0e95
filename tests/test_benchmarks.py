"""The scripts in `bench/` keep up with the code that they measure."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

from bench.search_cpu import Process
from rashomon.search import worker_processes
from tests.support import ROOT

pytestmark = pytest.mark.lint


@pytest.mark.parametrize("script", sorted(ROOT.glob("bench/*.py")), ids=lambda script: script.name)
def test_the_names_that_a_benchmark_imports_exist(script: Path) -> None:
    for node in ast.walk(ast.parse(script.read_text("utf-8"))):
        if isinstance(node, ast.ImportFrom) and (node.module or "").partition(".")[0] in ("rashomon", "tests"):
            exec(ast.unparse(node), {})  # raises `ImportError`


def test_the_workers_of_a_search_have_their_own_row() -> None:
    search = Process(None, "python -m rashomon explore etcd")
    assert Process(search, f"python -c {worker_processes._PROGRAM}").program == "worker processes"
