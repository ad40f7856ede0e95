"""The public names, and the examples of docs/how-to/write-an-extension.md."""

from __future__ import annotations

import ast
import subprocess
import sys
from pathlib import Path

import pytest

import rashomon
from tests.support import ROOT
from tests.support.manual import example


def test_every_public_name_can_be_imported() -> None:
    for name in rashomon.__all__:
        assert callable(getattr(rashomon, name))


def test_type_checkers_see_the_same_names() -> None:
    tree = ast.parse((ROOT / "rashomon/__init__.py").read_text("utf-8"))
    (block,) = [node for node in tree.body if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"]
    names = [alias.asname for node in block.body if isinstance(node, ast.ImportFrom) for alias in node.names]
    assert sorted(map(str, names)) == rashomon.__all__


def test_the_manual_names_all_of_them() -> None:
    text = (ROOT / "docs/reference/python-api.md").read_text("utf-8")
    assert [name for name in rashomon.__all__ if f"`{name}`" not in text] == []


@pytest.mark.long
def test_the_examples_of_the_manual_run_together(tmp_path: Path) -> None:
    for title in ("tickets.py", "cut_clients.py", "tickets.yaml"):
        (tmp_path / title).write_text(example("how-to/write-an-extension.md", title), "utf-8")
    exec(example("how-to/write-an-extension.md", "my_traits.py"), {"__name__": "my_traits"})
    done = subprocess.run(
        [sys.executable, "-m", "rashomon", "run", "tickets.yaml"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.count("2 of 2") == 1  # both faults were verified
