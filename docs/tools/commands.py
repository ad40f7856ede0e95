"""Formats the command reference from the click commands."""

from __future__ import annotations

import inspect
from collections.abc import Iterator

import click

from docs.tools.markdown import code_block, escape, sentence
from rashomon.harness.cli.main import COMMAND_GROUPS, COMMANDS, main
from rashomon.harness.report.markdown import markdown_table


def command_overview() -> str:
    """Format a table of the commands for each group of `rashomon --help`."""
    return "\n\n".join(
        markdown_table((title, ""), [(f"[`{name}`](#rashomon-{name})", COMMANDS[name][1]) for name in names])
        for title, names in COMMAND_GROUPS.items()
    )


def command_sections() -> str:
    """Format the usage, the help text and the options of every command."""
    root = click.Context(main, info_name="rashomon")
    blocks: list[str] = []
    for names in COMMAND_GROUPS.values():
        for name in names:
            command = main.get_command(root, name)
            assert command is not None
            blocks += _section(command, click.Context(command, info_name=name, parent=root))
    return "\n\n".join(blocks)


def _section(command: click.Command, context: click.Context) -> Iterator[str]:
    yield f"## `{context.command_path}`"
    yield code_block([" ".join([context.command_path, *command.collect_usage_pieces(context)])])
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        # In a help text, \b marks a paragraph that is printed as it is.
        yield code_block(paragraph.splitlines()[1:]) if paragraph.startswith("\b") else escape(paragraph)
    records = [option.get_help_record(context) for option in command.params if isinstance(option, click.Option)]
    if rows := [(f"`{record[0]}`", _option_help(record[1])) for record in records if record]:
        yield markdown_table(("Option", "Description"), rows)
    if isinstance(command, click.Group):
        for name, subcommand in command.commands.items():
            yield from _section(subcommand, click.Context(subcommand, info_name=name, parent=context))


def _option_help(text: str) -> str:
    description, _, details = text.partition("  [")  # click appends the default and the range in brackets
    return sentence(description) + (f" ({details.removesuffix(']')})" if details else "")
