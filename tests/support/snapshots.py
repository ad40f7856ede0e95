"""Lets a test pin part of a message with `inline-snapshot`, which by itself compares only whole values.

    assert result.summary == snapshot("the whole message")
    assert snapshot("a passage of it") in wording(output)
    assert wording(output).startswith(snapshot("its beginning"))
    with pytest.raises(BadInput, check=message_contains(snapshot("a passage"))):

Use a passage where the rest of the message has paths, times or other values that vary. In a normal test run `snapshot(x)` is
`x`, and these are the ordinary comparisons. `make update-snapshots` replaces a passage that is no longer in the message with
the most similar passage that is, and that has as many lines. If there is none, the test keeps failing.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from difflib import SequenceMatcher
from typing import Any

from inline_snapshot import get_snapshot_value, is_snapshot

_MAX_WORDS = 60
"""The most words that an update proposes from one line."""


def wording(messages: str | Collection[str]) -> Any:
    """Wrap a message, or a collection of messages, so that it can be searched for a snapshot."""
    return _Message(messages) if isinstance(messages, str) else _Messages(messages)


def message_contains(passage: str) -> Callable[[BaseException], bool]:
    """For the `check` argument of `pytest.raises`: the exception's message contains the passage."""
    return lambda error: passage in wording(str(error))


def message_matches(pattern: str) -> Callable[[BaseException], bool]:
    """For the `check` argument of `pytest.raises`: like its `match` argument, for a snapshot of a regular expression."""
    return lambda error: matches(pattern, str(error))


def matches(pattern: str, message: str) -> bool:
    """Whether the regular expression is found in the message. An update replaces it with a literal passage."""

    def literals(old: str) -> Iterator[str]:
        for passage in _passages(message, old.replace(r"\n", "\n").count("\n")):
            yield re.sub(r"[][\\.*+?^$(){}|]", r"\\\g<0>", passage)

    return _compare(pattern, lambda old: re.search(old, message) is not None, literals)


class _Message(str):
    def __contains__(self, passage: Any) -> bool:
        return _compare(passage, super().__contains__, self._passages_like)

    def startswith(self, passage: Any) -> bool:
        starts_with = super().startswith
        return _compare(passage, starts_with, lambda old: filter(starts_with, self._passages_like(old)))

    def endswith(self, passage: Any) -> bool:
        ends_with = super().endswith
        return _compare(passage, ends_with, lambda old: filter(ends_with, self._passages_like(old)))

    def _passages_like(self, old: str) -> Iterator[str]:
        return _passages(str(self), old.count("\n"))


class _Messages(list[str]):
    def __contains__(self, message: Any) -> bool:
        return _compare(message, super().__contains__, lambda old: self)


def _compare(expected: Any, is_present: Callable[[Any], bool], replacements: Callable[[str], Iterable[str]]) -> bool:
    """Return whether the expected text is present. During an update, pass `inline-snapshot` the text to keep or to use
    instead.
    """
    if not is_snapshot(expected):
        return is_present(expected)
    old = get_snapshot_value(expected)
    if is_present(old):
        return expected == old
    new = _most_similar(old, replacements(old))
    return new is not None and expected == new


def _most_similar(old: str, candidates: Iterable[str]) -> str | None:
    """The candidate that is most like the old text. A much shorter one would pin less, so it is the last resort."""
    candidates = list(candidates)
    candidates = [candidate for candidate in candidates if len(candidate.split()) >= len(old.split()) - 1] or candidates
    best, best_ratio = None, 0.0
    matcher = SequenceMatcher(b=old, autojunk=False)
    for candidate in candidates:
        matcher.set_seq1(candidate)
        if (
            matcher.real_quick_ratio() > best_ratio
            and matcher.quick_ratio() > best_ratio
            and matcher.ratio() > best_ratio
        ):
            best, best_ratio = str(candidate), matcher.ratio()
    return best


def _passages(text: str, line_breaks: int) -> Iterator[str]:
    """Each passage with that many line breaks that begins and ends with a word or a line.

    Within one line, a passage has at least three words, unless the line is shorter.
    """
    lines = text.split("\n")
    for number in range(len(lines) - line_breaks):
        block = "\n".join(lines[number : number + line_breaks + 1])
        starts = [0, *(word.start() for word in re.finditer(r"\S+", lines[number]))]
        last_line = len(block) - len(lines[number + line_breaks])
        ends = [*(last_line + word.end() for word in re.finditer(r"\S+", block[last_line:])), len(block)]
        for start, end in itertools.product(dict.fromkeys(starts), dict.fromkeys(ends)):
            words = len(block[start:end].split())
            if line_breaks or 0 < min(3, len(block.split())) <= words <= _MAX_WORDS:
                yield block[start:end]
