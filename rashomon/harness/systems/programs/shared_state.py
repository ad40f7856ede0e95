"""Finds what all clients of a process remember together: state that outlives the objects of their class.

A read that returns the newest value that anybody has seen hides that the system has lost it. So `clients.py` asks at the end of
a run which keys and values of operations are still held by what the objects share:

    def __init__(self, newest={})       `newest`, a default of `Store.__init__`
    class Store: newest = {}            `Store.newest`
    NEWEST = {}                         `NEWEST` in client.py

Only the client's own files are looked at, and what they hold: no object of a library, and nothing that was there before the
first operation. Imports only the standard library, since the Python of the client runs it.
"""

from __future__ import annotations

import gc
import re
import sys
from collections import deque
from collections.abc import Iterator, Mapping, Set
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

_SMALLEST_VALUE = 100_000
"""A smaller number may be a status or a count. Only the first client writes such small values."""
_MOST_KEYS = 100
"""Who remembers keys has some of the first ones, too."""
_MOST_OBJECTS = 100_000


class SharedState:
    """What the files of the class `kind` hold besides its objects. To be made before the first operation."""

    def __init__(self, kind: Any) -> None:
        self._kind = kind
        file = getattr(sys.modules.get(kind.__module__), "__file__", None)
        self._folder = Path(file).resolve().parent if file else None
        self._keys: set[str] = set()
        self._values: set[int] = set()
        self._at_first = {atom for _, value in self._roots() for atom in self._atoms(value)}

    def record(self, operation: Mapping[str, Any]) -> None:
        """Take the key and the values of an operation into account."""
        if len(self._keys) < _MOST_KEYS:
            self._keys.add(operation["key"])
        value = operation.get("value")
        for one in value if isinstance(value, list) else (value,):
            if isinstance(one, int) and one >= _SMALLEST_VALUE:
                self._values.add(one)

    def find(self) -> list[str]:
        """Return the names of what remembers operations."""
        keys = re.compile(rf"(?<![A-Za-z0-9])(?:{'|'.join(map(re.escape, self._keys.copy()))})(?![A-Za-z0-9])")

        def is_of_operation(atom: Any) -> bool:
            if isinstance(atom, int):
                return atom in self._values
            return keys.search(atom if isinstance(atom, str) else atom.decode("latin-1")) is not None

        names = [
            name
            for name, value in self._roots()
            if any(atom not in self._at_first and is_of_operation(atom) for atom in self._atoms(value))
        ]
        return list(dict.fromkeys(names)) if self._keys else []

    def _roots(self) -> Iterator[tuple[str, Any]]:
        """Yield what lives as long as the process, with its name."""
        seen: set[int] = set()
        for module in list(sys.modules.values()):
            for name, value in list(vars(module).items()) if self._is_own(module) else ():
                if isinstance(value, (type, FunctionType)):
                    if value.__module__ == module.__name__:
                        yield from _held_by(value, name, seen)
                elif not name.startswith("__"):
                    yield f"`{name}` in {Path(str(module.__file__)).name}", value

    def _is_own(self, module: Any) -> bool:
        """Whether the module is a file beside that of the class, or below."""
        file = getattr(module, "__file__", None) if type(module) is ModuleType else None
        if self._folder is None or file is None:
            return False
        path = Path(file).resolve()
        return self._folder in path.parents and "-packages" not in str(path.relative_to(self._folder))

    def _atoms(self, value: Any) -> Iterator[Any]:
        """Yield the texts and numbers in a value, without asking it: its own methods might do anything."""
        waiting, seen = [value], set[int]()
        while waiting and len(seen) < _MOST_OBJECTS:
            one = waiting.pop()
            if isinstance(one, (str, bytes, int)):
                yield one
            elif id(one) not in seen and self._is_looked_into(type(one)):
                seen.add(id(one))
                waiting += gc.get_referents(one)

    def _is_looked_into(self, kind: type) -> bool:
        if issubclass(kind, (type, ModuleType, FunctionType, self._kind)):
            return False  # an object of the class itself may remember what it has seen
        return issubclass(kind, (list, tuple, deque, Mapping, Set)) or self._is_own(sys.modules.get(kind.__module__))


def _held_by(value: Any, name: str, seen: set[int]) -> Iterator[tuple[str, Any]]:
    """Yield what a class or a function of the client's files holds, with its name."""
    if id(value) in seen:
        return
    seen.add(id(value))
    if isinstance(value, type):
        for member, held in list(vars(value).items()):
            if isinstance(held, (staticmethod, classmethod)):
                held = held.__func__
            elif isinstance(held, property):
                held = held.fget
            if isinstance(held, (type, FunctionType)):
                yield from _held_by(held, f"{name}.{member}", seen)
            elif not member.startswith("__"):
                yield f"`{name}.{member}`", held
        return
    arguments = value.__code__.co_varnames[: value.__code__.co_argcount]
    defaults = value.__defaults__ or ()
    with_defaults = dict(zip(arguments[len(arguments) - len(defaults) :], defaults, strict=True))
    for argument, default in {**with_defaults, **(value.__kwdefaults__ or {})}.items():
        yield f"`{argument}`, a default of `{name}`", default
    for variable, cell in zip(value.__code__.co_freevars, value.__closure__ or (), strict=True):
        for held in gc.get_referents(cell):  # none if the variable has no value yet
            if isinstance(held, FunctionType):
                yield from _held_by(held, name, seen)
            else:
                yield f"`{variable}` around `{name}`", held
    for attribute, held in vars(value).items():
        if attribute != "__wrapped__":
            yield f"`{name}.{attribute}`", held
