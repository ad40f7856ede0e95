"""The labelled requests on which all experiments work. `labels.py` reads them from a file, and `candidates.py` guesses them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar, NamedTuple, Self

from rashomon.init.trials.example import CommandExample, Example
from rashomon.init.trials.request_words import has_json, template_of


class Candidate(NamedTuple):
    """A request with placeholders, which an experiment has yet to confirm."""

    operation: dict[str, Any]
    """The keys of an `HttpOperation` or a `CommandOperation`."""
    example: Example
    needs_strings: bool = False
    """Whether the example sends its value as a JSON string."""
    sample_key: str = ""
    """The word of the example that `{key}` has replaced."""
    sample_value: str = ""

    def __str__(self) -> str:
        return f"`{self.operation['request']}` (line {self.example.line})"


@dataclass(frozen=True)
class LabelledLines:
    examples: Sequence[Example | CommandExample]
    are_guessed: ClassVar[bool] = False

    def candidates(self, label: str, known: Sequence[Candidate] = ()) -> list[Candidate]:
        """Return the requests with a label, with the most likely one first. `known` has the write, and then the read."""
        return [
            Candidate(
                template_of(example, has_json(example)),
                example,
                isinstance(example, CommandExample) or example.has_quoted_value,
            )
            for example in self.shown(label)
        ]

    def shown(self, label: str) -> list[Example]:
        """Return the examples that seem to have a label. The user is told if none of them is learned."""
        return [example for example in self.examples if example.label == label]

    @property
    def first_writes(self) -> list[Candidate]:
        """The requests that may store a value under a new key, with the most likely one first."""
        return self.candidates("create") or self.candidates("write") or self.candidates("enqueue")

    def reads(self, write: Candidate) -> list[Candidate]:
        """Return the requests that may return the value of a write, with the most likely one first."""
        return self.candidates("dequeue") or self.candidates("read", [write])

    def alternative_reads(self, write: Candidate) -> list[Candidate]:
        """Return the reads among which an experiment may choose the most consistent one."""
        return []

    def without_route(self, write: Candidate) -> Self | None:
        """Return the lines with other writes than this one, or None if there are none."""
        return None

    def with_all_servers(self) -> Self:
        """Return the lines with their lists of servers as they were written."""
        return replace(self, examples=[example.with_all_servers() for example in self.examples])


def request_of(operation: Mapping[str, Any]) -> str:
    """Return a text that identifies what an operation sends. Several operations may have the same path or command."""
    return repr([operation.get(name) for name in ("request", "body", "form", "input")])
