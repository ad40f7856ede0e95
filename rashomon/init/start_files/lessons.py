"""What a trial finds out about a line after it has run that line in the wrong way, so that the next trial can do better."""

from __future__ import annotations

from dataclasses import dataclass, field

from rashomon.harness.systems.start_lines.lines import StartLine
from rashomon.init.start_files.procfile import PastedLine


@dataclass
class Lessons:
    """The lines of a file, and facts about some of them, which are given by their position in `lines`."""

    lines: list[PastedLine]
    late: set[int] = field(default_factory=set)
    """The replicas' lines that end some time after their server listens."""
    endless: set[str] = field(default_factory=set)
    """The replicas' lines, without their numbers, that keep a program next to their servers running."""
    temporary: set[int] = field(default_factory=set)
    """The steps that start a server and stop it again."""
    held: set[int] = field(default_factory=set)
    """The replicas' lines whose server a later line may stop, or that have to start without the other replicas' files."""
    restarts: dict[int, StartLine] = field(default_factory=dict)
    """The lines that start a replica's server again, each with its key `starts` or `files_of`."""


class NewLesson(Exception):
    """The trial has added to its `Lessons`, and has to begin again."""
