"""Finds the configuration files that a service mounts or is built with."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path, PurePosixPath

from rashomon.common.yaml_document import MAX_FILE_BYTES

_PLAIN = re.compile(r"(conf|cfg|cnf|Caddyfile)$")
_STRUCTURED = re.compile(r"\.(ya?ml|json|hcl)$")
"""Projects have many other files in these formats, so their place has to show that they configure the service."""
_MAX_ENTRIES = 200
"""A mounted directory may hold any amount of data."""


def copied_paths(dockerfile: str, context: Path) -> Iterator[tuple[Path, str]]:
    """Yield the source and the target of each file or directory that a Dockerfile copies from its context."""
    for arguments in re.findall(r"(?im)^(?:COPY|ADD) +(?!--from)(?:--\S+ +)*(.*)", dockerfile):
        *sources, target = re.findall(r'[^\s,"\[\]]+', arguments) or [""]
        for source in sources:
            is_into_directory = target.endswith(("/", ".")) and not os.path.isdir(context / source)  # noqa: PTH112
            yield context / source, str(PurePosixPath(target, Path(source).name)) if is_into_directory else target


def configuration_paths(paths: Iterable[tuple[Path, str]], settings: str) -> dict[str, Path]:
    """Map the container's configuration files to their sources.

    `paths` has the source and the target of each mounted or copied path. Several services often share a directory. If
    `settings`, the service's command and variables, names some of its files, the other files are therefore left out.
    """
    named = set(re.findall(r"[\w.-]+", settings))
    source_by_target: dict[str, Path] = {}
    for source, target in paths:
        files = [file for file in _entries(source) if _PLAIN.search(file.name) or _STRUCTURED.search(file.name)]
        usual = [file for file in files if _PLAIN.search(file.name) or "conf" in target]
        for file in [file for file in files if file.name in named] or usual:
            source_by_target[f"{target}/{file.name}"] = file
        if any(_PLAIN.search(name) or _STRUCTURED.search(name) for name in (source.name, target)):
            source_by_target[target] = source
    return source_by_target


def input_paths(
    paths: Iterable[tuple[Path, str]], mounted: Collection[str], settings: str
) -> Iterator[tuple[Path, str]]:
    """Yield the source and the target of each of `paths` that is `mounted`, and of each path in them that `settings` names."""
    named = [PurePosixPath(word) for word in re.findall(r"[\w./-]+", settings) if ".." not in word]
    for source, target in paths:
        if target in mounted or any(path.name == PurePosixPath(target).name for path in named):
            yield source, target
        for path in named:
            inner = path.relative_to(target) if path.is_relative_to(target) else path
            if not inner.is_absolute():
                yield source / inner, str(target / inner)


def read_text(path: Path) -> str:
    """Return the text of a regular file, or an empty string if it cannot be read."""
    try:
        return path.read_text("utf-8-sig", "replace") if path.is_file() and path.stat().st_size < MAX_FILE_BYTES else ""
    except (OSError, ValueError):
        return ""


def _entries(directory: Path) -> list[Path]:
    with suppress(OSError, ValueError):
        return sorted(islice(directory.iterdir(), _MAX_ENTRIES))
    return []
