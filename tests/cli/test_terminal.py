"""The output of commands in a terminal. All other tests read the output through a pipe."""

from __future__ import annotations

import os
import pty
import sys
from pathlib import Path

import pytest

from rashomon.cli.output.terminal import console, plain_table, print_indented

RUN = "{cluster: simulated, systems: primary-backup, replicas: 3, duration_seconds: 2, clients: {rate_per_second: 100}}"


def in_terminal(*arguments: object) -> tuple[int, str]:
    """Run `rashomon` in a new pseudo-terminal. Return its exit code and all of its output."""
    process, terminal = pty.fork()
    if process == 0:
        os.execv(sys.executable, [sys.executable, "-m", "rashomon", *map(str, arguments)])
    output = b""
    while True:
        try:
            part = os.read(terminal, 65536)
        except OSError:  # the other end is closed
            break
        if not part:
            break
        output += part
    os.close(terminal)
    return os.waitstatus_to_exitcode(os.waitpid(process, 0)[1]), output.decode("utf-8", "replace")


@pytest.mark.long
@pytest.mark.parametrize("command", ["run", "explore", "replay", "shrink", "check"])
def test_commands_work_in_a_terminal(tmp_path: Path, command: str) -> None:
    campaign = tmp_path / "c.yaml"
    campaign.write_text(RUN)
    if command == "run":
        arguments: list[object] = [campaign]
    elif command == "explore":
        arguments = [campaign, "--runs", 3]
    else:
        code, output = in_terminal("run", campaign, "--results", tmp_path / "results")
        assert code == 0, output
        arguments = [tmp_path / "results" / "latest"]
    if command != "check":
        arguments += ["--results", tmp_path / "results"]
    code, output = in_terminal(command, *arguments)
    assert "Traceback" not in output and "a bug in" not in output, output
    assert code in ((0, 3) if command == "shrink" else (0,)), output  # a valid run can't be shrunk


@pytest.mark.parametrize(("columns", "lines", "table"), [("", 1, 100), ("no", 1, 100), ("120", 3, 120), ("80", 3, 100)])
def test_files_have_whole_sentences_unless_columns_says_how_wide_they_are(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], columns: str, lines: int, table: int
) -> None:
    monkeypatch.setenv("COLUMNS", columns)
    sentence = " ".join(["abcd"] * 50)  # 249 characters
    out = console()
    out.print(sentence)
    assert capsys.readouterr().out.count("\n") == lines
    print_indented(out, f"[red]{sentence}[/]", "    ")
    assert capsys.readouterr().out.count("\n") == lines
    rows = plain_table(expand=True)
    rows.add_column("case", justify="right")
    rows.add_row("end")
    out.print(rows)
    assert {len(line) for line in capsys.readouterr().out.splitlines()} == {table}
