"""Terminal output that all commands share: the console, live progress, tables and findings."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from types import TracebackType
from typing import Any, Self

from rich.console import Console, ConsoleOptions, RenderableType
from rich.live import Live
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from rashomon.harness.history.values import visible

VERDICT_STYLE = {"valid": "bold green", "violation": "bold red", "unknown": "bold yellow"}
_LINE_EVERY_SECONDS = 5.0


class _TolerantConsole(Console):
    """A console that stops printing, but lets the run continue, if its output is closed (`| head`) or the disk is full.

    It also escapes control characters, which untrusted files may contain, instead of sending them to the terminal.
    """

    breaks_sentences = True

    def on_broken_pipe(self) -> None:
        """Stop printing. Rich calls this method on a broken pipe, and by default ends the printing thread."""
        self._stop_printing()

    def print(self, *objects: Any, **how: Any) -> None:
        if not self.breaks_sentences and all(isinstance(item, str) for item in objects):
            how["soft_wrap"] = True
        try:
            super().print(*(visible(item) if isinstance(item, str) else item for item in objects), **how)
        except OSError:
            self._stop_printing()

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        """Render with control characters escaped. All output passes through this method, including table cells."""
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(visible(segment.text), segment.style)

    def _stop_printing(self) -> None:
        self.quiet = True
        with suppress(OSError):  # otherwise, flushing the buffer would fail again when the interpreter exits
            null_device = os.open(os.devnull, os.O_WRONLY)
            os.dup2(null_device, sys.stdout.fileno())
            os.close(null_device)


def console(log_columns: int = 100, quiet: bool = False) -> Console:
    """Return a console for standard output.

    If the output is not a terminal, tables are at most `log_columns` wide, and other text is not wrapped. If the
    environment variable COLUMNS is set, text is wrapped too, and both use the larger of COLUMNS and `log_columns`. A
    smaller COLUMNS is ignored because Python's `readline` sets it to 80 for the child processes of a program without a
    terminal.
    """
    plain = _TolerantConsole(highlight=False, quiet=quiet)
    if plain.is_terminal:
        return plain
    columns = os.environ.get("COLUMNS", "")
    is_set = columns.isdecimal() and int(columns) > 0
    in_file = _TolerantConsole(highlight=False, quiet=quiet, width=max(log_columns, int(columns) if is_set else 0))
    in_file.breaks_sentences = is_set
    return in_file


class LiveDisplay:
    """Shows the progress of a command. A terminal is updated in place; other output gets a new line every few seconds.

    with LiveDisplay(out, view=lambda: Text(f"{done} runs"), line=lambda: f"{done} runs") as display:
        while ...:
            display.update()  # several times a second
    """

    def __init__(
        self,
        out: Console,
        view: Callable[[], RenderableType],
        line: Callable[[], str] | None = None,
        delay_seconds: float = 0.0,
    ) -> None:
        """Without `line` only a terminal shows anything. Nothing is shown in the first `delay_seconds`."""
        self._out, self._line, self._delay_seconds = out, line, delay_seconds
        self._live = (
            Live(get_renderable=view, console=out, refresh_per_second=4, transient=True) if out.is_terminal else None
        )
        self._began = self._printed = time.monotonic()

    def __enter__(self) -> Self:
        self.update()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._live:
            self._live.stop()

    def update(self) -> None:
        """Start the live display once its delay has passed. Outside a terminal, print a progress line if one is due."""
        now = time.monotonic()
        if self._live:
            if not self._live.is_started and now - self._began >= self._delay_seconds:
                self._live.start(refresh=True)
        elif self._line and now - self._printed >= _LINE_EVERY_SECONDS:
            self._printed = now
            self._out.print(f"  {self._line()}", markup=False)


def plain_table(**options: Any) -> Table:
    """A table without lines, two spaces between its columns."""
    return Table(box=None, header_style="bold", pad_edge=False, padding=(0, 2, 0, 0), **options)


def counted(number: int, one: str, several: str | None = None) -> str:
    """`1 run`, `1,204 runs`."""
    return f"{number:,} {one if number == 1 else several or f'{one}s'}"


def print_indented(out: Console, markup: str, indent: str) -> None:
    """Print a sentence; its second and further lines are indented."""
    if isinstance(out, _TolerantConsole) and not out.breaks_sentences:
        out.print(markup)
        return
    first, *rest = Text.from_markup(visible(markup)).wrap(out, out.width - len(indent))
    first.rstrip()
    out.print(first, soft_wrap=True)
    for line in Text(" ").join(rest).wrap(out, out.width - len(indent)) if rest else ():
        line.rstrip()
        out.print(Text(indent) + line, soft_wrap=True)
