"""Finding one's way around the command line: groups of commands, topics, option spellings, and progress in a log."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
import tempfile
import threading
from pathlib import Path
from typing import Any

import click
import pytest
from click.testing import CliRunner, Result

from rashomon.cli.case import RunProgress
from rashomon.cli.catalog import ENTRIES_BY_TOPIC
from rashomon.cli.main import COMMAND_GROUPS, COMMANDS, main
from rashomon.cli.output.terminal import console


@pytest.fixture(autouse=True)
def isolated_directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))  # every command first cleans up after killed runs there
    monkeypatch.chdir(tmp_path)


def rashomon(*arguments: str) -> Result:
    return CliRunner().invoke(main, arguments)


def command_named(name: str) -> click.Command:
    command = main.get_command(click.Context(main), name)
    assert command is not None
    return command


def parse(name: str, *arguments: str) -> dict[str, Any]:
    with command_named(name).make_context(name, list(arguments)) as context:
        return context.params


def test_the_help_lists_every_command_in_exactly_one_group() -> None:
    assert [name for names in COMMAND_GROUPS.values() for name in names] == list(COMMANDS)
    output = rashomon("--help").output
    for title, names in COMMAND_GROUPS.items():
        section = output.partition(f"\n{title}:\n")[2].partition("\n\n")[0]
        assert tuple(re.findall(r"(?m)^  (\S+)", section)) == names


@pytest.mark.long
def test_the_main_help_imports_no_command() -> None:
    program = (
        "import sys; from rashomon.cli.main import main; main(['--help'], standalone_mode=False); "
        "print(sorted(name for name in sys.modules if name.startswith('rashomon.cli.')))"
    )
    output = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert output.splitlines()[-1] == "['rashomon.cli.main', 'rashomon.cli.options']"


@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_has_a_help_text(name: str) -> None:
    options = [parameter for parameter in command_named(name).params if isinstance(parameter, click.Option)]
    assert [option.name for option in options if not option.help] == []


@pytest.mark.parametrize("name", COMMANDS)
def test_the_examples_in_the_help_are_valid_command_lines(name: str) -> None:
    Path("results/latest").mkdir(parents=True)
    Path("results/latest/run.yaml").touch()
    examples = re.findall(r"(?m)(?:^\s*|[|&] )rashomon ([^&\n]*)", command_named(name).help or "")
    assert examples
    for example in examples:
        parse(*shlex.split(example))


def test_list_without_an_argument_describes_the_topics() -> None:
    result = rashomon("list")
    assert result.exit_code == 0
    rows = [line.split() for line in result.output.partition("\n\n")[0].splitlines()]
    assert [row[0] for row in rows] == list(ENTRIES_BY_TOPIC)
    assert all(len(row) > 5 for row in rows)


@pytest.mark.parametrize("command", [["availability"], ["cost"], ["selftest"], ["compare", "lost-write"]], ids=" ".join)
@pytest.mark.parametrize(
    "spelling",
    [["--system", "raft,paxos"], ["--systems", "raft, paxos"], ["--system", "raft", "--systems", "paxos"]],
    ids=" ".join,
)
def test_systems_can_be_named_in_every_spelling(command: list[str], spelling: list[str]) -> None:
    assert parse(*command, *spelling)["systems"] == ("raft", "paxos")


@pytest.mark.slow
def test_other_options_have_both_spellings() -> None:
    Path("run.yaml").touch()
    assert parse("selftest", "--bugs", "a,b", "--bug", "c")["bugs"] == ("a", "b", "c")
    for option in ("--runs", "--times"):
        assert parse("replay", ".", option, "3")["times"] == 3
        assert parse("explore", "explore", option, "3")["runs"] == parse("selftest", option, "3")["runs"] == 3


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["missing"], "missing: is not a directory"),
        (["--results", "missing"], "missing: is not a directory"),
        (["first", "--results", "second"], "two directories were given"),
    ],
)
def test_serve_takes_its_directory_as_an_argument_or_as_an_option(arguments: list[str], message: str) -> None:
    result = rashomon("serve", *arguments)
    assert result.exit_code == 3 and message in result.output


@pytest.mark.long
def test_a_log_has_one_line_before_the_verdict_of_a_case() -> None:
    Path("campaign.yaml").write_text("{cluster: simulated, systems: raft, replicas: 3, duration_seconds: 1}")
    start, verdict, *_ = rashomon("run", "campaign.yaml").output.splitlines()
    assert start.startswith("campaign 1/1  raft")
    assert verdict.startswith("  valid, as expected")


def test_a_log_names_a_phase_only_after_an_interruption(capsys: pytest.CaptureFixture[str]) -> None:
    interrupt = threading.Event()
    with RunProgress(console(), 10, interrupt) as progress:
        progress.phase("setting up")
        progress.phase("working")
        progress.tick({"ok": 1}, [], 5)
        interrupt.set()
        progress.phase("stopping")
    assert [line.split()[:2] for line in capsys.readouterr().out.splitlines()] == [["stopping", "(interrupted:"]]
