"""Decides which of the files that a description names an analysis shows.

A file is shown only if it is a small configuration of the project in which nothing suggests a credential. Formats differ too
much to remove a credential reliably, so any other file is only named.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.analysis.secrets import Secrets
from rashomon.faults.cluster import ClusterError
from rashomon.harness.files import is_code
from rashomon.harness.runs.product_version import VERSION_NUMBER
from rashomon.harness.systems.start_lines.env_file import ENV_FILE, read_env_file
from rashomon.secrets.names import RANDOM_WORD
from rashomon.secrets.redact import redact_known
from rashomon.secrets.set_up import CONFIGURATION, existing_files, learn_description

_MAX_SHOWN_BYTES = 16 * 1024
_MIN_UNMARKED_LENGTH = 8
_MAX_WORDS_OF_KEY_FILE = 4
_COMMENT = re.compile(r"(?:^|\s)(?:#|//|;).*|<!--[\s\S]*?-->|(?:^|\s)/\*[\s\S]*?\*/", re.MULTILINE)
_HINT = re.compile(
    r"pass|pw|secret|token|cred|auth|cookie|crypt|salt|key|user|admin|login|account|acl|sasl|jaas|private|licen[cs]e|\w:\S+@"
    r"|phrase|hmac|signature|community|hook|psk",
    re.IGNORECASE,
)
_HINT_IN_NAME = re.compile(rf"(?<![a-z])(?:{_HINT.pattern})", re.IGNORECASE)
"""Matches only at the beginning of a word, because a file is often named after a product such as Valkey."""
_WORD = re.compile(r"""[^\s"'=:,;{}\[\]()<>]+""")
_ORDINARY_PART = re.compile(r"[A-Za-z]*\d{0,5}|\d+[A-Za-z]{0,3}|\*")
_SEPARATORS = re.compile(r"[._/$-]")
_NUMBERED_WORD = re.compile(r"[A-Za-z]{5,}\d+")
_YAML_SYNTAX = re.compile(
    r"""^[ -]*["']?\w+(?:: +|=)["']?\$\{\w+\}["']?$|^ +user:(?= \w+$)|(?<=[:-] )[&*](?=[\w-]+$)|(?<!\S)[!|&]+(?!\S)""",
    re.MULTILINE,
)
"""Matches what only resembles a credential, as in a Compose file: `PASSWORD: ${NAME}`, `user:`, anchors and operators."""


class NamedFile(NamedTuple):
    """A file that a description names."""

    name: str
    text: str = ""
    """The content without comments. Empty if it is withheld."""
    why_withheld: str = ""


def read_named_files(
    description: Any, here: Path, env_file: str, others: Iterable[str], secrets: Secrets
) -> list[NamedFile]:
    """Return the files that a parsed description names, directly or through other files, and the `others`."""
    env_paths = set(existing_files([env_file], here))
    files = []
    for path, content in learn_description(description, here, [*others, ENV_FILE]).items():
        name = os.path.relpath(path, here) if path.is_relative_to(here) else str(path)
        if path in env_paths or ENV_FILE in (path.name[: len(ENV_FILE)], path.suffix):
            with suppress(ClusterError):
                secrets.suspect(read_env_file(path).values())
            files.append(NamedFile(name, why_withheld="its variables may be secret"))
        elif not is_code(path):
            secrets.suspect(word for word in _unmarked_secrets(name, content) if word not in str(description))
            is_in_project = path.resolve().is_relative_to(here.resolve())
            files.append(_shown_or_withheld(name, content, str(description), is_in_project))
        elif path.is_relative_to(here):
            files.append(NamedFile(name, why_withheld="a program"))
    return files


def _shown_or_withheld(name: str, content: str, description: str, is_in_project: bool) -> NamedFile:
    settings = "\n".join(line.rstrip() for line in _COMMENT.sub("", content).splitlines() if line.strip())
    if not is_in_project:
        return NamedFile(name, why_withheld="it is outside the project")
    if not (settings and CONFIGURATION.fullmatch(Path(name).suffix)):
        return NamedFile(name, why_withheld="it is not known to be a configuration")
    if len(settings) > _MAX_SHOWN_BYTES:
        return NamedFile(name, why_withheld="it is too long")
    values = _without_syntax(name, settings)
    numbered = (word for word in _NUMBERED_WORD.findall(values) if word not in description)
    has_hint = _HINT_IN_NAME.search(name) or _HINT.search(values) or redact_known(settings) != settings
    if has_hint or any(map(_is_unusual, _WORD.findall(values))) or any(numbered):
        return NamedFile(name, why_withheld="it may contain a credential")
    return NamedFile(name, settings)


def _without_syntax(name: str, settings: str) -> str:
    return _YAML_SYNTAX.sub("", settings) if name.endswith((".yaml", ".yml")) else settings


def _is_unusual(word: str) -> bool:
    """Return whether a word is more than names, numbers and units with the punctuation of paths and addresses."""
    return bool(RANDOM_WORD.search(word)) or not all(map(_ORDINARY_PART.fullmatch, _SEPARATORS.split(word)))


def _unmarked_secrets(name: str, content: str) -> Iterator[str]:
    """Yield the words that may be credentials without a name: those of a file with nothing else, and unusual ones."""
    words = content.split()
    is_version = VERSION_NUMBER.match(content.removeprefix("v")) and not _is_unusual(content.strip())
    if len(words) <= _MAX_WORDS_OF_KEY_FILE and len(words) == len(content.strip().splitlines()) and not is_version:
        yield from (part for word in words for part in (word, word.rpartition(":")[2]))
    settings = _without_syntax(name, _COMMENT.sub("", content))
    yield from (word for word in _WORD.findall(settings) if len(word) >= _MIN_UNMARKED_LENGTH and _is_unusual(word))
