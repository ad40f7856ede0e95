"""Formats the command reference from the click commands."""

from __future__ import annotations

import inspect
import re
from collections import Counter
from collections.abc import Iterator

import click

from docs.tools.markdown import code_block, escape, sentence
from rashomon.cli.main import COMMAND_GROUPS, main
from rashomon.harness.report.markdown import markdown_table

_MIN_SHARING_COMMANDS = 3
_USUAL_EXIT_CODES = tuple(f"Exit codes: 0 {meaning}" for meaning in ("as expected", "valid", "passed", "all bugs"))

# The commands that another page explains. Their sections link to it instead of repeating the help text.
_GUIDES = {
    "init": "tutorial/test-your-service.md",
    "up": "how-to/inject-faults-by-hand.md",
    "fault": "how-to/inject-faults-by-hand.md",
    "status": "how-to/inject-faults-by-hand.md",
    "logs": "how-to/inject-faults-by-hand.md",
    "convert": "reference/history-formats.md#convert-between-formats",
    "heal": "how-to/inject-faults-by-hand.md#heal",
    "selftest": "how-to/write-an-extension.md#run-the-self-test",
    "explore": "how-to/search.md",
    "shrink": "how-to/simulation.md#shrink-the-run",
    "replay": "how-to/simulation.md#replay-it",
    "check-client": "how-to/write-a-client.md#check-the-client",
    "isolation": "how-to/test-a-database.md",
    "maelstrom test": "how-to/test-a-maelstrom-program.md",
    "serve": "how-to/debug-a-failed-run.md#browse-search-and-compare-results",
    "compare": "how-to/write-a-scenario.md#compare-two-protocols-on-the-same-scenario",
    "check": "reference/history-formats.md",
    "demo": "tutorial/first-run.md",
    "cost": "course/wide-area.md",
    "availability": "course/availability.md",
}

# The commands whose options are left to `--help`. They study Rashomon's own protocols, follow Maelstrom's command line, or have
# a guide that shows their options.
_WITHOUT_OPTIONS = (
    "selftest", "cost", "availability", "maelstrom test", "maelstrom challenge", "maelstrom serve", "compare", "convert",
    "doctor", "serve", "isolation", "up", "status", "logs",
)  # fmt: skip

# The commands whose arguments are left to their guide.
_WITHOUT_ARGUMENTS = ("check",)


def command_overview() -> str:
    """Format a line of links for each group of `rashomon --help`."""
    return "\n".join(
        f"- **{title}:** " + ", ".join(f"[`{name}`](#rashomon-{name})" for name in names)
        for title, names in COMMAND_GROUPS.items()
    )


def shared_options() -> str:
    """Format the options that `command_sections` only names, because they mean the same in several commands."""
    return markdown_table(("Option", "Description"), _shared_rows())


def command_sections() -> str:
    """Format the usage, the help text and the options of every command. The examples are left to `--help`."""
    links_by_row = dict.fromkeys(_shared_rows(), "[Shared options](#shared-options)")
    return "\n\n".join(filter(None, (block for context in _contexts() for block in _section(context, links_by_row))))


def _contexts() -> Iterator[click.Context]:
    """Yield a context for each command and subcommand, in the order of `rashomon --help`."""
    root = click.Context(main, info_name="rashomon")
    for names in COMMAND_GROUPS.values():
        for name in names:
            command = main.get_command(root, name)
            assert command is not None
            context = click.Context(command, info_name=name, parent=root)
            yield context
            if isinstance(command, click.Group):
                for subname, subcommand in command.commands.items():
                    yield click.Context(subcommand, info_name=subname, parent=context)


def _shared_rows() -> list[tuple[str, str]]:
    counts = Counter(row for context in _contexts() for row in _option_rows(context))
    return sorted(row for row, count in counts.items() if count >= _MIN_SHARING_COMMANDS)


def _section(context: click.Context, links_by_row: dict[tuple[str, str], str]) -> Iterator[str]:
    """Format a command. `links_by_row` says where options are already described, and gains the command's own options."""
    yield f"## `{context.command_path}`"
    if (usage := context.command.collect_usage_pieces(context)) != ["[OPTIONS]"]:
        yield code_block([" ".join([context.command_path, *usage])])
    yield from map(escape, _help_paragraphs(context, usage))
    own_rows = []
    names_by_link: dict[str, list[str]] = {}
    for row in _option_rows(context):
        if row in links_by_row:
            names_by_link.setdefault(links_by_row[row], []).append(
                re.sub(r"(?<!,) [^-].*", "`", row[0])
            )  # without the value
        else:
            own_rows.append(row)
            links_by_row[row] = f"As for [`{context.info_name}`](#{context.command_path.replace(' ', '-')})"
    if own_rows:
        yield markdown_table(("Option", "Description"), own_rows)
    yield " ".join(f"{link}: {', '.join(names)}." for link, names in names_by_link.items())


def _help_paragraphs(context: click.Context, usage: list[str]) -> Iterator[str]:
    """Yield the help text. A command with a guide keeps its summary, its arguments and its own exit codes."""
    summary, *paragraphs = inspect.cleandoc(context.command.help or "").split("\n\n")
    guide = _GUIDES.get(_name(context))
    yield summary + (f" See [the guide](../{guide})." if guide else "")
    arguments = [] if _name(context) in _WITHOUT_ARGUMENTS else re.findall(r"[A-Z]{3,}", " ".join(usage))
    for paragraph in paragraphs:
        if paragraph.startswith(("Example", "\b", *_USUAL_EXIT_CODES)):  # \b marks the lines of the examples
            continue
        if not guide or paragraph.startswith("Exit codes") or any(word in paragraph for word in arguments):
            yield paragraph


def _name(context: click.Context) -> str:
    return context.command_path.removeprefix("rashomon ")


def _option_rows(context: click.Context) -> list[tuple[str, str]]:
    if _name(context) in _WITHOUT_OPTIONS:
        return []
    records = [option.get_help_record(context) for option in context.command.params if isinstance(option, click.Option)]
    return [(f"`{record[0]}`", _option_help(record[1])) for record in records if record]


def _option_help(text: str) -> str:
    description, _, details = text.partition("  [")  # click appends the default and the range in brackets
    facts = [fact for fact in details.removesuffix("]").split("; ") if fact.startswith(("default", "required"))]
    return sentence(description) + (f" ({'; '.join(facts)})" if facts else "")
