"""Keeps the passwords of start commands out of a new description, which names variables instead."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from rashomon.common.errors import BadInput
from rashomon.common.text import join_names
from rashomon.harness.systems.start_lines.lines import StartLine
from rashomon.init.drafts.replicas import ReplicaSetup
from rashomon.secrets.redact import known_secrets, reread_environment
from rashomon.secrets.set_up import learn_files, learn_script, secret_by_position
from rashomon.secrets.variables import PasswordVariables, UnclearSecret

_COMMAND_KEYS = ("start", "run", "restart", "after_each_start", "promote", "rejoin")


def learn_passwords_of_file(path: Path) -> None:
    """From now on, redact the passwords in a file of start lines, and in the files that it names."""
    try:
        text = path.read_text("utf-8", "replace")
    except OSError:  # the reader of start lines reports the error
        return
    learn_script(text)
    learn_files(text, Path.cwd())


def without_passwords(start: ReplicaSetup, system: str) -> ReplicaSetup:
    """Return a set-up whose commands have variables in place of their passwords. Raises `BadInput`.

    No program reads these variables by itself, unlike `PGPASSWORD`.
    """
    learn_script(start.keys.get("run", ""))
    secrets = secret_by_position(start.lines_file) if start.lines_file else {}
    position_by_secret = {secret: f"{start.lines_file}:{position}" for position, secret in reversed(secrets.items())}
    variables = PasswordVariables(
        known_secrets(), f"RASHOMON_{system.upper().replace('-', '_')}_PASSWORD", str(start.keys)
    )
    try:
        keys = _replaced(start.keys, variables)
    except UnclearSecret as error:
        raise BadInput(
            f"{position_by_secret.get(error.secret, start.lines_file or '--run')}: the shell would change this password, so "
            'it cannot be kept out of the description: export it as a variable, and write "$NAME" in its place'
        ) from None
    passwords = {name: secret for secret, name in variables.by_secret.items()}
    positions = {name: position_by_secret[secret] for name, secret in passwords.items() if secret in position_by_secret}
    if passwords and "start" in keys:
        checks = (f'"${{{name}:?export this password}}"' for name in passwords)
        keys |= {"start": [f": {' '.join(checks)}", *keys["start"]], "passwords": positions}
        start = start._replace(lines=list(map(StartLine.model_validate, keys["start"])))
    unset = [name for name, secret in passwords.items() if name not in positions and os.environ.get(name) != secret]
    return start._replace(keys=keys, passwords=passwords, unset_variables=unset)


def describe_passwords(start: ReplicaSetup) -> Iterator[str]:
    if start.keys.get("passwords"):
        yield f"Runs read the passwords of the start commands from {start.lines_file}, so keep that file as it is."
    if start.unset_variables:
        yield f"Before a run, set {join_names(start.unset_variables)} to what the description has replaced with that name."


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
        return {key: _replaced(value, variables) if _has_commands(key) else value for key, value in part.items()}
    if isinstance(part, list):
        return [_replaced(item, variables) for item in part]
    return variables.substitute(part)


def _has_commands(key: str) -> bool:
    return key in _COMMAND_KEYS or re.fullmatch(r"n\d+", key) is not None  # `promote` may have one for each replica
