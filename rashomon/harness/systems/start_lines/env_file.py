"""Reads the variables of a `.env` file, as foreman, goreman and honcho do for a Procfile."""

from __future__ import annotations

import os
import re
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.systems.place import Environment
from rashomon.secrets.redact import also_redact

ENV_FILE = ".env"
_ASSIGNMENT = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?(?P<name>[A-Za-z_]\w*)[ \t]*=[ \t]*"""
    r"""(?:'(?P<literal>[^']*)'|"(?P<quoted>(?:[^"\\]|\\.)*)"|(?P<bare>.*?)[ \t]*(?:(?<=[ \t])#.*)?$)""",
    re.MULTILINE,
)
_ESCAPE_OR_VARIABLE = re.compile(r"""\\(?P<escaped>[nt"\\$])|\$(?P<plain>\w+)|\$\{(?P<braced>\w+)\}""")
_CONTROL_CHARACTERS = {"n": "\n", "t": "\t"}


def read_env_file(path: Path) -> dict[str, str]:
    """Return the variables of a file, and redact its secrets from now on. Nothing in it is run. Raises `ClusterError`."""
    try:
        text = path.read_text("utf-8-sig", "surrogateescape")
    except OSError as error:
        raise ClusterError(f"cannot read {path} ({error.strerror}): restore it, or remove `env_file`") from None
    if "\0" in text:
        raise ClusterError(f"{path} is not a text file in UTF-8: save it in that encoding")
    variables: dict[str, str] = {}
    for match in _ASSIGNMENT.finditer(text):
        if match["literal"] is not None:
            variables[match["name"]] = match["literal"]
        else:
            variables[match["name"]] = _expand(match["quoted"] or match["bare"] or "", {**os.environ, **variables})
    also_redact(variables.items())
    return variables


def _expand(value: str, variables: Environment) -> str:
    """Replace escapes and known variables. Any other `$` stays, because it may belong to a password."""

    def replacement(match: re.Match[str]) -> str:
        if escaped := match["escaped"]:
            return _CONTROL_CHARACTERS.get(escaped, escaped)
        return variables.get(match["plain"] or match["braced"], match[0])

    return _ESCAPE_OR_VARIABLE.sub(replacement, value)
