"""Finds and validates the invariants that a protocol declares in `Protocol.invariants_class`."""

from __future__ import annotations

import inspect

from rashomon.common.errors import RashomonError
from rashomon.harness.invariants.invariants import Invariants
from rashomon.node.protocol import Protocol
from rashomon.node.registry import Registry, UnknownName

_BY_PATH = Registry("invariants", {})
_MESSAGE_TYPES_BY_METHOD = {"on_message": "messages", "on_receive": "received_messages"}
_METHODS = [name for name, member in vars(Invariants).items() if inspect.isfunction(member)]


class InvariantsBug(RashomonError):
    """A user's invariants are declared incorrectly or have raised an exception.

    This exception is deliberately neither a `BadInput` nor a `RunFailed`. `rashomon shrink` treats those two as a
    smaller run that did not reproduce the finding, so it would hide the bug.
    """


def invariants_of(protocol: type[Protocol]) -> type[Invariants]:
    """Return the invariants class that the protocol declares or inherits. The default is `Invariants`, which checks
    nothing.

    Raises `InvariantsBug` if the declaration is invalid.
    """
    declared: object = protocol.invariants_class
    prefix = f"a bug in the invariants of {protocol.__name__}"
    misplaced = getattr(protocol, "invariants", None)
    if isinstance(misplaced, type) and issubclass(misplaced, Invariants):
        raise InvariantsBug(f"{prefix}: the attribute is called `invariants_class`, not `invariants`")
    if declared is None:
        return Invariants
    if isinstance(declared, str) and ":" in declared:
        try:
            declared = _BY_PATH[declared]
        except UnknownName as error:
            raise InvariantsBug(f"{prefix}: {error}") from error
    if not (isinstance(declared, type) and issubclass(declared, Invariants)):
        raise InvariantsBug(
            f"{prefix}: `invariants_class` must be a subclass of rashomon.Invariants or its path, `module:Class`, "
            f"not {declared!r}"
        )
    if problem := _find_problem(declared):
        raise InvariantsBug(f"{prefix}: {problem}")
    return declared


def _find_problem(invariants: type[Invariants]) -> str | None:
    """Describe an error in an invariants class that would silently disable some of its checks, or return None."""
    name = invariants.__name__
    for attribute in ("broadcasts", *_MESSAGE_TYPES_BY_METHOD.values()):
        types = getattr(invariants, attribute)
        if not isinstance(types, set | frozenset | tuple | list) or not all(isinstance(kind, str) for kind in types):
            return f"{name}.{attribute} must be a set of message types, such as {{'vote'}}, not {types!r}"
    for method, attribute in _MESSAGE_TYPES_BY_METHOD.items():
        if getattr(invariants, method) is not getattr(Invariants, method) and not getattr(invariants, attribute):
            return f"{name}.{method} would never be called: list the types of messages in `{attribute}`"
    for method in _METHODS:
        function = getattr(invariants, method)
        if inspect.isgeneratorfunction(function) or inspect.iscoroutinefunction(function):
            return f"{name}.{method} would never run: it must be a plain method, without `yield` or `async`"
    builtin = next(base for base in invariants.__mro__ if base.__module__.startswith("rashomon."))
    hooks = [method for method in dir(builtin) if method.startswith("on_")]
    for method in dir(invariants):
        if method.startswith("on_") and method not in hooks:
            return f"{name}.{method} would never be called: rename it, or use one of {', '.join(hooks)}"
    return None
