"""The shared pieces of sentences."""

from __future__ import annotations

import pytest

from rashomon.common.text import capitalize, counted, join_names, list_first, list_names, shorten


def test_a_count_agrees_with_its_noun() -> None:
    assert [counted(number, "run") for number in (0, 1, 1204)] == ["0 runs", "1 run", "1,204 runs"]
    assert counted(2, "history", "histories") == "2 histories"


@pytest.mark.slow
def test_only_the_first_letter_is_capitalized() -> None:
    assert [capitalize(text) for text in ("", "the URL")] == ["", "The URL"]


def test_names_beyond_the_limit_are_counted() -> None:
    names = ["a", "b", "c"]
    assert [join_names(names[:count]) for count in range(4)] == ["", "a", "a and b", "a, b and c"]
    assert [list_first(names, limit) for limit in (2, 3)] == ["a, b and 1 more", "a, b, c"]
    assert [list_names(names, limit) for limit in (2, 3)] == ["a, b and 1 more", "a, b and c"]


def test_only_text_beyond_the_limit_is_shortened() -> None:
    assert shorten("0123456789", 10) == "0123456789"
    assert shorten("0123456789", 8) == "01234..."
    assert shorten("0123456789", 8, end=3) == "01...789"
    assert shorten("0123456789", 4, start=2, end=2, marker=" ... ") == "01 ... 89"
