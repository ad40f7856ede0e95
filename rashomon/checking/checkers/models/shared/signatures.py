"""Lets a built-in model declare which values and results of its functions are well-formed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, ClassVar

from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import describe_unexpected_value, is_array, show

Expectations = dict[str, tuple[Callable[[Any], bool], str]]
"""By function, a predicate and the beginning of the message for whatever fails it, such as `a read returns an array`."""


class ModelWithSignatures(Model):
    """A model whose `problem` compares an operation with the declarations of its class."""

    takes_no_value: ClassVar[tuple[str, ...]] = ()
    value_types: ClassVar[Expectations] = {}
    result_types: ClassVar[Expectations] = {}

    def problem(self, operation: HistoryOperation) -> str | None:
        f, value, result = operation.f, operation.value, operation.result
        if value is not None and f in self.takes_no_value:
            return describe_unexpected_value(f, value)
        if (expected := self.value_types.get(f)) and not expected[0](value):
            return f"{expected[1]}, not {show(value)}"
        has_result = operation.type == "ok" or result is not None
        if has_result and (expected := self.result_types.get(f)) and not expected[0](result):
            return f"{expected[1]}, not {show(result)}"
        return None if f in self.functions else super().problem(operation)


def is_array_or_null(value: Any) -> bool:
    return value is None or is_array(value)


def is_boolean(value: Any) -> bool:
    return isinstance(value, bool)


def is_integer(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def is_integer_or_null(value: Any) -> bool:
    return value is None or is_integer(value)
