"""With the project's settings, mypy rejects text or a list that is multiplied by a boolean."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT

pytestmark = pytest.mark.lint

DECLARATIONS = """\
class Options:
    rolling: bool

def use(text: str, items: list[int], count: int, flag: bool, either: bool | int, options: Options) -> None:
"""
REJECTED = [
    "'s' * (count != 1)",
    "'s' * (not count)",
    "'s' * bool(items)",
    "'s' * flag",
    "'s' * True",
    "'s' * either",
    "'s' * options.rolling",
    "'s' * text.isdecimal()",
    "'s' * (flag and count > 1)",
    "f'{count}' * flag",
    "f'{text * flag}'",
    "b's' * flag",
    "[count] * flag",
    "(count, text) * flag",
    "text * flag",
    "items * flag",
    "flag * text",
    "flag * [count]",
    "text *= flag",
    "items *= flag",
]
ACCEPTED = ["' ' * count", "count * text", "[flag] * len(items)", "[0] * (count + flag)", "count * flag", "0.5 * flag"]


def test_only_a_sequence_times_a_boolean_is_rejected(tmp_path: Path) -> None:
    source = DECLARATIONS + "".join(f"    {statement}\n" for statement in REJECTED + ACCEPTED)
    path = tmp_path / "products.py"
    path.write_text(source)
    command = [sys.executable, "-m", "mypy", "--cache-dir", str(tmp_path), str(path)]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout
    # If the boolean is the left factor, mypy replaces the plugin's message.
    numbers = re.findall(r"products.py:(\d+): error: (?:Do not multiply|Unsupported operand types)", output)
    assert [source.splitlines()[int(number) - 1].strip() for number in numbers] == REJECTED, output
