"""Copies of mappings with only some of their items, in the original order."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import TypeVar

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


def without_keys(mapping: Mapping[_Key, _Value], keys: Container[object]) -> dict[_Key, _Value]:
    return {key: value for key, value in mapping.items() if key not in keys}


def only_keys(mapping: Mapping[_Key, _Value], keys: Container[object]) -> dict[_Key, _Value]:
    return {key: value for key, value in mapping.items() if key in keys}


def without_empty(mapping: Mapping[_Key, _Value | None]) -> dict[_Key, _Value]:
    """Return the items whose values are not None, false, zero or empty."""
    return {key: value for key, value in mapping.items() if value}
