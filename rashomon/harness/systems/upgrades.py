"""Checks, before a run, that the replicas of an external system can be started with other options."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Mapping
from pathlib import Path
from string import Template

from pydantic import BaseModel, ValidationError

from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.description import PROGRAM_SUFFIXES, Description
from rashomon.harness.systems.replica_kinds import ReplicaKind
from rashomon.node.registry import unknown_name
from rashomon.secrets.redact import redact

_COMMENT = re.compile(r"(?:^|\s)#.*")
_DEFINITION = re.compile(r"\(\)\s*\{|\b(function|alias) ")
"""Matches a line that defines commands for later lines."""
_WORD = re.compile(r"[\w./${}+-]+")


def problem_of_changes(options: type[BaseModel], changes: OptionsByName, system: str) -> str | None:
    """Return why `changes` are not valid new values of the system's options, or None."""
    known = list(options.model_fields)
    if not known:
        return f"{system} has no options: add `options: {{version: ...}}` to it, and use `$version` in `run`"
    if not changes:
        return f"say which options change, as in `to: {{NAME: VALUE}}`; {system} has {', '.join(known)}"
    if unknown := [name for name in changes if name not in known]:
        return str(unknown_name(f"option of {system}:", unknown[0], known))
    try:
        options.model_validate(changes)
    except ValidationError as error:
        first = error.errors()[0]
        advice = ": write it in quotes" if first["type"] == "string_type" else ""
        return f"option {first['loc'][0]!r} in `to`: {first['msg']}, and not {first['input']!r}{advice}"
    return None


def uses_option(script: str, name: str) -> bool:
    """Return whether a shell script expands the variable of an option."""
    return bool(re.search(rf"\$\{{?{re.escape(name)}\b", script))


def problem_of_early_use(description: Description, changes: OptionsByName) -> str | None:
    """Return why an option cannot change if only scripts use it that a restart does not repeat, or None."""
    kinds = [ReplicaKind(run=description.run, prepare=description.prepare), *description.kinds.values()]
    repeated = [description.after_each_start, *(script for kind in kinds for script in kind.programs.values())]
    early = [description.setup, *(kind.prepare for kind in kinds)]
    for line in description.start:
        (early if line.is_step and not _DEFINITION.search(line.run) else repeated).append(f"{line.run}\n{line.restart}")
    for name in changes:
        uses = [text.strip() for script in early for text in script.splitlines() if uses_option(text, name)]
        if uses and not uses_option("\n".join(repeated), name):
            return (
                f"`{redact(uses[0])}` runs only before the first start, so a restart would keep the old {name}: use ${name} "
                "in the command that starts a replica"
            )
    return None


def missing_program(run: str, preparation: str, old: Mapping[str, str], new: Mapping[str, str]) -> str | None:
    """Return a program of the script `run` that exists with the variables `old`, but not with the variables `new`.

    A program is ignored if the scripts in `preparation` mention it, because they may install it.
    """
    for word in _WORD.findall(_COMMENT.sub("", run).replace('"', "")):
        before, after = (Template(word).safe_substitute(variables) for variables in (old, new))
        stem = word.removeprefix("$HERE/").partition("$")[0] or word
        is_value = re.fullmatch(r"\$\{?\w+\}?", word) and "/" not in before  # `true` and `sync` are programs too
        if not is_value and stem not in preparation and _is_program(before) and not _is_program(after):
            return after
    return None


def _is_program(name: str) -> bool:
    if "/" not in name:
        return shutil.which(name) is not None
    is_code = name.endswith((*PROGRAM_SUFFIXES, "/bin")) and os.access(name, os.F_OK)
    return Path(name).is_absolute() and (is_code or shutil.which(name) is not None)
