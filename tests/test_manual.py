"""The manual is true: its links, commands and options exist, and its examples print what it shows."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from click import Command
from inline_snapshot import snapshot

from rashomon.harness.cli.main import COMMANDS
from tests.support import ROOT
from tests.support.manual import code_blocks
from tests.support.snapshots import matches, wording

PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").glob("*.md"))]
SOURCES = [file for folder in ("rashomon", "harness", "node", "faults") for file in (ROOT / folder).rglob("*.py")]

WITH_OUTPUT = ["README.md", "docs/checking.md", "docs/one-bug.md", "docs/wide-area.md"]
"""Pages with commands whose output is compared. Those on real replicas are in `tests/end_to_end/`."""


def each_page(pages: list[Path] = PAGES) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("page", pages, ids=lambda page: page.name)


def anchors(page: Path) -> set[str]:
    """The anchors of the headings, as GitHub makes them."""
    headings = re.findall(r"^#+ (.*)$", page.read_text("utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@each_page()
def test_links_lead_somewhere(page: Path) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text("utf-8")):
        if link.startswith("http"):
            continue
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def test_pages_exist_that_programs_name() -> None:
    for source in SOURCES:
        for name, anchor in re.findall(r"\b(docs/[\w-]+\.md)(?:#([\w-]+))?", source.read_text("utf-8")):
            assert (ROOT / name).exists(), f"{source}: {name}"
            assert not anchor or anchor in anchors(ROOT / name), f"{source}: {name}#{anchor}"


# ---- commands and options


def options_of(command: str) -> set[str]:
    module, _, attribute = COMMANDS[command][0].partition(":")
    found: Command = getattr(import_module(f"rashomon.harness.cli.{module}"), attribute)
    return {"--help", *(option for parameter in found.params for option in parameter.opts)}


def named_options(text: str) -> Iterator[tuple[str, str]]:
    """Each option with its command: those of a line `rashomon COMMAND ...`, and of the tables below it."""
    command = ""
    for line in text.splitlines():
        for command, arguments in re.findall(r"(?<![\w/.-])rashomon ([a-z][\w-]*)(.*?)(?=`|  |$)", line):
            yield from ((command, option) for option in re.findall(r"(?<!\S)--[\w-]+", arguments))
        if line.startswith("| `--"):
            yield from ((command, option) for option in re.findall(r"`(--[\w-]+)", line.split(" | ")[0]))


def test_options_are_found_in_lines_and_tables() -> None:
    text = (
        "`rashomon run a.yaml --only x` or `--y`:\n$ rashomon check a.csv --explain  # no --z\n| `--json`, `--x` | y |"
    )
    assert list(named_options(text)) == [
        ("run", "--only"),
        ("check", "--explain"),
        ("check", "--json"),
        ("check", "--x"),
    ]


@each_page()
def test_commands_and_their_options_exist(page: Path) -> None:
    text = page.read_text("utf-8")
    for command in re.findall(r"^(?:\$ )?(?:python -m )?rashomon ([\w-]+)", text, re.MULTILINE):
        assert command in COMMANDS
    for command, option in named_options(text):
        assert command in COMMANDS and option in options_of(command), f"rashomon {command} {option}"


def test_the_files_exist_that_the_developer_documentation_names() -> None:
    text = (ROOT / "CONTRIBUTING.md").read_text("utf-8") + (ROOT / "ARCHITECTURE.md").read_text("utf-8")
    paths = re.findall(r"`(\w+/[\w/.]*)`", text)
    assert len(paths) > 50
    assert [path for path in paths if not (ROOT / path).exists() and not (ROOT / "harness" / path).exists()] == []


def test_the_diagram_of_the_architecture_has_the_packages_in_the_order_of_the_layers() -> None:
    listed = re.findall(r"^  (\w+)(?:/|\.py) ", (ROOT / "ARCHITECTURE.md").read_text("utf-8"), re.MULTILINE)
    layers = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["importlinter"]["contracts"][0][
        "layers"
    ]
    assert listed == layers[: layers.index("spec") + 1]


def test_nothing_suggests_a_package_of_this_name() -> None:
    """On an index it would be somebody else's."""
    suggestion = re.compile(r"pip install (-\S+ )*['\"]?rashomon(?! @ )")
    assert [file for file in [*PAGES, *SOURCES] if suggestion.search(file.read_text("utf-8"))] == []


# ---- examples


def rashomon(arguments: str, folder: Path) -> str:
    """What the command prints in this folder, with single blanks, and without the times in the names of folders."""
    done = subprocess.run(
        [sys.executable, "-m", "rashomon", *arguments.split()],
        cwd=folder,
        env={**os.environ, "COLUMNS": "100"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=300,
        check=False,
    )
    return " ".join(done.stdout.split())


@pytest.mark.slow
@each_page([ROOT / name for name in WITH_OUTPUT])
def test_commands_print_what_the_page_shows(page: Path, tmp_path: Path) -> None:
    """`...` in the page stands for any output. A table of operations above a command is the file that it checks."""
    shown, table = 0, ""
    for language, block in re.findall(r"^```(\w*)\n(.*?)^```", page.read_text("utf-8"), re.DOTALL | re.MULTILINE):
        if re.match(r"\w+,.*call,return\n", block):
            table = block
        elif not language and (command := re.match(r"\$ rashomon (.*)\n", block)):
            for name in re.findall(r"[\w-]+\.csv", command[1]):
                (tmp_path / name).write_text(table, "utf-8")
            expected = " ".join(block[command.end() :].split())
            printed = rashomon(command[1], tmp_path)
            pattern = re.escape(expected).replace(re.escape("..."), ".*")
            assert re.fullmatch(pattern, printed), f"{command[1]}\n{expected}\n{printed}"
            shown += 1
    assert shown


@pytest.mark.slow
def test_a_protocol_in_forty_lines_is_broken_and_mended(tmp_path: Path) -> None:
    code, campaign = code_blocks("api.md", "python")[0], code_blocks("api.md", "yaml")[0]
    assert len([line for line in code.splitlines() if line.strip()]) < 45
    folder = tmp_path / "mine"  # commands find the module there, whatever the current folder is
    folder.mkdir()
    (folder / "copies.py").write_text(code, "utf-8")
    (folder / "copies.yaml").write_text(campaign, "utf-8")
    assert snapshot("violation (expected: valid)") in wording(rashomon("run mine/copies.yaml", tmp_path))
    assert matches(snapshot("n[23] answers p1's read .*: ok, null"), rashomon("shrink results/latest", tmp_path))

    first, second = 'if request.operation["f"] in self.machine.queries:', 'elif self.io.id != "n1":'
    answer, refuse = "self.io.reply(request, Outcome.ok(result))", 'self.io.reply(request, Outcome.fail("n1 takes'
    mended = code.replace(f"{first}\n            {answer}\n        {second}\n", "@")
    assert mended.count("@") == 1
    refusal = next(line for line in code.splitlines() if refuse in line)
    mended = mended.replace(f"@{refusal}\n", f"{second[2:]}\n{refusal}\n        el{first}\n            {answer}\n")
    (folder / "copies.py").write_text(mended, "utf-8")
    assert snapshot("no finding in 20 runs") in wording(rashomon("explore mine/copies.yaml --runs 20", tmp_path))
