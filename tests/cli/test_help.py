"""The complete `--help` of every command, as snapshots in `help/`."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

import click
import pytest
from click.testing import CliRunner
from inline_snapshot import external_file

from rashomon.cli.main import COMMANDS, main

SUBCOMMANDS = ["maelstrom test", "maelstrom challenge", "maelstrom serve"]


@pytest.mark.parametrize("command", ["", *COMMANDS, *SUBCOMMANDS], ids=lambda command: command or "rashomon")
def test_the_help_matches_its_snapshot(command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))  # so that there is nothing of other tests to clean up
    found: Any = main
    monkeypatch.setattr(main, "_help_option", None, raising=False)
    for name in command.split():
        found = found.get_command(click.Context(found), name)
        # Click caches the help option, and it lacks `-h` if another test has invoked this command without its group.
        monkeypatch.setattr(found, "_help_option", None, raising=False)
    result = CliRunner().invoke(main, [*command.split(), "--help"], prog_name="rashomon", terminal_width=100)
    assert result.exit_code == 0
    assert result.output == external_file(f"help/{command.replace(' ', '-') or 'rashomon'}.txt")
