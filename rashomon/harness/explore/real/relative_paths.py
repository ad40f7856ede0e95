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
        is_builtin = description.parent.resolve() == BUILTIN_SYSTEMS_DIRECTORY.resolve()
        name = description.stem if is_builtin else os.path.relpath(description, directory.resolve())
    elif name.startswith("sqlite:"):
        url = parse_url(name)
        name = str(replace(url, database=os.path.relpath(url.database, directory.resolve())))
    elif source.command(options):
        program = Path(options["bin"]).name
        options["bin"] = (
            program if shutil.which(program) == options["bin"] else _relative_word(options["bin"], directory)
        )
        if "args" in options:
            options["args"] = [_relative_word(word, directory) for word in options["args"]]
    return named(name, options)


def _relative_word(word: Any, directory: Path) -> Any:
    """Make a word of a command relative if it names a file, except for a file of the machine such as `/dev/null`."""
    if not (isinstance(word, str) and word.startswith("/") and os.access(word, os.F_OK)):
        return word
    is_nearby = os.path.commonpath([word, directory.absolute()]) != "/"
    return os.path.relpath(word, directory) if is_nearby else word
