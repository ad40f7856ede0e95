"""Describes how a system was set up and tested."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from rashomon.analysis.named_files import NamedFile, read_named_files
from rashomon.analysis.secrets import Secrets
from rashomon.analysis.stored_setup import StoredSetup, shown_yaml
from rashomon.faults.membership import without_requirements
from rashomon.harness.campaign.consistency import suggest_eventual_consistency
from rashomon.harness.checkers.guarantees import READS_CURRENT
from rashomon.harness.errors import BadInput
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.search import Search
from rashomon.harness.systems.compose.format import as_mapping
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.text import join_names
from rashomon.secrets.redact import learn_secrets
from rashomon.secrets.set_up import learn_data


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
    design_by_finding: Mapping[int, str] = field(default_factory=dict)
    """For the findings that a line of the description would allow, the sentence that names the line."""

    @property
    def title(self) -> str:
        """The product's name and its version number, followed by the options."""
        product, has_options, options = self.name.partition("(")
        return " ".join(filter(None, [product, self.stored.number_of(product), has_options + options]))

    @property
    def withheld_files(self) -> list[str]:
        """The files that the page does not show. A hidden directory, such as `.venv/`, stands for all its files."""
        names = (re.sub(r"^(\.\w[^/]*/).*", r"\1", file.name) for file in self.files if not file.text)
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
    path, system = subject.description_file, subject.system
    if path is None or subject.is_builtin or not isinstance(system, ExternalSystem):
        return []
    data = [yaml.safe_load(path.read_text("utf-8")), subject.system_options]
    loaded = search.state.loaded_files.get(number)
    read = [name for name in loaded.digests if name.startswith("./") and name != f"./{path.name}"] if loaded else []
    files = read_named_files(data, path.parent, system.description.env_file, read, secrets)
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
        design_by_finding={
            index: sentence
            for index, finding in search.state.distinct_findings().items()
            if finding.subject == number and finding.guarantee == READS_CURRENT
            if (sentence := suggest_eventual_consistency(subject.case(finding.best.choice), finding.anomalies))
        },
    )


def _limits(plan: Plan) -> Iterator[str]:
    subject = plan.subject
    if subject.system.is_attached:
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
