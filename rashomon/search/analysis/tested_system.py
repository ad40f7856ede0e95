"""Describes how a system was set up and tested, with the files that an analysis may show."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from stat import S_IWUSR
from typing import Any, NamedTuple

import yaml

from rashomon.common.errors import BadInput
from rashomon.common.files import is_code
from rashomon.common.text import join_names
from rashomon.faults.cluster import ClusterError
from rashomon.faults.membership import without_requirements
from rashomon.harness.runs.directories import may_be_shared
from rashomon.harness.systems.compose.format import as_mapping
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.start_lines.env_file import ENV_FILE, read_env_file
from rashomon.search.analysis.secrets import Secrets
from rashomon.search.analysis.stored_setup import StoredSetup, shown_yaml
from rashomon.search.real.plan import Plan
from rashomon.search.real.search import Search
from rashomon.secrets.key_paths import has_hint
from rashomon.secrets.redact import learn_secrets
from rashomon.secrets.set_up import existing_files, learn_data, learn_description, may_hold_key, without_secrets
from rashomon.secrets.settings import CONFIGURATION, UnreadableSettings
from rashomon.secrets.suspected import only_ordinary_settings, unmarked_secrets, without_comments, without_credentials

_MAX_SHOWN_BYTES = 16 * 1024
_MAY_HOLD_CREDENTIAL = "it may contain a credential"
_IS_FINDING = "it is an accepted finding"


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
            secrets.suspect(word for word in unmarked_secrets(content, path.suffix) if word not in str(description))
            if is_in_project:
                files.append(_shown_or_withheld(name, path, content, str(description)))
            else:
                files.append(NamedFile(name, why_withheld="it is outside the project"))
        elif path.is_relative_to(here):
            is_shareable = is_in_project and name in str(description) and may_be_shared(path)
            files.append(NamedFile(name, "", "a program", path if is_shareable else None))
    return files


def _shown_or_withheld(name: str, path: Path, content: str, description: str) -> NamedFile:
    """Show a small configuration. A file that a run may not store, such as JSON, is shown only if nothing in it is hidden."""
    settings = without_comments(content)
    if has_hint(name) or (path.suffix == ".xml" and has_hint(settings)):
        return NamedFile(name, why_withheld=_MAY_HOLD_CREDENTIAL)
    shareable = path if may_be_shared(path) else None
    if not (settings and CONFIGURATION.fullmatch(path.suffix)):
        return NamedFile(name, "", "it is not known to be a configuration", shareable)
    if len(settings) > _MAX_SHOWN_BYTES:
        return NamedFile(name, "", "it is too long", shareable)
    try:
        shown = only_ordinary_settings(without_secrets(path), path.suffix, description)
    except UnreadableSettings:
        return NamedFile(name, why_withheld="it could not be parsed, so its secrets are unknown")
    if shareable or shown == settings:
        return NamedFile(name, shown, shareable=None if may_hold_key(path) else path)  # a copy has the comments too
    return NamedFile(name, why_withheld=_MAY_HOLD_CREDENTIAL)


def hide_credentials(file: NamedFile, copy: Path) -> None:
    """Hide the settings that may be credentials in the copy of a configuration file. Delete a copy that does not parse."""
    if file.is_compose or file.why_withheld == _IS_FINDING or not CONFIGURATION.fullmatch(copy.suffix):
        return
    try:
        hidden = without_credentials(copy.read_bytes().decode("utf-8", "surrogateescape"), copy.suffix)
    except UnreadableSettings:
        copy.unlink()
        return
    copy.chmod(copy.stat().st_mode | S_IWUSR)
    copy.write_bytes(hidden.encode("utf-8", "surrogateescape"))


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
