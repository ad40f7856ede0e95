"""Prints plain lines with their control characters escaped, for commands that start too often to import Rich."""

from __future__ import annotations

import click

from rashomon.common.text import visible


def echo(*lines: str) -> None:
    for line in lines:
        click.echo(visible(line))


def print_notice(sentence: str) -> None:
    """Print a notice to standard error, so that standard output stays usable by scripts."""
    click.echo(f"rashomon: {visible(sentence)}", err=True)


def warn(sentence: str) -> None:
    print_notice(f"warning: {sentence}")
