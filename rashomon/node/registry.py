"""Registries that map names to classes, such as protocols, faults and checkers, and import each class on first use."""

from __future__ import annotations

import difflib
import hashlib
import importlib
import importlib.util
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any, TypeVar

Base = TypeVar("Base")
Traits = TypeVar("Traits")


class UnknownName(ValueError):
    """A name is not registered, or its class cannot be imported."""


def unknown_name(kind: str, name: str, known: Iterable[str]) -> UnknownName:
    """Return the error for a name that is not in `known`, such as `unknown protocol 'paxso': did you mean 'paxos'?`"""
    names = sorted(known)
    similar = [known for known in names if name and known.startswith(f"{name}_")]
    similar = similar or difflib.get_close_matches(str(name), names, n=1, cutoff=0.5)
    hint = f"did you mean {similar[0]!r}?" if similar else f"known are {', '.join(names)}"
    return UnknownName(f"unknown {kind} {name!r}: {hint}")


def find_code(name: str) -> tuple[Path, str] | None:
    """Locate the module of `package.module:Class` without importing it.

    Returns the module's file and a SHA-256 hash of all files that the import would execute, including the enclosing
    packages. Returns None if the module does not exist or is not a file.
    """
    digest = hashlib.sha256()
    file = None
    directories: list[str] = []
    for depth, part in enumerate(name.partition(":")[0].split(".")):
        try:
            # `importlib.util.find_spec` would import the enclosing packages.
            spec = PathFinder.find_spec(part, directories) if depth else importlib.util.find_spec(part)
            if spec is None or (depth and not directories):
                return None
            directories = list(spec.submodule_search_locations or ())
            if spec.has_location and spec.origin is not None:
                file = Path(spec.origin).resolve()
                digest.update(file.read_bytes())
        except (ImportError, ValueError, OSError):
            return None
    return None if file is None else (file, digest.hexdigest())


def imported_class(name: str, base: type[Base]) -> type[Base] | None:
    """Return the class `package.module:Class` if that module is imported already and the class derives from `base`."""
    module, _, attribute = name.partition(":")
    candidate = getattr(sys.modules.get(module), attribute, None)
    return candidate if isinstance(candidate, type) and issubclass(candidate, base) else None


def declared_traits(owner: object, kind: type[Traits]) -> Traits:
    """Return the attribute `traits` of the class `owner`, or the defaults of `kind` if the class declares none.

    Inherited traits do not count, because a subclass may behave differently. Neither does an unrelated attribute of that name.
    """
    traits = vars(owner).get("traits") if isinstance(owner, type) else None
    return traits if isinstance(traits, kind) else kind()


class Registry(Mapping[str, Any]):
    """Maps names to classes, which are imported when they are first used.

    There are three kinds of names:

        raft                     a built-in class, whose `package.module:Class` path is in `paths`
        viewstamped              an entry point of an installed package, in one of `groups`
        my_package.vr:Protocol   the path of any class

    A failed lookup raises `UnknownName`. Iteration yields the first two kinds of names. An entry point cannot override
    a built-in name.
    """

    def __init__(self, kind: str, paths: dict[str, str], groups: Sequence[str] = ()) -> None:
        """`kind` is the word for these classes in error messages. `groups` lists entry point groups, such as
        `rashomon.checkers`.
        """
        self.kind = kind
        self.paths = paths
        self.groups = groups

    def __getitem__(self, name: str) -> Any:
        path = name if ":" in name else self.paths.get(name) or self._installed.get(name)
        if path is None:
            raise unknown_name(self.kind, name, self)
        module_name, _, attribute = path.partition(":")
        advice = ""
        if module_name.endswith(".py"):
            module = module_name.removesuffix(".py").rpartition("/")[2]
            advice = f"; name the module instead of its file: {module}:{attribute}"
        try:
            return getattr(importlib.import_module(module_name), attribute)
        except (ImportError, AttributeError, ValueError) as error:
            raise UnknownName(f"cannot import {self.kind} {path!r}: {error}{advice}") from error
        except Exception as error:  # importing runs the user's code
            raise UnknownName(
                f"cannot import {self.kind} {path!r} ({type(error).__name__}: {error}){advice}"
            ) from error

    def portable_name(self, name: str) -> str:
        """Return a name for the same class that needs no entry point, which a container would lack."""
        return name if name in self.paths else self._installed.get(name, name)

    def trusted(self, name: str) -> Any:
        """Return the class of a built-in name, or a user's class that is imported already; otherwise None.

        This never imports a user's code, so `name` may come from a stored file.
        """
        return self[name] if name in self.paths else imported_class(self.portable_name(name), object)

    def __contains__(self, name: object) -> bool:
        return name in self.paths or name in self._installed

    def __iter__(self) -> Iterator[str]:
        return iter({**self.paths, **self._installed})

    def __len__(self) -> int:
        return len({**self.paths, **self._installed})

    @cached_property
    def _installed(self) -> dict[str, str]:
        """The entry points of installed packages."""
        if not self.groups:
            return {}
        from importlib.metadata import entry_points  # imported here because it is slow to import and rarely needed

        return {point.name: point.value for group in self.groups for point in entry_points(group=group)}
