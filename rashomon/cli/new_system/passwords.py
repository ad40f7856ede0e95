"""Keeps the passwords of start commands out of a new description, which names variables instead."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from rashomon.cli.new_system.replicas import ReplicaSetup
from rashomon.harness.errors import BadInput
from rashomon.harness.systems.start_lines.lines import StartLine
from rashomon.secrets.redact import known_secrets, reread_environment
from rashomon.secrets.set_up import learn_files, learn_script
from rashomon.secrets.variables import PasswordVariables, UnclearSecret

_COMMAND_KEYS = ("start", "run", "restart", "after_each_start")


def learn_passwords_of_file(path: Path) -> None:
    """From now on, redact the passwords in a file of start lines, and in the files that it names."""
    text = _text_of(path)
    learn_script(text)
    learn_files(text, Path.cwd())


def without_passwords(start: ReplicaSetup) -> ReplicaSetup:
    """Return a set-up whose commands have variables in place of their passwords. Raises `BadInput`."""
    learn_script(start.keys.get("run", ""))
    variables = PasswordVariables(known_secrets(), str(start.keys))
    try:
        keys = _replaced(start.keys, variables)
    except UnclearSecret as error:
        raise BadInput(
            f"the shell would change {origin_of(error.secret, start)}, so it cannot be kept out of the description: "
            'export it as a variable, and write "$NAME" in its place'
        ) from None
    if variables.by_secret and "start" in keys:
        checks = (f'"${{{name}:?export it first}}"' for name in variables.by_secret.values())
        keys["start"] = [f": {' '.join(checks)}", *keys["start"]]
        start = start._replace(lines=list(map(StartLine.model_validate, keys["start"])))
    return start._replace(keys=keys, passwords={name: secret for secret, name in variables.by_secret.items()})


def origin_of(password: str, start: ReplicaSetup) -> str:
    """Return a phrase that says where the user has typed a password."""
    if not start.lines_file:
        return "the password in the command of --run"
    text = _text_of(start.lines_file)
    position = min((first for first, end in known_secrets().spans(text) if text[first:end] == password), default=0)
    lines = text[:position].split("\n")
    return f"the password in line {len(lines)} of {start.lines_file}, at column {len(lines[-1]) + 1}"


@contextmanager
def environment_with(variables: Mapping[str, str]) -> Iterator[None]:
    before = dict(os.environ)
    os.environ.update(variables)
    reread_environment()
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def _replaced(part: Any, variables: PasswordVariables) -> Any:
    if isinstance(part, dict):
        return {key: _replaced(value, variables) if key in _COMMAND_KEYS else value for key, value in part.items()}
    if isinstance(part, list):
        return [_replaced(item, variables) for item in part]
    return variables.substitute(part)


def _text_of(path: Path) -> str:
    with suppress(OSError):  # the reader of start lines reports the error
        return path.read_text("utf-8", "replace")
    return ""
