"""Names the system of a saved campaign without the absolute paths of this checkout, so that the campaign can be committed."""

from __future__ import annotations

import os
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

from rashomon.harness.database_url import parse_url
from rashomon.harness.explore.real.subject import named
from rashomon.harness.sources import source_of
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY


def relative_system(system: str | dict[str, Any], directory: Path) -> Any:
    """Return the value of `systems` for a campaign in `directory`. This is the inverse of `locate_systems`."""
    ((name, stated),) = system.items() if isinstance(system, dict) else [(system, None)]
    options: dict[str, Any] = dict(stated or {})
    source = source_of(name)
    if description := source.copied_file:
        is_builtin = description.parent.resolve() == BUILTIN_SYSTEMS_DIRECTORY
        name = description.stem if is_builtin else _within_project(description, directory)
    elif name.startswith("sqlite:"):
        url = parse_url(name)
        name = str(replace(url, database=_within_project(Path(url.database), directory)))
    elif source.command(options):
        program = Path(options["bin"]).name
        options["bin"] = (
            program if shutil.which(program) == options["bin"] else _relative_word(options["bin"], directory)
        )
        if "args" in options:
            options["args"] = [_relative_word(word, directory) for word in options["args"]]
    return named(name, options)


def _relative_word(word: Any, directory: Path) -> Any:
    """Make a word of a command relative if it names a file of the project."""
    if not (isinstance(word, str) and word.startswith("/") and os.access(word, os.F_OK)):
        return word
    return _within_project(Path(word), directory)


def _within_project(path: Path, directory: Path) -> str:
    """Return a path relative to `directory`, which is `PROJECT/results/CAMPAIGN/SEARCH` by default.

    A path outside the project, its repository and the current directory stays absolute, because it does not move with them.
    """
    parents = directory.resolve().parents
    projects = [
        *parents[:3],
        *(parent for parent in parents if parent == Path.cwd() or os.access(parent / ".git", os.F_OK)),
    ]
    is_inside = any(path.is_relative_to(project) for project in projects if project != parents[-1])
    return os.path.relpath(path, directory.resolve()) if is_inside else str(path)
