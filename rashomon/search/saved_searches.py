"""Writes and reads the files of searches, and recognizes a search by the content of its files.

Simulated explorations and searches on real replicas both use this module.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, TypeVar

from pydantic import ValidationError

from rashomon.common.errors import RunFailed
from rashomon.common.files import exists_or_raise, write_atomically
from rashomon.common.text import list_names
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec

Digests = dict[str, str]
"""The SHA-256 of everything that a search depends on, by file name. The campaign's settings are under `SETTINGS`."""
SETTINGS = "the campaign"

_State = TypeVar("_State")


def write_search_file(path: Path, text: str) -> Path:
    """Write a file in the directory of a search, and return its path. Raises `RunFailed` if that fails."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        return write_atomically(path, text)
    except OSError as error:
        advice = "free some space, or choose another directory with --results"
        raise RunFailed(f"cannot write {path} ({error.strerror}): {advice}") from error


def read_searches(
    campaign: Path, name: str, parse: Callable[[bytes], _State], is_own: Callable[[_State], bool] = bool
) -> tuple[list[tuple[Path, _State]], list[str]]:
    """Read the state files called `name` in a campaign's results directory.

    Returns the directory and state of each readable search, newest first, and a sentence about each unreadable search
    that is newer than all those for which `is_own` is true.
    """
    searches: list[tuple[Path, _State]] = []
    problems = []
    for path in sorted(campaign.glob(f"*/{name}"), key=lambda path: _age_order(path.parent.name), reverse=True):
        try:
            if exists_or_raise(path) and not path.is_file():  # reading a pipe would block
                raise OSError(0, "it is not a regular file")
            searches.append((path.parent, parse(path.read_bytes())))
        except (OSError, ValueError) as error:
            if not any(is_own(state) for _, state in searches):
                problems.append(f"cannot resume from {path}: {_describe_unreadable(error)}")
    return searches, problems


def _age_order(name: str) -> tuple[str, int, str]:
    """Order directories by their time stamp, and then by the number that is appended within the same second."""
    return name.partition("-")[0], len(name), name


def _describe_unreadable(error: OSError | ValueError) -> str:
    if isinstance(error, OSError):
        return f"it cannot be read ({error.strerror})"
    if isinstance(error, ValidationError) and any(problem["loc"] == ("format",) for problem in error.errors()):
        return "another version of Rashomon saved it, in a format that this version cannot read"
    return "the file is damaged"


def digest_settings(settings: Any) -> str:
    return hashlib.sha256(json.dumps(settings, default=str, sort_keys=True).encode()).hexdigest()


def digest_file(path: Path) -> str:
    """Return the SHA-256 of a file's content. In a text file, CRLF counts as LF, because Git may convert line endings."""
    try:
        content = path.read_bytes()
    except OSError:
        return "unreadable"
    return hashlib.sha256(content if b"\0" in content else content.replace(b"\r\n", b"\n")).hexdigest()


def digest_classes(cases: Iterable[RunSpec]) -> Digests:
    """Return the digest of the module of each user-defined class that the cases name."""
    digests = {}
    for name in dict.fromkeys(name for case in cases for name in case.external_code_names()):
        source = source_of(name)
        if source.is_python_class and (found := source.find()):
            module = name.partition(":")[0].replace(".", "/")
            digests[f"{module}/__init__.py" if found[0].stem == "__init__" else f"{module}.py"] = digest_file(found[0])
    return digests


def describe_retried_seeds(seeds: Iterable[int]) -> str:
    names = dict.fromkeys(map(str, seeds))
    return f"first trying the {'seed' if len(names) == 1 else 'seeds'} that failed before: {', '.join(names)}"


def describe_changes(saved: Mapping[str, str], current: Mapping[str, str]) -> str:
    """Say what differs between two sets of digests, such as `store.py has changed`."""
    names = [name for name in {**current, **saved} if saved.get(name) != current.get(name)] or [SETTINGS]
    return f"{list_names(names)} {'has' if len(names) == 1 else 'have'} changed"
