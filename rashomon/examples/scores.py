"""Rates how likely a word of an example is its key or a value. The scores only order the experiments."""

from __future__ import annotations

from rashomon.examples.example import Example
from rashomon.examples.request_words import RequestWord
from rashomon.examples.vocabulary import (
    COMPARING,
    DATA,
    KEY_FIELD,
    READING,
    ROUTE,
    SAMPLE_KEY,
    VALUE_FIELD,
    WRITING,
)


def is_route(text: str) -> bool:
    return text.lower() in DATA | WRITING | READING or ROUTE.fullmatch(text.lower()) is not None


def key_score(word: RequestWord) -> int:
    score = 3 if SAMPLE_KEY.fullmatch(word.text) else 0
    score += 5 if KEY_FIELD.fullmatch(word.field) and not word.is_name else 0
    score += 2 if word.is_last and not word.in_body else 0
    score -= 4 if is_route(word.text) or VALUE_FIELD.fullmatch(word.field) else 0
    return score - (4 if word.is_name and word.text.lower() in ("key", "value") else 0)


def value_score(word: RequestWord) -> int:
    score = 5 if VALUE_FIELD.fullmatch(word.field) else 0
    score += 2 if word.is_last else 0
    score += 2 if word.in_body else 0
    return score - (6 if word.is_name or is_route(word.text) else 0)


def pair_score(example: Example, key: RequestWord, value: RequestWord) -> int:
    is_next_argument = not (key.in_body or value.in_body) and example.path[key.end : value.start].strip("'\"").isspace()
    return key_score(key) + value_score(value) + (3 if is_next_argument else 0)


def swap_score(old: RequestWord, new: RequestWord) -> int:
    score = 5 if COMPARING.search(old.field.lower()) else 0
    return score + (1 if old < new else 0)
