"""Reads the description and the version that a run has stored."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import yaml

from rashomon.harness.report.text import name_with_options
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.product_version import PRODUCT, PROGRAMS, VERSION_NUMBER
from rashomon.search.analysis.secrets import Secrets
from rashomon.secrets.key_paths import PROSE_KEYS, names_variables
from rashomon.secrets.names import can_be_secret, is_secret_name
from rashomon.secrets.set_up import learn_data
from rashomon.secrets.settings import MASK
from rashomon.secrets.text import HIDDEN

_LABEL_BY_VERSION = {"server": "the server reports ", "extensions": "it has the extensions ", PROGRAMS: ""}
_SHELL_KEYS = (
    "start",
    "run",
    "restart",
    "after_each_start",
    "setup",
    "prepare",
    "assemble",
    "ready",
    "recover",
    "promote",
    "rejoin",
)
_COMMENT_LINE = re.compile(r"^[ \t]*#(?!!).*\n?", re.MULTILINE)


class StoredSetup(NamedTuple):
    """The set-up of one run. What the run has not stored is empty."""

    name: str = ""
    """The name of the system with the options of the run."""
    version: str = ""
    description: str = ""
    """The whole description as YAML, without comments and secrets."""
    start_lines: str = ""
    """The description's `start` as a shell script."""
    product: str = ""
    """The line of the `version` command alone."""

    def number_of(self, name: str) -> str:
        """Return the version number that follows a name in `product`. That of `postgres 15.1` is not the one of `pgpool`."""
        number = VERSION_NUMBER.search(self.product.lower().partition(name.lower())[2])
        return number[0] if number else ""


def read_setup(result: RunResult, file_name: str, secrets: Secrets) -> StoredSetup:
    """Return the set-up of a run whose description is called `file_name`. Without that name, no file is read."""
    versions = result.versions
    product = versions.get(PRODUCT, "")
    others = [label + versions[name] for name, label in _LABEL_BY_VERSION.items() if name in versions]
    name = name_with_options(result.system.name, result.system.options)
    setup = StoredSetup(name, "; ".join(filter(None, [product, *others])), product=product)
    with suppress(Exception):  # the files of a run may contain anything
        description = shown_yaml((result.directory / "system" / file_name).read_text("utf-8"), secrets)
        lines = yaml.safe_load(description).get("start", ())
        return setup._replace(description=description, start_lines="\n".join(map(_as_typed, lines)))
    return setup


def _as_typed(line: str | Mapping[str, Any]) -> str:
    """Return a start line as it is typed in a shell, where a server has to run in the background."""
    if isinstance(line, str):
        return line
    command = line["run"].rstrip()
    is_foreground = (line.get("ports") or line.get("starts")) and not (line.get("background") or command.endswith("&"))
    return f"{command} &" if is_foreground else command


def shown_yaml(text: str, secrets: Secrets) -> str:
    """Return a stored YAML file with all its keys, but without comments and secrets."""
    data = yaml.safe_load(text.replace(HIDDEN, MASK))
    learn_data(data)
    data = without_secrets(data, secrets)
    text = yaml.dump(data, Dumper=_Dumper, sort_keys=False, default_flow_style=None, allow_unicode=True, width=10_000)
    return text.strip()


def without_secrets(data: Any, secrets: Secrets, name: str = "") -> Any:
    """Return parsed YAML without the secrets in its strings, and without the comments in its scripts."""
    if names_variables(name):
        return data
    if isinstance(data, dict):
        inherits = name in PROSE_KEYS
        return {key: without_secrets(value, secrets, name if inherits else str(key)) for key, value in data.items()}
    if isinstance(data, list):
        return [without_secrets(item, secrets, name) for item in data]
    is_literal = type(data) in (str, int) and not re.search(r"\$\{?[A-Z]|\{\w+\}", str(data))
    if is_secret_name(name) and is_literal and can_be_secret(str(data), name):
        return HIDDEN
    if not isinstance(data, str):
        return data
    if name in PROSE_KEYS:
        return secrets.hide(data)
    hide = secrets.hide_in_command if name in _SHELL_KEYS else secrets.hide_in_script
    return hide(_COMMENT_LINE.sub("", data))


class _Dumper(yaml.SafeDumper):
    """Writes scripts as blocks, and repeats shared values instead of naming them."""

    def ignore_aliases(self, data: Any) -> bool:
        return True

    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        value = value.replace(MASK, HIDDEN)
        if "'" in value and not {'"', "\\"} & set(value):  # single quotes would have to be doubled
            style = '"'
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)
