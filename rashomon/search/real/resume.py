"""Saves a search on real replicas, and finds the search that an invocation resumes and the failed runs that it tries first.

results/<campaign>/<time>-explore/explore-real.json     the `SearchState`, from which the next invocation resumes
results/<campaign>/<time>-explore/finding-1.yaml        a campaign that reproduces the first finding
results/<campaign>/<time>-explore/runs/                 copies of the runs that show the findings

This module also fits the runs of a saved search to the campaign as it is today.

A state file may come from another checkout or from someone else, and the name or an option of a workload or fault can run
code. So a saved run keeps only what a search of the user's own campaign could have chosen.
"""

from __future__ import annotations

import json
import os
import shutil
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.flow_trials import FLOWS
from rashomon.checking.history.functions import DELETE
from rashomon.common.database_url import parse_url
from rashomon.common.errors import SearchUnavailable
from rashomon.common.fault_catalog import FAULTS
from rashomon.common.files import is_locked
from rashomon.common.text import counted
from rashomon.harness.campaign.defaults import SINGLE_WRITE
from rashomon.harness.campaign.load import SEARCH_STATE
from rashomon.harness.mappings import only_keys, without_keys
from rashomon.harness.runs.directories import campaign_directory, recordings_of, referenced_files
from rashomon.harness.sources import files_of_system, hash_command, short_name, source_of
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.search.real.accepted import accept_advice, is_accepted
from rashomon.search.real.choice import (
    BALLAST_MIB,
    PARTIAL_WRITES,
    Allowances,
    FaultItem,
    RunChoice,
    split_named,
)
from rashomon.search.real.earlier_formats import (
    FINGERPRINT_MISMATCH,
    FORMER_WORKLOAD_OPTIONS,
    add_missing_damage,
    add_takeovers,
    has_guessed_program_changed,
    read_state,
)
from rashomon.search.real.episodes import has_whole_episodes
from rashomon.search.real.flow_search import flow_search_class
from rashomon.search.real.folding import fold_runs
from rashomon.search.real.loaded_files import changed_files, directory_to_observe
from rashomon.search.real.plan import KEY_OPTIONS, VALUE_OPTIONS
from rashomon.search.real.playbook import (
    DEFAULT_FAULTS,
    FENCED_PROMOTIONS,
    MILD_LATENCY,
    ONE_KEY,
    OPTIONAL_PATTERNS,
    PROMOTIONS,
)
from rashomon.search.real.point_runs import MANY_SINGLE_WRITES
from rashomon.search.real.programs import digest_programs
from rashomon.search.real.saved_runs import find_run
from rashomon.search.real.search import Search
from rashomon.search.real.service_inputs import digest_service_inputs
from rashomon.search.real.sightings import DamageSighting
from rashomon.search.real.state import EarlierFinding, RealFinding, Run, SearchFinding, SearchState, Version
from rashomon.search.real.subject import Subject, named, why_impossible
from rashomon.search.real.trials import Trial
from rashomon.search.saved_searches import (
    SETTINGS,
    Digests,
    describe_changes,
    digest_classes,
    digest_file,
    digest_settings,
    read_searches,
    write_search_file,
)

MAX_REGRESSIONS = 5
"""This many of the most recent findings are tried again. The number is small because a real run takes half a minute."""
_BUILT_IN = "built-in"
"""Replaces the digest of a built-in system's file, which may change with Rashomon's version without ending a search."""
STATE = SEARCH_STATE
_UNREADABLE_ADVICE = (
    "A new search would drop the findings of that search. Restore the file, or use the version of Rashomon that wrote it. "
    "To start again, save the finding-*.yaml files next to it, and delete its directory."
)

_ADDED_OPTIONS = {DELETE: 1, SINGLE_WRITE: 1}
_CHOSEN_OPTIONS = {**_ADDED_OPTIONS, "mixed_keys": True, "cas": 0, **FORMER_WORKLOAD_OPTIONS}
"""The workload options that a search sets."""
_SCHEDULE_KEYS = {"every_seconds", "first_seconds", "at_seconds", "trigger"}
_CHOSEN_KEYS = {*_SCHEDULE_KEYS, "for_seconds", "weight", "target"}


@dataclass
class Resumption:
    """How an invocation continues the earlier searches of its campaign."""

    state: SearchState
    directory: Path | None = None
    """The directory of the resumed search, or None for a new search."""
    regressions: list[Trial] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    """Sentences that say why a search is not resumed, or why a failed run is not repeated."""


def campaign_path(directory: Path, number: int) -> Path:
    """Return the path of the campaign file for the finding with index `number`, counted from 0."""
    return directory / f"finding-{number + 1}.yaml"


def save_state(directory: Path, state: SearchState, subjects: Sequence[Subject]) -> None:
    """Write the search state and a campaign file for each finding. Raises `RunFailed` if a file cannot be written."""
    for number, real in state.real_findings.items():
        real.accept_line = accept_advice(real, subjects[real.subject], campaign_path(directory, number))
    for number, finding in enumerate(state.findings):
        write_search_file(
            campaign_path(directory, number), _campaign_text(finding, subjects[finding.subject], directory)
        )
    write_search_file(directory / STATE, state.model_dump_json(indent=1) + "\n")


def _campaign_text(finding: SearchFinding, subject: Subject, directory: Path) -> str:
    best = finding.best
    entry = subject.campaign_for_users(best.choice)
    campaign = {
        "name": entry["name"],
        "description": first_line(finding.sentence),
        "recurrence": finding.recurrence.model_dump(),
        **entry,
        "systems": relative_system(entry["systems"], directory),
        "seeds": best.showed or best.choice.seed,
        "expect": {"violation": finding.anomalies},
    }
    finding.complete_campaign(campaign)
    # A violation without findings has no anomaly's name.
    if why_impossible({**entry, "expect": campaign["expect"]}):
        campaign["expect"] = "violation"
    # The round trip through JSON copies shared objects, which YAML would otherwise write as aliases.
    return yaml.safe_dump(_plain(campaign), sort_keys=False, default_flow_style=None, allow_unicode=True, width=120)


def new_state(subjects: Sequence[Subject], seed: int) -> SearchState:
    """Return the state of a search that has not run anything yet."""
    digests = _digests(subjects)
    return SearchState(fingerprint=digest_settings(digests), digests=digests, seed=seed)


def _digests(subjects: Sequence[Subject]) -> Digests:
    """Return the digests of the cases, their systems' files and recordings, and files such as `$HERE/server`."""
    settings = [
        [{**subject.entry, "systems": _portable_system(subject)}, [case.case for case in subject.cases]]
        for subject in subjects
    ]
    digests = {SETTINGS: digest_settings(settings)}
    for description in filter(None, (subject.description_file for subject in subjects)):
        for file in dict.fromkeys(
            [
                *files_of_system(description),
                *recordings_of(description),
                *filter(Path.is_file, referenced_files(description)),
            ]
        ):
            name = os.path.relpath(file, description.parent)
            digest = _BUILT_IN if description.parent == BUILTIN_SYSTEMS_DIRECTORY else digest_file(file)
            if digests.setdefault(name, digest) != digest:  # two systems have different files with this name
                digests[name] += digest
    for system in (subject.cases[0].system for subject in subjects):
        if system.command:
            name = Path(system.command[0]).name
            digests[name] = digests.get(name, "") + hash_command(system.command)
    return digests | digest_classes(case for subject in subjects for case in subject.cases)


def _portable_system(subject: Subject) -> tuple[str, dict[str, Any]]:
    """Return the system as the campaign names it, but without its directory."""
    try:
        name, options = split_named(subject.entry["systems"])
    except (AttributeError, LookupError, TypeError, ValueError):  # such as `{etcd: null}`
        return "", {}
    return short_name(name), options


def start_search(subjects: Sequence[Subject], seed: int, results: Path) -> Resumption:
    """Return a new search that ignores all earlier ones."""
    state = new_state(subjects, seed)
    cases = [subject.cases[0] for subject in subjects]
    state.programs = digest_programs(cases, results) | digest_service_inputs(cases, results)
    return Resumption(state)


def find_resumption(subjects: Sequence[Subject], results: Path, *, is_selection: bool = False) -> Resumption:
    """Return the latest search of these subjects, or else a new search, together with the runs that failed before.

    `is_selection` is true if the subjects are only some of the campaign's. The findings of others then do not count.
    Raises `SearchUnavailable` if the search to continue is in use or unreadable, or if its findings cannot be repeated.
    """
    first = subjects[0].cases[0]
    fresh = start_search(subjects, first.seed, results).state
    read = partial(read_state, subjects=subjects, fingerprint=fresh.fingerprint)

    def has_same_cases(saved: SearchState) -> bool:
        return saved.digests.get(SETTINGS) == fresh.digests[SETTINGS]

    searches, problems = read_searches(campaign_directory(results, first.campaign), STATE, read, has_same_cases)
    if problems:
        raise SearchUnavailable(f"{problems[0]}. {_UNREADABLE_ADVICE}")
    for _, earlier in searches:
        _disregard_other_files(earlier, fresh)
    resumption = Resumption(fresh)
    changed_programs = partial(_changed_programs, current=fresh, subjects=subjects, results=results)
    same_files = (search for search in searches if search[1].fingerprint == fresh.fingerprint)
    matching = next((search for search in same_files if not changed_programs(search[1])), None)
    same_cases = [search for search in searches if has_same_cases(search[1])]
    if matching:
        _require_unused(matching[0])
    if matching in same_cases[1:]:  # a change was reverted, and the older search lacks the findings of the later ones
        _add_earlier_findings(same_cases[0][1], _carry_over(matching[1], fresh, subjects, matching[0]))
        matching = None
    if searches:
        directory, saved = matching or searches[0]
        if not matching:
            reason = _describe_mismatch(saved, fresh, changed_programs(saved))
            for place, previous in (same_cases or ([] if is_selection else searches))[:1]:
                _require_unused(place)
                fresh.earlier_findings = _carry_over(previous, fresh, subjects, place)
                fresh.runs = list(_unsettled_runs(previous, subjects, has_campaign_changed=not same_cases))
            for _, previous in same_cases[:1]:  # a system that changes every day still gets new runs
                fresh.seed = previous.seed + 1
                fresh.earlier_runs_by_shape = dict(
                    Counter(previous.earlier_runs_by_shape) + Counter(previous.runs_by_shape)
                )
        elif (state := _rebuild_state(saved, subjects, directory)) is None:
            reason = "it lists runs that this campaign cannot have produced"
            fresh.earlier_findings = _carry_over(saved, fresh, subjects, directory)
            counting = len(saved.distinct_findings()) + sum(earlier.is_pending for earlier in saved.earlier_findings)
            if len(fresh.earlier_findings) < counting:
                raise SearchUnavailable(f"cannot resume from {directory / STATE}: {reason}. {_UNREADABLE_ADVICE}")
        else:
            state.fingerprint = fresh.fingerprint
            state.digests = fresh.digests
            state.programs = fresh.programs
            resumption.state, resumption.directory, reason = state, directory, ""
        if reason:
            resumption.notes.append(f"not resuming {directory / STATE}: {reason}")
    add_missing_damage(resumption.state)
    _add_regressions(resumption, [state for _, state in searches], subjects)
    if resumption.directory and not resumption.regressions and Search.is_finished(subjects, resumption.state):
        return Resumption(fresh, notes=[*resumption.notes, f"the search in {resumption.directory} is finished"])
    return resumption


def _add_earlier_findings(state: SearchState, added: Sequence[EarlierFinding]) -> None:
    """Add findings to a state. They replace its records of the same findings, whose repeats tested other code."""
    choices = [earlier.finding.best.choice for earlier in added]
    others = (earlier for earlier in state.earlier_findings if earlier.finding.best.choice not in choices)
    state.earlier_findings = [*added, *others]


def _require_unused(directory: Path) -> None:
    if is_locked(directory):
        raise SearchUnavailable(
            f"another exploration is using {directory}, and a second search would miss its findings: wait until it has "
            "ended, or choose another directory with --results"
        )


def _disregard_other_files(saved: SearchState, current: SearchState) -> None:
    """Give the files of built-in systems, and logs such as `$HERE/server.log`, their current digests in a saved search."""
    names = {name for name, digest in current.digests.items() if digest == _BUILT_IN}
    names.update(name for loaded in saved.loaded_files.values() for name in loaded.written)
    if names and saved.digests:
        saved.digests = without_keys(saved.digests, names) | only_keys(current.digests, names)
        saved.fingerprint = digest_settings(saved.digests)


def _changed_programs(
    saved: SearchState, current: SearchState, subjects: Sequence[Subject], results: Path
) -> list[str]:
    """Return the names of the programs that differ. An image that had not been pulled yet has not changed."""
    changed = [name for name, digest in current.programs.items() if saved.programs.get(name, digest) != digest]
    guessed = without_keys(saved.programs, current.programs)
    for number, subject in enumerate(subjects):
        if (here := directory_to_observe(subject)) is None:
            continue
        if loaded := saved.loaded_files.get(number):
            changed += changed_files(loaded, here)
        else:
            changed += [name for name in guessed if has_guessed_program_changed(name, guessed[name], here, results)]
    return changed


def _carry_over(
    saved: SearchState, current: SearchState, subjects: Sequence[Subject], directory: Path
) -> list[EarlierFinding]:
    """Return the findings of the previous search that still count, and that the campaign can repeat, the worst first."""
    seen_points = sorted({*saved.reached_points}.union(*(run.coverage.seen for run in saved.point_runs.values())))
    doubts = sorted({doubt for run in saved.runs if run.guarantees for doubt in run.guarantees.doubts})
    real = saved.real_findings  # every new search runs all flows, so their findings need no repeats
    counting = [
        EarlierFinding(finding=real[number], number=number, known_points=seen_points, known_doubts=doubts)
        for number in saved.worst_first()
        if number in real
    ]
    counting += [earlier for earlier in saved.earlier_findings if earlier.is_pending]
    last_number = max([*saved.distinct_findings(), *(earlier.number for earlier in counting)], default=-1)
    accepted = enumerate(saved.accepted_findings, last_number + 1)
    counting += [EarlierFinding(finding=finding, number=number) for number, finding in accepted]
    has_campaign_changed = saved.digests.get(SETTINGS) != current.digests[SETTINGS]
    carried: list[EarlierFinding] = []
    for earlier in counting:
        finding = earlier.finding
        subject, choice = _rebuild(finding.best.choice, finding.subject, subjects, has_campaign_changed)
        if choice and not is_accepted(finding, subjects[subject]):
            copy = finding.model_copy(deep=True)
            copy.subject = subject
            copy.best.choice = choice
            copy.reduction.smaller = None
            copy.folder = _locate(finding.folder, directory)
            add_takeovers(copy, subjects[subject].case(choice))
            known_points = earlier.known_points if finding.points else []
            numbers = [other.number for other in carried]  # they may come from several searches
            number = max(numbers) + 1 if earlier.number in numbers else earlier.number
            carried.append(earlier.model_copy(update={"finding": copy, "number": number, "known_points": known_points}))
    return carried


def _unsettled_runs(saved: SearchState, subjects: Sequence[Subject], has_campaign_changed: bool) -> Iterator[Run]:
    """Yield the runs whose damage the previous search had no time to confirm. The new search repeats each of them once."""
    for run in saved.runs:
        if run.due_repeat and (run.doubted or run.is_unsettled):
            subject, repeat = _rebuild(run.due_repeat, run.subject, subjects, has_campaign_changed)
            if repeat:
                yield Run(
                    subject=subject,
                    purpose="confirmation",
                    verdict="unknown",
                    set_aside="earlier",
                    due_repeat=repeat,
                    **run.model_dump(include={"case", "reason", "folder"}),
                )


def _describe_mismatch(saved: SearchState, current: SearchState, changed_programs: Sequence[str]) -> str:
    if saved.digests:
        return describe_changes(saved.digests, current.digests | dict.fromkeys(changed_programs, ""))
    return FINGERPRINT_MISMATCH


def _rebuild_state(saved: SearchState, subjects: Sequence[Subject], directory: Path) -> SearchState | None:
    """Return a copy of a saved state that refers to this checkout, or None if the state does not fit the subjects."""
    anchors = (finding.anchor for finding in saved.real_findings.values())
    if any(anchor is not None and anchor >= len(saved.sightings) for anchor in anchors):
        return None
    if any(sighting.run >= len(saved.runs) for sighting in saved.sightings):
        return None
    fold_runs(saved)
    state = saved.model_copy(deep=True)
    findings = [*state.findings, *(earlier.finding for earlier in state.earlier_findings)]
    numbers = {item.subject for items in (state.runs, findings) for item in items}
    numbers |= {sighting.key.subject for sighting in state.sightings}
    first_workloads = {f"{number} {subject.first_workload}" for number, subject in enumerate(subjects)}
    if not numbers <= set(range(len(subjects))) or first_workloads & state.first_tries.keys():
        return None
    for items in (state.runs, findings, state.sightings):
        for item in items:
            item.folder = _locate(item.folder, directory)
    for executed in state.runs:
        executed.due_repeat = executed.due_repeat and fit_choice(executed.due_repeat, subjects[executed.subject])
    runs: list[tuple[int, DamageSighting | Version]] = [
        (sighting.key.subject, sighting) for sighting in state.sightings
    ]
    for finding in findings:
        runs.append((finding.subject, finding.best))
        if isinstance(finding, RealFinding) and finding.reduction.smaller:
            runs.append((finding.subject, finding.reduction.smaller))
    for number, run in runs:
        choice = fit_choice(run.choice, subjects[number])
        if choice is None:
            return None
        run.choice = choice
    return state


def _locate(folder: str, directory: Path) -> str:
    """Return the path in this checkout of a run that the search in `directory` names, or of its copy."""
    return str(find_run(directory, folder) or directory.parent / Path(folder).name)


def _add_regressions(resumption: Resumption, searches: Sequence[SearchState], subjects: Sequence[Subject]) -> None:
    """Add runs that repeat the most recent findings of the searches, which are listed newest first."""
    current = resumption.state
    rechecked = [earlier.finding.best.choice for earlier in current.earlier_findings if earlier.is_pending]
    seen: list[RunChoice] = []
    skipped = 0
    for state in searches:
        is_same = state.fingerprint == current.fingerprint or state.digests.get(SETTINGS) == current.digests[SETTINGS]
        for finding in reversed(state.distinct_real_findings().values()):
            if len(seen) == MAX_REGRESSIONS:
                break
            number, choice = _rebuild(finding.best.choice, finding.subject, subjects, not is_same)
            if choice is None:
                skipped += 1
            elif choice not in seen and choice not in rechecked and not is_accepted(finding, subjects[number]):
                seen.append(choice)
                anomalies = ", ".join(finding.anomalies)
                resumption.regressions += [
                    Trial("regression", number, replace(choice, seed=seed), anomalies, len(seen))
                    for seed in _seeds_to_repeat(finding, choice.seed)
                ]
    if skipped:
        findings = counted(skipped, "earlier finding is", "earlier findings are")
        resumption.notes.append(f"{findings} not tried again, because the selected cases do not allow the same run")


def comparison_trials(search: Search, first_finding: int) -> Iterator[Trial]:
    """Yield the runs that try the findings from an index on with the other systems, unless these have such a finding too."""
    state = search.state
    for index, finding in state.distinct_real_findings().items():
        for number, subject in enumerate(search.subjects if index >= first_finding else ()):
            if any(own.anomalies == finding.anomalies for own in state.findings_of(number)):
                continue
            if choice := fit_choice(finding.best.choice, subject, has_campaign_changed=True):
                words = f"{', '.join(finding.anomalies)} in {search.subjects[finding.subject].name}"
                yield Trial(
                    "regression", number, choice, words, MAX_REGRESSIONS + 1 + index * len(search.subjects) + number
                )


def _rebuild(
    saved: RunChoice, saved_subject: int, subjects: Sequence[Subject], has_campaign_changed: bool
) -> tuple[int, RunChoice | None]:
    """Return the index of the most similar subject that can repeat a saved run, and that run. The run is None if none can."""
    options = saved.system_options

    def distance(number: int) -> tuple[bool, bool]:
        stated = subjects[number].system_options
        return any(options.get(key) != value for key, value in stated.items()), number != saved_subject

    for number in sorted(range(len(subjects)), key=distance):
        subject = subjects[number]
        if subject.short_name == saved.system and (choice := fit_choice(saved, subject, has_campaign_changed)):
            return number, choice
    return saved_subject, None


def _seeds_to_repeat(finding: RealFinding, first_seed: int) -> list[int]:
    """Return seeds that have shown the finding: one if the finding occurred in every run, and otherwise two."""
    best = finding.best
    seeds = [seed for seed in best.showed if seed >= 0]
    if not (finding.changes and seeds):  # a reduced run has never been tried with the first seed
        seeds.insert(0, first_seed)
    return (seeds * 2)[: 1 if 0 < best.tried == len(best.showed) else 2]


def relative_system(system: str | dict[str, Any], directory: Path) -> Any:
    """Return the value of `systems` for a campaign in `directory`. This is the inverse of `locate_systems`."""
    name, options = split_named(system)
    source = source_of(name)
    if description := source.copied_file:
        is_builtin = description.parent.resolve() == BUILTIN_SYSTEMS_DIRECTORY
        name = description.stem if is_builtin else _within_project(description, directory)
    elif name.startswith("sqlite:"):
        url = parse_url(name)
        name = str(replace(url, database=_within_project(Path(url.database), directory)))
    elif source.command(options):
        program = Path(options["bin"]).name
        options["bin"] = (
            program if shutil.which(program) == options["bin"] else _relative_word(options["bin"], directory)
        )
        if "args" in options:
            options["args"] = [_relative_word(word, directory) for word in options["args"]]
    return named(name, options)


def _relative_word(word: Any, directory: Path) -> Any:
    """Make a word of a command relative if it names a file of the project."""
    if not (isinstance(word, str) and word.startswith("/") and os.access(word, os.F_OK)):
        return word
    return _within_project(Path(word), directory)


def _within_project(path: Path, directory: Path) -> str:
    """Return a path relative to `directory`, which is `PROJECT/results/CAMPAIGN/SEARCH` by default.

    A path outside the project, its repository and the current directory stays absolute, because it does not move with them.
    """
    parents = directory.resolve().parents
    projects = [
        *parents[:3],
        *(parent for parent in parents if parent == Path.cwd() or os.access(parent / ".git", os.F_OK)),
    ]
    is_inside = any(path.is_relative_to(project) for project in projects if project != parents[-1])
    return os.path.relpath(path, directory.resolve()) if is_inside else str(path)


def fit_choice(saved: RunChoice, subject: Subject, has_campaign_changed: bool = False) -> RunChoice | None:
    """Return a saved run as a run of `subject`, or None if a search of `subject` could not have chosen such a run.

    If the campaign has changed, the run's faults must still be permitted, or else they could cause a false alarm.
    """
    try:
        choice = _fit(saved, subject, has_campaign_changed)
    except (AttributeError, LookupError, TypeError, ValueError):  # the run has an unexpected structure or choice
        return None
    return None if subject.why_impossible(choice) else choice


def _fit(saved: RunChoice, subject: Subject, has_campaign_changed: bool) -> RunChoice:
    if saved.workload == FLOWS:
        return flow_search_class(has_flows=True).fit_choice(saved, subject)
    allowances = Allowances(synced_setup=saved.allowances.synced_setup) if has_campaign_changed else saved.allowances
    subject = subject.allowing(allowances)
    faults = [_fault(item, subject, has_campaign_changed) for item in saved.faults]
    if has_campaign_changed and not saved.has_steps and not subject.can_overlap(_kinds_that_may_overlap(faults)):
        raise ValueError("the campaign does not combine these faults")
    are_own_faults = not has_campaign_changed or _plain(faults) in _plain([*subject.campaign_faults.values()])
    options = saved.system_options
    randomized = {name: value for name, value in options.items() if value in subject.explore.options.get(name, ())}
    lowered = only_keys(subject.search_options, options)
    sizes = [*subject.replicas, *([1] if subject.can_be_alone else [])]
    if saved.has_limits:  # such a run has the size that the campaign states
        sizes.append(subject.entry.get("replicas") or subject.cases[0].replicas)
    load = replace(saved.load, resend=saved.load.resend and subject.has_request_ids).updated(subject.stated_clients)
    return RunChoice(
        system=subject.short_name,
        system_options={**lowered, **randomized, **subject.system_options},
        workload=saved.workload,
        workload_options=_workload_options(saved.workload, saved.workload_options, subject),
        replicas=saved.replicas if saved.replicas in sizes else sizes[0],
        load=replace(load, concurrency=min(load.concurrency, saved.load.concurrency)),
        seconds=min(saved.seconds, subject.max_seconds),
        seed=saved.seed,
        recovery_seconds=None if "recovery_seconds" in subject.fixed_keys else saved.recovery_seconds,
        faults=faults,
        faults_name=saved.faults_name,
        episodes=saved.episodes if has_whole_episodes(replace(saved, faults=faults)) else [],
        network=saved.network if saved.network in subject.networks else None,
        skips_idle_time=subject.entry.get("skip_idle_time", saved.skips_idle_time),
        has_maintenance=saved.has_maintenance and subject.allows_maintenance,
        has_limits=saved.has_limits and bool(subject.require) and are_own_faults,
        allowances=allowances,
        is_value_test=saved.is_value_test and not faults,
    )


def _kinds_that_may_overlap(faults: list[FaultItem]) -> list[str]:
    """Return the kinds of a run's faults. Scheduled faults of the same kind count once, because they follow each other."""
    named_faults = [split_named(item) for item in faults if "mix" not in item]
    scheduled = {name for name, options in named_faults if "trigger" not in options}
    return [*scheduled, *(name for name, options in named_faults if "trigger" in options)]


def _workload_options(name: str, options: dict[str, Any], subject: Subject) -> dict[str, Any]:
    stated = subject.workloads[name]
    matching = [choice for choice in stated if all(options.get(key) == value for key, value in _plain(choice).items())]
    chosen = {
        key: value for key, value in (*_CHOSEN_OPTIONS.items(), *ONE_KEY.items()) if (key, value) in options.items()
    }
    if "value_kinds" in options and all(map(VALUE_OPTIONS.isdisjoint, stated)):
        chosen["value_kinds"] = options["value_kinds"]
    if BALLAST_MIB in options and not any(BALLAST_MIB in choice for choice in stated):
        if options[BALLAST_MIB] > subject.explore.ballast_mib:
            raise ValueError("the campaign does not allow so much filler data")
        chosen[BALLAST_MIB] = options[BALLAST_MIB]
    closest = next((choice for choice in matching if options == _plain({**chosen, **choice})), (matching or stated)[0])
    added = subject.added_options(name, closest)
    chosen = {key: value for key, value in chosen.items() if key not in _ADDED_OPTIONS or key in added}
    if added and options.get(SINGLE_WRITE) == MANY_SINGLE_WRITES:
        chosen[SINGLE_WRITE] = MANY_SINGLE_WRITES
    if not KEY_OPTIONS.isdisjoint(closest):
        chosen.pop("mixed_keys", None)
    return {**chosen, **closest}


def _fault(item: FaultItem, subject: Subject, must_be_allowed: bool) -> FaultItem:
    if "mix" in item:
        schedule = only_keys(item, _SCHEDULE_KEYS)
        return {"mix": [_fault(choice, subject, must_be_allowed) for choice in item["mix"]], **schedule}
    name, options = split_named(item)
    if name not in FAULTS and not subject.declared_options(name):  # looking up its traits would import its code
        raise ValueError("the campaign does not name this fault")
    is_declared = any(PARTIAL_WRITES in stated for stated in subject.declared_options(name))
    if PARTIAL_WRITES in options and not (is_declared or subject.explore.partial_writes):
        raise ValueError("the campaign does not allow partly written files")
    # The description's `survives` may restrict a fault, and may have changed although the campaign has not.
    must_be_allowed = must_be_allowed or ("faults" not in subject.entry and bool(subject.declared_options(name)))
    allowed = subject.allowed(name, options) if must_be_allowed else {name: options}
    if allowed is None or not (name in DEFAULT_FAULTS or _has_own_options(name, allowed[name], subject)):
        raise ValueError("the campaign does not allow this fault")
    return allowed


def _has_own_options(fault: str, options: dict[str, Any], subject: Subject) -> bool:
    """Return whether the campaign allows a fault, and all its options come from the user or from the playbook.

    Other options cannot be trusted, because an option may be a script, or the version of a program to start.
    """
    patterns = (OPTIONAL_PATTERNS | PROMOTIONS | FENCED_PROMOTIONS | MILD_LATENCY).values()
    chosen = [options for pattern in patterns for name, options in pattern.all_faults if name == fault]
    declared = subject.declared_options(fault)
    if not declared and chosen and subject.allowed(fault, {}):
        declared = [{}]
    saved = without_keys(options, _CHOSEN_KEYS)
    return any(
        _plain(saved).items() <= _plain({**from_playbook, **stated}).items()
        for stated in declared
        for from_playbook in (*chosen, {})
    )


def _plain(value: Any) -> Any:
    return json.loads(json.dumps(value))
