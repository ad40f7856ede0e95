"""The complete `--help` of every command, as snapshots in `help/`."""

from __future__ import annotations

import tempfile
from pathlib import Path

import click
import pytest
from click.testing import CliRunner
from inline_snapshot import external_file

from rashomon.harness.cli.main import COMMANDS, main


@pytest.mark.parametrize("command", ["", *COMMANDS], ids=lambda command: command or "rashomon")
def test_the_help_matches_its_snapshot(command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))  # so that there is nothing of other tests to clean up
    if command:
        # Click caches the help option, and it lacks `-h` if another test has invoked this command without its group.
        monkeypatch.setattr(main.get_command(click.Context(main), command), "_help_option", None, raising=False)
    result = CliRunner().invoke(main, [*command.split(), "--help"], prog_name="rashomon", terminal_width=100)
    assert result.exit_code == 0
    assert result.output == external_file(f"help/{command or 'rashomon'}.txt")
