"""Finds the files that a description names, learns their secrets, and decides which of them an analysis shows.

A file is shown only if it is a small configuration of the project in which nothing suggests a credential. Formats differ too
much to remove a credential reliably, so any other file is only named.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.analysis.secrets import Secrets, is_secret_name, looks_random
from rashomon.faults.cluster import ClusterError
from rashomon.harness.explore.real.programs import is_code
from rashomon.harness.systems.start_lines.env_file import ENV_FILE, read_env_file

_MAX_FILES = 200
_MAX_SHOWN_BYTES = 16 * 1024
_MAX_READ_BYTES = 256 * 1024
_MAX_WORDS_OF_KEY_FILE = 4
_CONFIGURATION = re.compile(r"\.(cfg|cnf|conf|config|hcl|ini|json|properties|toml|xml|ya?ml)")
_PATH = re.compile(r"[\w.~/-]+")
_HERE = re.compile(r"\$\{?(HERE|PWD)\}?/")
_COMMENT = re.compile(r"(?:^|\s)(?:#|//|;).*|<!--[\s\S]*?-->|(?:^|\s)/\*[\s\S]*?\*/", re.MULTILINE)
_HINT = re.compile(
    r"pass|pw|secret|token|cred|auth|cookie|crypt|salt|key|user|admin|login|account|acl|sasl|jaas|private|licen[cs]e|\w:\S+@"
    r"|phrase|hmac|signature|community|hook|psk",
    re.IGNORECASE,
)
_HINT_IN_NAME = re.compile(rf"(?<![a-z])(?:{_HINT.pattern})", re.IGNORECASE)
"""Matches only at the beginning of a word, because a file is often named after a product such as Valkey."""
_PASSWORD_OPTION = re.compile(
    r"""(?<![\w-])-[aPpw](?:["',\s]|- )+(?:[A-Za-z]|\d{6})|(?:mysql|mariadb)[\s\S]*[\s"']-p\w"""
)
"""Matches a short option that may have a password, also in a list such as `["redis-cli", "-a", "word"]`."""
_WORD = re.compile(r"""[^\s"'=:,;{}\[\]()<>]+""")
_ORDINARY_PART = re.compile(r"[A-Za-z]*\d{0,5}|\d+[A-Za-z]{0,3}|\*")
_SEPARATORS = re.compile(r"[._/$-]")
_NUMBERED_WORD = re.compile(r"[A-Za-z]{5,}\d+")
_YAML_SYNTAX = re.compile(
    r"""^[ -]*["']?\w+(?:: +|=)["']?\$\{\w+\}["']?$|^ +user:(?= \w+$)|(?<=[:-] )[&*](?=[\w-]+$)|(?<!\S)[!|&]+(?!\S)""",
    re.MULTILINE,
)
"""Matches what only resembles a credential, as in a Compose file: `PASSWORD: ${NAME}`, `user:`, anchors and operators."""
_SECTION = re.compile(r"\s*\[.*\]\s*")


class NamedFile(NamedTuple):
    """A file that a description names."""

    name: str
    text: str = ""
    """The content without comments. Empty if it is withheld."""
    why_withheld: str = ""


def read_named_files(text: str, here: Path, env_file: str, others: Iterable[str], secrets: Secrets) -> list[NamedFile]:
    """Return the files that the `text` of a description names, directly or through other files, and the `others`."""
    pending = [*_paths_in(text, here), *_existing(others, here), *_existing([ENV_FILE], here)]
    env_paths = set(_existing([env_file], here))
    file_by_path: dict[Path, NamedFile] = {}
    while pending and len(file_by_path) < _MAX_FILES:
        path = pending.pop(0)
        if path in file_by_path:
            continue
        name = os.path.relpath(path, here) if path.is_relative_to(here) else str(path)
        content = _read(path)
        if path in env_paths or ENV_FILE in (path.name[: len(ENV_FILE)], path.suffix):
            with suppress(ClusterError):
                secrets.learn_variables(read_env_file(path))
            file_by_path[path] = NamedFile(name, why_withheld="its variables may be secret")
        elif is_code(path):
            secrets.learn_text(content, only_quoted=path.suffix != ".sh")
            file_by_path[path] = NamedFile(name, why_withheld="a program")
        else:
            _learn_settings(name, content, secrets)
            pending += _paths_in(content, here) if _CONFIGURATION.fullmatch(path.suffix) else []
            file_by_path[path] = _shown_or_withheld(name, content, text, path.resolve().is_relative_to(here.resolve()))
    return [file for path, file in file_by_path.items() if path.is_relative_to(here) or not is_code(path)]


def _paths_in(text: str, here: Path) -> Iterator[Path]:
    return _existing(dict.fromkeys(_PATH.findall(_HERE.sub("", text))), here)


def _existing(names: Iterable[str], here: Path) -> Iterator[Path]:
    paths = (Path(os.path.normpath(here / os.path.expanduser(name))) for name in names)  # noqa: PTH111 (it never raises)
    return (path for path in paths if os.path.isfile(path) and path.parts[1] not in ("dev", "proc", "sys"))  # noqa: PTH113


def _read(path: Path) -> str:
    """Return the beginning of a text file, or an empty string for any other file."""
    with suppress(OSError), path.open("rb") as file:
        content = file.read(_MAX_READ_BYTES)
        return "" if b"\0" in content else content.decode("utf-8", "replace")
    return ""


def _shown_or_withheld(name: str, content: str, description: str, is_in_project: bool) -> NamedFile:
    settings = "\n".join(line.rstrip() for line in _COMMENT.sub("", content).splitlines() if line.strip())
    if not is_in_project:
        return NamedFile(name, why_withheld="it is outside the project")
    if not (settings and _CONFIGURATION.fullmatch(Path(name).suffix)):
        return NamedFile(name, why_withheld="it is not known to be a configuration")
    if len(settings) > _MAX_SHOWN_BYTES:
        return NamedFile(name, why_withheld="it is too long")
    values = _without_syntax(name, settings)
    numbered = (word for word in _NUMBERED_WORD.findall(values) if word not in description)
    has_hint = _HINT_IN_NAME.search(name) or _HINT.search(values) or _PASSWORD_OPTION.search(values)
    if has_hint or any(map(_is_unusual, _WORD.findall(values))) or any(numbered):
        return NamedFile(name, why_withheld="it may contain a credential")
    return NamedFile(name, settings)


def _without_syntax(name: str, settings: str) -> str:
    return _YAML_SYNTAX.sub("", settings) if name.endswith((".yaml", ".yml")) else settings


def _is_unusual(word: str) -> bool:
    """Return whether a word is more than names, numbers and units with the punctuation of paths and addresses."""
    return looks_random(word) or not all(map(_ORDINARY_PART.fullmatch, _SEPARATORS.split(word)))


def _learn_settings(name: str, content: str, secrets: Secrets) -> None:
    """Learn every word that may be a credential, because the server may log it."""
    secrets.learn_text(content)
    settings = _COMMENT.sub("", content)
    secrets.learn_script(settings)
    settings = _without_syntax(name, settings)
    words = content.split()
    if len(words) <= _MAX_WORDS_OF_KEY_FILE and len(words) == len(content.strip().splitlines()):
        for word in words:
            secrets.add(word)
            secrets.add(word.rpartition(":")[2])
    for line in _lines_about_credentials(settings):
        for value in _WORD.findall(line)[1:][-1:]:
            if "/" not in value:
                secrets.add(value)
    for word in filter(_is_unusual, _WORD.findall(settings)):
        if len(word) >= 8:
            secrets.add(word)


def _lines_about_credentials(settings: str) -> Iterator[str]:
    """Yield the lines with a secret name, and those in a section or block whose heading has a hint, such as `[admins]`."""
    is_in_section = False
    block_indent = None
    for line in filter(str.strip, settings.splitlines()):
        indent = len(line) - len(line.lstrip())
        words = _WORD.findall(line)
        if block_indent is not None and indent <= block_indent:
            block_indent = None
        if _SECTION.fullmatch(line):
            is_in_section = bool(_HINT.search(line))
        elif block_indent is None and len(words) == 1 and _HINT.search(line):
            block_indent = indent
        elif is_in_section or block_indent is not None or any(map(is_secret_name, words[:-1])):
            yield line
