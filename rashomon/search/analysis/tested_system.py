"""Describes how a system was set up and tested.

This module also decides which of the files that a description names an analysis shows.

A file is shown only if it is a small configuration of the project. Its unusual words are hidden, and so is the value of a
setting that suggests a credential. In a file that a run may not store, such as JSON, any of these withholds the whole file.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from stat import S_IWUSR
from string import punctuation
from typing import Any, NamedTuple

import yaml

from rashomon.common.errors import BadInput
from rashomon.common.files import is_code
from rashomon.common.text import join_names
from rashomon.faults.cluster import ClusterError
from rashomon.faults.membership import without_requirements
from rashomon.harness.runs.directories import may_be_shared
from rashomon.harness.runs.product_version import VERSION_NUMBER
from rashomon.harness.systems.compose.format import as_mapping
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.start_lines.env_file import ENV_FILE, read_env_file
from rashomon.search.analysis.secrets import Secrets
from rashomon.search.analysis.stored_setup import StoredSetup, shown_yaml
from rashomon.search.real.plan import Plan
from rashomon.search.real.search import Search
from rashomon.secrets.names import RANDOM_WORD, can_be_secret
from rashomon.secrets.redact import learn_secrets, redact_known
from rashomon.secrets.set_up import CONFIGURATION, existing_files, learn_data, learn_description, may_hold_key
from rashomon.secrets.text import HIDDEN

_MAX_SHOWN_BYTES = 16 * 1024
_MIN_UNMARKED_LENGTH = 8
_MAX_WORDS_OF_KEY_FILE = 4
_COMMENT = re.compile(r"(?:^|\s)(?:#|//|;).*|<!--[\s\S]*?-->|(?:^|\s)/\*[\s\S]*?\*/", re.MULTILINE)
_LOGIN_AT_HOST = re.compile(r"\w:\S+@")
_HINT = re.compile(
    r"pass|pw|secret|token|cred|auth|cookie|crypt|salt|key|user|admin|login|account|acl|sasl|jaas|private|licen[cs]e"
    rf"|phrase|hmac|signature|community|hook|psk|{_LOGIN_AT_HOST.pattern}",
    re.IGNORECASE,
)
_HINT_IN_NAME = re.compile(rf"(?<![a-z])(?:{_HINT.pattern})", re.IGNORECASE)
"""Matches only at the beginning of a word, because a file is often named after a product such as Valkey."""
_HINT_IN_SETTING = re.compile(rf"(?<!val)(?<!by)(?!keyspace|keydb)(?:{_HINT.pattern})", re.IGNORECASE)
_VALUES_BELOW_HINT = re.compile(
    rf"(?im)^([ -]*(name: \W?)?[\w.-]{{0,50}}{_HINT_IN_SETTING.pattern}[\w.-]*(?(2)\W?\r?\n +value):)"
    r"(?(2)[^\r\n]+|(?: [|>]-?)?(?:\r?\n[ -](?!.*:(?:\s|$))[^\r\n]+)+)"
)
"""Matches a name that suggests a credential, with the text or the list that YAML allows on the following lines.

If the name follows `name:`, as in a list of variables, the match ends with the next line's `value`.
"""
_YAML_LINE = re.compile(
    r"""([ -]*)(["']?[A-Za-z_.@][A-Za-z_.@ -]*\d{0,3}["']?:(?:\s+|$))?(?:[&*][\w-]+$|\$\{\w+:-)?(.*)"""
)
"""The groups are the indentation, the name if it is an ordinary one, and the value without an anchor."""
_CREDENTIALS_FOLLOW = re.compile(rf"""(?i){_HINT_IN_SETTING.pattern}[a-z]*["']?:""")
"""Matches a heading whose last word suggests credentials, such as `admin_users:`, but not `key_value_store:`."""
_USER_NAME = re.compile(r"user(name)?:? [\w-]+$", re.IGNORECASE)
_QUANTITY = re.compile(r"(?i)\d{1,5}([kmgt]i?b?|[mnu]?s|[bhd]|sec|min)")
_WORD = re.compile(r"""[^\s"'=:,;{}\[\]()<>]+""")
_ORDINARY_PART = re.compile(r"[A-Za-z]*\d{0,5}|\d+[A-Za-z]{0,3}|\*")
_SEPARATORS = re.compile(r"[._/$-]")
_NUMBERED_WORD = re.compile(r"[A-Za-z]{5,}\d+")
_SETTING = re.compile(r"^(?![\s\[-]*[A-Za-z_.-]+[\]:{ ]*$)([\s-]*(?:[A-Za-z_.-]+[\s=:]+)?).*")
"""Matches a line that is more than a name or a heading. Its group is the name of the setting, if it begins with one."""
_MAY_HOLD_CREDENTIAL = "it may contain a credential"
_IS_FINDING = "it is an accepted finding"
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
    shareable: Path | None = None
    """The file itself, if the results may hold a copy without its secrets."""
    is_compose: bool = False
    """Whether it is the description's Compose file, whose commands, such as `mysqladmin ping`, only resemble credentials."""


def read_named_files(
    description: Any, here: Path, env_file: str, others: Iterable[str], secrets: Secrets
) -> list[NamedFile]:
    """Return the files that a parsed description names, directly or through other files, and the `others`."""
    env_paths = set(existing_files([env_file], here))
    files = []
    for path, content in learn_description(description, here, [*others, ENV_FILE]).items():
        name = os.path.relpath(path, here) if path.is_relative_to(here) else str(path)
        is_in_project = path.is_relative_to(here) and path.resolve().is_relative_to(here.resolve())
        if path in env_paths or ENV_FILE in (path.name[: len(ENV_FILE)], path.suffix):
            with suppress(ClusterError):
                secrets.suspect(read_env_file(path).values())
            files.append(NamedFile(name, why_withheld="its variables may be secret"))
        elif not is_code(path):
            secrets.suspect(word for word in _unmarked_secrets(name, content) if word not in str(description))
            if is_in_project:
                files.append(_shown_or_withheld(name, path, content, str(description)))
            else:
                files.append(NamedFile(name, why_withheld="it is outside the project"))
        elif path.is_relative_to(here):
            is_shareable = is_in_project and name in str(description) and may_be_shared(path)
            files.append(NamedFile(name, "", "a program", path if is_shareable else None))
    return files


def _shown_or_withheld(name: str, path: Path, content: str, description: str) -> NamedFile:
    settings = "\n".join(line.rstrip() for line in _COMMENT.sub("", content).splitlines() if line.strip())
    if _HINT_IN_NAME.search(name):
        return NamedFile(name, why_withheld=_MAY_HOLD_CREDENTIAL)
    shareable = path if may_be_shared(path) else None
    if not (settings and CONFIGURATION.fullmatch(path.suffix)):
        return NamedFile(name, "", "it is not known to be a configuration", shareable)
    if len(settings) > _MAX_SHOWN_BYTES:
        return NamedFile(name, "", "it is too long", shareable)
    shown = "\n".join(_shown_line(name, line, description) for line in _lines_of(redact_known(settings)))
    if shareable or shown == settings:
        return NamedFile(name, shown, shareable=None if may_hold_key(path) else path)  # a copy has the comments too
    return NamedFile(name, why_withheld=_MAY_HOLD_CREDENTIAL)


def hide_credentials(file: NamedFile, copy: Path) -> None:
    """Hide the settings that may be credentials in the copy of a configuration file, and drop comments like them."""
    if file.is_compose or file.why_withheld == _IS_FINDING or not CONFIGURATION.fullmatch(copy.suffix):
        return
    text = copy.read_bytes().decode("utf-8", "surrogateescape")
    lines = _lines_of(_COMMENT.sub(lambda comment: "" if _HINT.search(comment[0]) else comment[0], text))
    hidden = "\n".join(
        _SETTING.sub(rf"\1{HIDDEN}", line) if _may_be_credential(_without_syntax(copy.name, line)) else line
        for line in lines
    )
    copy.chmod(copy.stat().st_mode | S_IWUSR)
    copy.write_bytes(hidden.encode("utf-8", "surrogateescape"))


def _lines_of(settings: str) -> Iterator[str]:
    """Split a configuration into lines. Values that YAML nests below a name that suggests a credential are hidden."""
    depth_of_hint = inf
    for line in _VALUES_BELOW_HINT.sub(rf"\1 {HIDDEN}", settings).split("\n"):
        indent, name, value = _YAML_LINE.findall(line)[0]
        is_nested = len(indent) > depth_of_hint
        if name and not is_nested:
            depth_of_hint = len(indent) if _CREDENTIALS_FOLLOW.search(name) else inf
        yield (
            indent + name + HIDDEN if is_nested and _may_be_credential(f"secret {value.removesuffix(HIDDEN)}") else line
        )


def _may_be_credential(line: str) -> bool:
    """Return whether a word that suggests a credential has a value that can be one.

    A page hides every line with such a word, but a copy has to keep working with settings such as `key_buffer_size = 16M`.
    """
    if HIDDEN in line:
        return False
    words = re.sub(r" = |[,;]", " ", re.sub("[\"']", "", _COMMENT.sub("", line))).split()
    for position, word in enumerate(words):
        name, has_value, value = word.partition("=")
        if _HINT_IN_SETTING.search(word):
            values = [value] if has_value and _HINT_IN_SETTING.search(name) else words[position + 1 :]
            if values and _USER_NAME.search(f"{name} {values[0]}"):
                del values[0]
            if any(can_be_secret(value, "") and not _QUANTITY.fullmatch(value) for value in values):
                return True
    return bool(_LOGIN_AT_HOST.search(line))


def _shown_line(name: str, line: str, description: str) -> str:
    values = _without_syntax(name, line)
    if _HINT.search(values) and HIDDEN not in line:
        return _SETTING.sub(rf"\1{HIDDEN}", line)
    numbered = [word for word in _NUMBERED_WORD.findall(values) if word not in description]
    unusual = [word for word in _WORD.findall(values) if _is_unusual(word) and word.strip(punctuation)]
    for word in (*numbered, *unusual):
        line = re.sub(rf"[^\s=]*{re.escape(word)}\S*", HIDDEN, line)
    return line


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


@dataclass
class TestedSystem:
    """The set-up of one system of a search. Only `name` is known if the page is built from the saved search alone."""

    __test__ = False  # for pytest

    name: str
    """The name with the options that the campaign sets."""
    stored: StoredSetup = field(default_factory=StoredSetup)
    """What the latest run has stored."""
    is_builtin: bool = False
    file_name: str = ""
    files: Sequence[NamedFile] = ()
    untried_patterns: Sequence[str] = ()
    patterns_by_skip_reason: Mapping[str, Sequence[str]] = field(default_factory=dict)
    limits: Sequence[str] = ()
    """Sentences about the limits of the method that follow from the set-up."""

    @property
    def title(self) -> str:
        """The product's name and its version number, followed by the options."""
        product, has_options, options = self.name.partition("(")
        return " ".join(filter(None, [product, self.stored.number_of(product), has_options + options]))

    @property
    def withheld_files(self) -> list[str]:
        """The files of which the search keeps no copy. A hidden directory, such as `.venv/`, stands for all its files."""
        names = (re.sub(r"^(\.\w[^/]*/).*", r"\1", file.name) for file in self.files if not file.shareable)
        return list(dict.fromkeys(names))


def describe_systems(search: Search) -> tuple[list[TestedSystem], Secrets]:
    """Return the set-up of each system, and the secrets in all of them."""
    secrets = Secrets()
    learn_secrets(names=[subject.short_name for subject in search.subjects])
    files = [_learn_secrets(search, number, secrets) for number in range(len(search.plans))]
    return [_describe(search, number, own) for number, own in enumerate(files)], secrets


def _learn_secrets(search: Search, number: int, secrets: Secrets) -> list[NamedFile]:
    subject = search.subjects[number]
    learn_data(subject.entry)
    path = subject.description_file
    system = subject.system
    if path is None or subject.is_builtin or not isinstance(system, ExternalSystem):
        return []
    data = [yaml.safe_load(path.read_text("utf-8")), subject.system_options]
    loaded = search.state.loaded_files.get(number)
    observed = loaded.digests if loaded and loaded.is_observed else {}
    read = [name for name in observed if name.startswith("./") and name != f"./{path.name}"]
    files = read_named_files(data, path.parent, system.description.env_file, read, secrets)
    accepted = {os.path.normpath(entry.finding) for entry in system.description.accept if entry.finding}
    files = [file._replace(text="", why_withheld=_IS_FINDING) if file.name in accepted else file for file in files]
    files = [file._replace(is_compose=file.name == os.path.normpath(system.description.compose)) for file in files]
    return [*files, *(_directories_of_services(system) if isinstance(system, ComposeSystem) else ())]


def _directories_of_services(system: ComposeSystem) -> Iterator[NamedFile]:
    """Yield the directories of the project that the services mount or are built from."""
    with suppress(BadInput):
        project = system.read_project()
        services = [service.keys for service in project.services.values() if service.is_active]
        sources = [mount["source"] for keys in services for mount in keys["volumes"]]
        sources += [as_mapping(keys.get("build")).get("context", "") for keys in services]
        for path in map(Path, dict.fromkeys(sources)):
            if path.is_relative_to(system.path.parent) and path.is_dir():
                yield NamedFile(f"{path.relative_to(system.path.parent)}/", why_withheld="a directory")


def _describe(search: Search, number: int, files: Sequence[NamedFile]) -> TestedSystem:
    plan = search.plans[number]
    subject = plan.subject
    skipped: dict[str, list[str]] = {}
    for pattern, reason in plan.reason_by_skipped_pattern.items():
        skipped.setdefault(without_requirements(reason), []).append(plan.describe(pattern))
    return TestedSystem(
        subject.name,
        is_builtin=subject.is_builtin,
        file_name=subject.description_file.name if subject.description_file else "",
        files=files,
        untried_patterns=[
            plan.describe(pattern) for owner, pattern in search.patterns.untried_patterns() if owner == number
        ],
        patterns_by_skip_reason=skipped,
        limits=list(_limits(plan)),
    )


def _limits(plan: Plan) -> Iterator[str]:
    subject = plan.subject
    if subject.system.traits.is_attached:
        yield "The cluster was already running, so faults affected only the links between clients and replicas."
    else:
        yield "The replicas of each run shared one machine, so they had one disk, and their links were fast between faults."
    lowered = [
        f"`{name}: {value}`" for name, value in subject.search_options.items() if name not in subject.system_options
    ]
    if lowered:
        yield f"To reach rare code sooner, the search changed the defaults to {join_names(lowered)}."


def campaign_text(text: str, system: TestedSystem, secrets: Secrets) -> str:
    """Return a finding's campaign without secrets, for a directory that also has the description."""
    text = shown_yaml(text, secrets)
    return re.sub(rf"[^\s{{'\"]*/(?={re.escape(system.file_name)})", "", text) if system.file_name else text
