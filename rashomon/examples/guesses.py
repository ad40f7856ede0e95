"""Guesses the labelled lines of a text that has no labels."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Self

from rashomon.examples.administration import is_deletion
from rashomon.examples.example import Example
from rashomon.examples.lines import Candidate, LabelledLines


class GuessedLines(LabelledLines):
    """Has several requests for each label. Experiments decide among them."""

    are_guessed = True

    @property
    def _usable(self) -> list[Example]:
        return [example for example in self.examples if not is_deletion(example)]

    def candidates(self, label: str, known: Sequence[Candidate] = ()) -> list[Candidate]:
        unused = [example for example in self._usable if all(example != request.example for request in known)]
        match label:
            case "setup":
                return setup_candidates(self._usable, self.first_writes[0])
            case "write" if known:
                return change_candidates(self._usable, known[0])
            case "write":
                return write_candidates(self._usable)
            case "read":
                return read_candidates(self._usable, known[0])
            case "delete":
                return delete_candidates(self.shown(label), known)
            case "cas":
                return cas_candidates(unused, known)
            case "leader":
                return status_candidates(self._usable)
        return []

    def shown(self, label: str) -> list[Example]:
        if label == "delete":
            return list(filter(is_deletion, self.examples))
        return list(filter(mentions_cas, self._usable)) if label == "cas" else []

    def alternative_reads(self, write: Candidate) -> list[Candidate]:
        return matching_reads(self._usable, write)

    def without_route(self, write: Candidate) -> Self | None:
        others = replace(self, examples=[*without_route(self._usable, write), *self.shown("delete")])
        return others if others.first_writes else None
