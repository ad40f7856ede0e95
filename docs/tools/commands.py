"""Formats the command reference from the click commands."""

from __future__ import annotations

import inspect
import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

import click

from docs.tools.markdown import definitions, escape, first_sentence, names, sentence
from rashomon.cli.main import COMMAND_GROUPS, main

_MIN_SHARING_COMMANDS = 3
_USUAL_EXIT_CODES = tuple(f"Exit codes: 0 {meaning}" for meaning in ("as expected", "valid", "passed", "all bugs"))

# The commands whose options are described. The options of the other commands are only named, and left to `--help`.
_DESCRIBED = ("init", "run", "explore", "check")


class _Option(NamedTuple):
    usage: str
    description: str


def shared_options() -> str:
    """Format the options that `command_sections` only names, because they mean the same in several commands."""
    return definitions(dict(_shared_options()))


def command_sections() -> str:
    """Format the summary, the arguments, the options and the own exit codes of every command."""
    described = set(_shared_options())
    return "\n\n".join(filter(None, (block for context in _contexts() for block in _section(context, described))))


def _contexts() -> Iterator[click.Context]:
    """Yield a context for each command and subcommand, in the order of `rashomon --help`."""
    root = click.Context(main, info_name="rashomon")
    for group in COMMAND_GROUPS.values():
        for name in group:
            command = main.get_command(root, name)
            assert command is not None
            context = click.Context(command, info_name=name, parent=root)
            yield context
            if isinstance(command, click.Group):
                for subname, subcommand in command.commands.items():
                    yield click.Context(subcommand, info_name=subname, parent=context)


def _shared_options() -> list[_Option]:
    counts = Counter(option for context in _contexts() for option in _options(context))
    described = {option for context in _contexts() if _is_described(context) for option in _options(context)}
    return sorted(option for option in described if counts[option] >= _MIN_SHARING_COMMANDS)


def _section(context: click.Context, described: set[_Option]) -> Iterator[str]:
    """Format a command. `described` has the options that are described further up, and gains those of this command."""
    summary, *paragraphs = inspect.cleandoc(context.command.help or "").split("\n\n")
    yield f"## `{context.command_path}`"
    yield first_sentence(summary)
    arguments = " ".join(context.command.collect_usage_pieces(context)[1:])  # after [OPTIONS]
    if definition := next((text for text in paragraphs if re.match(r"[A-Z]{3,} is ", text)), None):
        yield first_sentence(definition)
    elif any(word not in summary for word in re.findall(r"\w+", arguments)):
        yield f"Arguments: `{arguments}`"
    options = _options(context)
    own = [option for option in options if _is_described(context) and option not in described]
    described.update(own)
    yield definitions(dict(own))
    if others := [re.sub(r"(?<![,/]) [^-/].*", "", option.usage) for option in options if option not in own]:
        yield f"{'Further options' if own else 'Options'}: {names(others)}."
    for paragraph in paragraphs:
        if paragraph.startswith("Exit codes") and not paragraph.startswith(_USUAL_EXIT_CODES):
            yield escape(paragraph)


def _is_described(context: click.Context) -> bool:
    return context.command_path.removeprefix("rashomon ") in _DESCRIBED


def _options(context: click.Context) -> list[_Option]:
    records = [option.get_help_record(context) for option in context.command.params if isinstance(option, click.Option)]
    return [_Option(re.sub(r" \[.{40,}\]$", " NAME", record[0]), _option_help(*record)) for record in records if record]


def _option_help(usage: str, text: str) -> str:
    description, _, details = text.partition("  [")  # click appends the default and the range in brackets
    if usage.startswith("--cluster"):  # its choices have a sentence each
        return sentence(description)
    defaults = re.findall(r"(?<=\. )Default: .*?(?=\. |$)", description)[:1]
    defaults += [fact for fact in details.removesuffix("]").split("; ") if fact.startswith("default")]
    return " ".join([first_sentence(description), *map(sentence, defaults)])
