"""The pieces of a sentence that every package needs: counts, lists of names, and shortened text."""

from __future__ import annotations

import re
from collections.abc import Sequence

LAST_OUTPUT = "; last output: "
"""Separates the exit status from the quoted log where a history describes an exit. This is a file format."""
# Control characters, and characters that hide or reorder the text around them.
_INVISIBLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff\ud800-\udfff]")


def counted(number: int, singular: str, plural: str | None = None) -> str:
    """Format a number with the matching form of a noun: `1 run`, `1,204 runs`."""
    return f"{number:,} {singular if number == 1 else plural or f'{singular}s'}"


def capitalize(text: str) -> str:
    """Capitalize the first letter. Unlike `str.capitalize`, this leaves the other letters as they are."""
    return text[:1].upper() + text[1:]


def no_effect(key: str, reason: str) -> str:
    """Say that a setting is ignored. `reason` continues the sentence, and says what to do."""
    return f"`{key}` has no effect {reason}"


def join_names(names: Sequence[str]) -> str:
    """Join all names for a sentence: `n1`, `n1 and n2`, `n1, n2 and n3`."""
    return " and ".join(filter(None, [", ".join(names[:-1]), *names[-1:]]))


def list_first(names: Sequence[str], limit: int, noun: str = "") -> str:
    """List at most `limit` names, and count the others: `n1, n2`, `n1, n2 and 20 more`, or `wal and 2 more files`."""
    listed = ", ".join(names[:limit])
    others = len(names[limit:])
    if not others:
        return listed
    return f"{listed} and {counted(others, f'more {noun}')}" if noun else f"{listed} and {others:,} more"


def list_names(names: Sequence[str], limit: int = 5) -> str:
    """Join the names for a sentence, or list the first ones if there are more than `limit`."""
    return list_first(names, limit) if len(names) > limit else join_names(names)


def shorten(text: str, limit: int, *, start: int | None = None, end: int = 0, marker: str = "...") -> str:
    """If a text is longer than `limit`, keep only its first `start` and last `end` characters, with `marker` between them.

    By default, `start` is chosen so that the result has `limit` characters.
    """
    if len(text) <= limit:
        return text
    return text[: limit - end - len(marker) if start is None else start] + marker + text[len(text) - end :]


def visible(text: str) -> str:
    """Replace invisible characters by escapes such as `\\u202e`. Tabs and newlines are kept."""
    if text.isascii() and text.isprintable():
        return text
    return _INVISIBLE.sub(lambda match: f"\\u{ord(match.group()):04x}", text)
