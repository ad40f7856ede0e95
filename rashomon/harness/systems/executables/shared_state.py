"""Detects state that is shared by all instances of a client class.

A client that caches the newest value seen by any instance would hide lost writes. At the end of a run, `clients.py`
therefore searches shared state for the keys and values of operations. Examples, with the name that is reported:

    def __init__(self, newest={})       `newest`, a default of `Store.__init__`
    class Store: newest = {}            `Store.newest`
    NEWEST = {}                         `NEWEST` in client.py

The search covers only the client's own modules. It ignores objects of libraries, and data that existed before the first
operation. This file runs under the client's Python interpreter, so it imports only the standard library.
"""

from __future__ import annotations

import gc
import os
import re
import sys
from collections import deque
from collections.abc import Iterator, Mapping, Set
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

_MIN_TRACKED_VALUE = 100_000
"""Integers below this value are not searched for in shared variables, because they could be status codes or counters.
Only the first client writes such small values.
"""
_MAX_TRACKED_KEYS = 100
"""The number of keys, from the start of a run, that are searched for in shared variables. That is enough, because a
client that caches keys will also have cached some of the first keys.
"""
_MAX_OBJECTS = 100_000
_STANDARD_LIBRARY = f"{Path(os.__file__).parent}{os.sep}"


class SharedState:
    """Searches the modules of a client class for shared variables that hold data of operations. Create it before the
    first operation.
    """

    def __init__(self, client_class: Any) -> None:
        self._client_class = client_class
        file = getattr(sys.modules.get(client_class.__module__), "__file__", None)
        self._directory = Path(file).resolve().parent if file else None
        self._keys: set[str] = set()
        self._values: set[int] = set()
        self._initial_atoms = {atom for _, value in self._roots() for atom in self._atoms(value)}

    def record(self, operation: Mapping[str, Any]) -> None:
        """Remember the key and values of an operation, so that `find` can search for them."""
        if len(self._keys) < _MAX_TRACKED_KEYS:
            self._keys.add(operation["key"])
        value = operation.get("value")
        for element in value if isinstance(value, list) else (value,):
            if isinstance(element, int) and element >= _MIN_TRACKED_VALUE:
                self._values.add(element)

    def find(self) -> list[str]:
        """Return the names of the shared variables that hold a key or value of a recorded operation."""
        keys = re.compile(rf"(?<![A-Za-z0-9])(?:{'|'.join(map(re.escape, self._keys.copy()))})(?![A-Za-z0-9])")

        def is_of_operation(atom: Any) -> bool:
            if isinstance(atom, int):
                return atom in self._values
            return keys.search(atom if isinstance(atom, str) else atom.decode("latin-1")) is not None

        names = [
            name
            for name, value in self._roots()
            if any(atom not in self._initial_atoms and is_of_operation(atom) for atom in self._atoms(value))
        ]
        return list(dict.fromkeys(names)) if self._keys else []

    def _roots(self) -> Iterator[tuple[str, Any]]:
        """Yield the name and value of each process-wide variable in the client's modules, such as globals and class
        attributes.
        """
        seen: set[int] = set()
        for module in list(sys.modules.values()):
            for name, value in list(vars(module).items()) if self._is_client_module(module) else ():
                if isinstance(value, (type, FunctionType)):
                    if value.__module__ == module.__name__:
                        yield from _held_by(value, name, seen)
                elif not name.startswith("__"):
                    yield f"`{name}` in {Path(str(module.__file__)).name}", value

    def _is_client_module(self, module: Any) -> bool:
        """Return whether the module's file is in or below the client's directory, and is not an installed package."""
        file = getattr(module, "__file__", None) if type(module) is ModuleType else None
        if self._directory is None or file is None:
            return False
        if str(file).startswith(_STANDARD_LIBRARY) and "-packages" not in str(file):
            return False
        path = Path(file).resolve()
        return self._directory in path.parents and "-packages" not in str(path.relative_to(self._directory))

    def _atoms(self, value: Any) -> Iterator[Any]:
        """Yield the strings, bytes and integers that a value contains. The value's methods are not called, since they
        could have side effects.
        """
        waiting = [value]
        seen = set[int]()
        while waiting and len(seen) < _MAX_OBJECTS:
            current = waiting.pop()
            if isinstance(current, (str, bytes, int)):
                yield current
            elif id(current) not in seen and self._should_traverse(type(current)):
                seen.add(id(current))
                waiting += gc.get_referents(current)

    def _should_traverse(self, kind: type) -> bool:
        if issubclass(kind, (type, ModuleType, FunctionType, self._client_class)):
            return False  # an instance of the client class may keep its own state
        return issubclass(kind, (list, tuple, deque, Mapping, Set)) or self._is_client_module(
            sys.modules.get(kind.__module__)
        )


def _held_by(value: Any, name: str, seen: set[int]) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each variable attached to a class or function: attributes, default arguments and
    closure variables.
    """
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
    with_defaults = dict(zip(arguments[len(arguments) - len(defaults) :], defaults))  # noqa: B905 (for older Pythons)
    for argument, default in {**with_defaults, **(value.__kwdefaults__ or {})}.items():
        yield f"`{argument}`, a default of `{name}`", default
    for variable, cell in zip(value.__code__.co_freevars, value.__closure__ or ()):  # noqa: B905 (for older Pythons)
        for held in gc.get_referents(cell):  # none if the variable has no value yet
            if isinstance(held, FunctionType):
                yield from _held_by(held, name, seen)
            else:
                yield f"`{variable}` in the closure of `{name}`", held
    for attribute, held in vars(value).items():
        if attribute != "__wrapped__":
            yield f"`{name}.{attribute}`", held
