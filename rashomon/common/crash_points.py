"""The names of crash points, and the patterns that select them.

A crash point is a kind of call that changes a file. Its name has the call and an earlier call, with numbers masked:

    rename data/N.tmp to data/N.snap after create data/N.tmp

The call server imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import NamedTuple

CALLS = ("create", "write", "sync", "rename", "truncate", "delete")
ANY = "any"
START = "start"
"""Stands in for the earlier call if there has been none since the replica started."""
MAX_POINTS = 400
"""The number of points that are told apart on one replica."""
_MAX_PATH_CHARACTERS = 100
_WORD = re.compile(r"[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|[^\W_]+")  # a part of a UUID may have no digit
_NUMBERED_NAME = re.compile(r"(?![a-f]+\d)([a-z]{3,})\d+")
_SPECIAL = re.compile(r"[^\w./@$%+=,:~-]")


class PassedPoint(NamedTuple):
    """A point that a replica has reached without being held."""

    point: str
    times: int
    is_minor: bool = False
    """Whether a crash there is unlikely to leave files that no other point leaves."""


class HeldCall(NamedTuple):
    """A call at which a replica was stopped. Unlike `point`, `call` and `previous` have the real names of the files."""

    replica: str
    point: str
    call: str
    previous: str
    """The replica's last change of any file, not counting syncs, or `START`."""
    is_recovering: bool = False
    """Whether the replica had not responded yet since it was restarted."""

    @property
    def position(self) -> str:
        """A phrase such as "between `write log` and `sync log`"."""
        recovery = "during its recovery, " if self.is_recovering else ""
        if self.previous == START:
            return f"{recovery}before `{self.call}`"
        if self.previous == self.call:
            return f"{recovery}between two calls of `{self.call}`"
        return f"{recovery}between `{self.previous}` and `{self.call}`"

    def describe_as_last(self) -> str:
        """Describe the crash without implying that it is the cause."""
        return f"The last crash hit {self.replica} {self.position}."

    def describe_kill(self) -> str:
        return f"{self.replica} was killed {self.position}."


@lru_cache(maxsize=4096)
def masked_path(path: str) -> str:
    """Return a path as it appears in the name of a point: one word, which matches itself as a pattern."""
    masked = _SPECIAL.sub("?", _without_numbers(path))
    return masked if len(masked) <= _MAX_PATH_CHARACTERS else f"*{masked[-_MAX_PATH_CHARACTERS:]}"


def _without_numbers(text: str) -> str:
    def mask(word: re.Match[str]) -> str:
        if word[0].isalpha():
            return word[0]
        numbered = _NUMBERED_NAME.fullmatch(word[0])
        return f"{numbered[1]}N" if numbered else "N"

    return _WORD.sub(mask, text)


def is_selected(point: str, patterns: Iterable[str]) -> bool:
    """Return whether the words of a pattern match the first words of a point."""
    words = point.split()
    for pattern in patterns:
        wanted = [] if pattern == ANY else _without_numbers(pattern).split()
        if len(wanted) <= len(words) and all(map(fnmatchcase, words, wanted)):
            return True
    return False


def files_of_point(point: str) -> set[str]:
    """Return the masked paths in the name of a point."""
    calls = (call.split() for call in point.split(" after ", 1))
    return {path for words in calls for path in words[1::2]}  # as in `rename A to B`


def digest_of(point: str) -> int:
    """Return a number that stands for a point in requests to the call server, whose size is limited."""
    return zlib.crc32(point.encode())
