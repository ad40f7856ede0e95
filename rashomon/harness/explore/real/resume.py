"""Saves a search on real replicas, and finds the search that an invocation resumes and the failed runs that it tries first.

results/<campaign>/<time>-explore/explore-real.json     the `SearchState`, from which the next invocation resumes
results/<campaign>/<time>-explore/finding-1.yaml        a campaign that reproduces the first finding
"""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

import yaml

from rashomon.harness.campaign.load import SEARCH_STATE
from rashomon.harness.checkers.text.finding_text import first_line
from rashomon.harness.explore.real.accepted import is_accepted
from rashomon.harness.explore.real.choice import RunChoice, split_named
from rashomon.harness.explore.real.earlier_formats import (
    FINGERPRINT_MISMATCH,
    add_missing_damage,
    add_takeovers,
    has_guessed_program_changed,
    read_state,
)
from rashomon.harness.explore.real.loaded_files import changed_files, directory_to_observe
from rashomon.harness.explore.real.programs import digest_programs
from rashomon.harness.explore.real.relative_paths import relative_system
from rashomon.harness.explore.real.saved_choices import fit_choice
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.sightings import DamageSighting
from rashomon.harness.explore.real.state import EarlierFinding, RealFinding, Run, SearchState, Version
from rashomon.harness.explore.real.subject import Subject, why_impossible
from rashomon.harness.explore.real.trials import Trial
from rashomon.harness.explore.saved_searches import (
    SETTINGS,
    Digests,
    describe_changes,
    digest_classes,
    digest_file,
    digest_settings,
    read_searches,
    write_search_file,
)
from rashomon.harness.files import is_locked
from rashomon.harness.runs.directories import campaign_directory, recordings_of, referenced_files
from rashomon.harness.sources import files_of_system, hash_command, short_name
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY

MAX_REGRESSIONS = 5
"""This many of the most recent findings are tried again. The number is small because a real run takes half a minute."""
_BUILT_IN = "built-in"
"""Replaces the digest of a built-in system's file, which may change with Rashomon's version without ending a search."""
STATE = SEARCH_STATE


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
    for number, finding in enumerate(state.findings):
        write_search_file(
            campaign_path(directory, number), _campaign_text(finding, subjects[finding.subject], directory)
        )
    write_search_file(directory / STATE, state.model_dump_json(indent=1) + "\n")


def _campaign_text(finding: RealFinding, subject: Subject, directory: Path) -> str:
    best = finding.best
    entry = subject.campaign_for_users(best.choice)
    tolerated = sorted({*finding.anomalies, *finding.accompanying} - {*finding.main_anomalies})
    campaign = {
        "name": entry["name"],
        "description": f"{', '.join(finding.anomalies)}: {finding.reproduction}",
        **entry,
        "systems": relative_system(entry["systems"], directory),
        "seeds": best.showed or best.choice.seed,
        "expect": {"violation": finding.main_anomalies} | ({"tolerate": tolerated} if tolerated else {}),
        "until_violation": True,
    }
    if finding.is_final:  # its run ends by itself
        campaign["description"] = first_line(finding.sentence)
        del campaign["until_violation"]
        if campaign["faults"] == "none":
            del campaign["faults"]
    # A violation without findings has no anomaly's name.
    if why_impossible({**entry, "expect": campaign["expect"]}):
        campaign["expect"] = "violation"
    if finding.isolation and finding.isolation.is_confirmed:
        campaign["absent_without_faults"] = finding.anomalies
    # The round trip through JSON copies shared objects, which YAML would otherwise write as aliases.
    plain = json.loads(json.dumps(campaign))
    return yaml.safe_dump(plain, sort_keys=False, default_flow_style=None, allow_unicode=True, width=120)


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
    state.programs = digest_programs((subject.cases[0] for subject in subjects), results)
    return Resumption(state)


def find_resumption(subjects: Sequence[Subject], results: Path, *, is_selection: bool = False) -> Resumption:
    """Return the latest search of these subjects, or else a new search, together with the runs that failed before.

    `is_selection` is true if the subjects are only some of the campaign's. The findings of others then do not count.
    """
    first = subjects[0].cases[0]
    fresh = start_search(subjects, first.seed, results).state
    read = partial(read_state, subjects=subjects, fingerprint=fresh.fingerprint)
    searches, notes = read_searches(campaign_directory(results, first.campaign), STATE, read)
    for _, earlier in searches:
        _disregard_other_files(earlier, fresh)
    resumption = Resumption(fresh, notes=notes)
    changed_programs = partial(_changed_programs, current=fresh, subjects=subjects, results=results)
    same_files = (search for search in searches if search[1].fingerprint == fresh.fingerprint)
    matching = next((search for search in same_files if not changed_programs(search[1])), None)
    if searches:
        directory, saved = matching or searches[0]
        if not matching:
            reason = _describe_mismatch(saved, fresh, changed_programs(saved))
            same_cases = [search for search in searches if search[1].digests.get(SETTINGS) == fresh.digests[SETTINGS]]
            for place, previous in (same_cases or ([] if is_selection else searches))[:1]:
                fresh.earlier_findings = _carry_over(previous, fresh, subjects, place)
                fresh.runs = list(_unsettled_runs(previous, subjects, has_campaign_changed=not same_cases))
            for _, previous in same_cases[:1]:  # a system that changes every day still gets new runs
                fresh.seed = previous.seed + 1
                fresh.earlier_runs_by_shape = dict(
                    Counter(previous.earlier_runs_by_shape) + Counter(previous.runs_by_shape)
                )
        elif is_locked(directory):
            reason = "another exploration is using it"
        elif (state := _rebuild_state(saved, subjects, directory)) is None:
            reason = "it lists runs that this campaign cannot have produced"
        else:
            state.fingerprint, state.digests = fresh.fingerprint, fresh.digests
            state.programs = fresh.programs
            resumption.state, resumption.directory, reason = state, directory, ""
        if reason:
            notes.append(f"not resuming {directory / STATE}: {reason}")
    add_missing_damage(resumption.state)
    _add_regressions(resumption, [state for _, state in searches], subjects)
    if resumption.directory and not resumption.regressions and Search.is_finished(subjects, resumption.state):
        return Resumption(fresh, notes=[*notes, f"the search in {resumption.directory} is finished"])
    return resumption


def _disregard_other_files(saved: SearchState, current: SearchState) -> None:
    """Give the files of built-in systems, and logs such as `$HERE/server.log`, their current digests in a saved search."""
    names = {name for name, digest in current.digests.items() if digest == _BUILT_IN}
    names.update(name for loaded in saved.loaded_files.values() for name in loaded.written)
    if names and saved.digests:
        saved.digests = {name: digest for name, digest in saved.digests.items() if name not in names}
        saved.digests |= {name: digest for name, digest in current.digests.items() if name in names}
        saved.fingerprint = digest_settings(saved.digests)


def _changed_programs(
    saved: SearchState, current: SearchState, subjects: Sequence[Subject], results: Path
) -> list[str]:
    """Return the names of the programs that differ. An image that had not been pulled yet has not changed."""
    changed = [name for name, digest in current.programs.items() if saved.programs.get(name, digest) != digest]
    guessed = {name: digest for name, digest in saved.programs.items() if name not in current.programs}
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
    counting = [
        EarlierFinding(finding=saved.findings[number], number=number, known_points=seen_points, known_doubts=doubts)
        for number in saved.worst_first()
    ]
    counting += [earlier for earlier in saved.earlier_findings if earlier.is_pending]
    accepted = enumerate(saved.accepted_findings, max((earlier.number + 1 for earlier in counting), default=0))
    counting += [EarlierFinding(finding=finding, number=number) for number, finding in accepted]
    has_campaign_changed = saved.digests.get(SETTINGS) != current.digests[SETTINGS]
    carried: list[EarlierFinding] = []
    for earlier in counting:
        finding = earlier.finding
        repeats = _rebuild(finding.best.choice, finding.subject, subjects, has_campaign_changed)
        rebuilt = None if finding.is_final else next(repeats, None)
        if rebuilt is not None and not is_accepted(finding, subjects[rebuilt[0]]):
            copy = finding.model_copy(deep=True)
            copy.subject, copy.best.choice = rebuilt
            copy.reduction.smaller = None
            copy.folder = str(directory.parent / Path(finding.folder).name)
            add_takeovers(copy, subjects[copy.subject].case(copy.best.choice))
            known_points = earlier.known_points if finding.points else []
            numbers = [other.number for other in carried]  # they may come from several searches
            number = max(numbers) + 1 if earlier.number in numbers else earlier.number
            carried.append(earlier.model_copy(update={"finding": copy, "number": number, "known_points": known_points}))
    return carried


def _unsettled_runs(saved: SearchState, subjects: Sequence[Subject], has_campaign_changed: bool) -> Iterator[Run]:
    """Yield the runs whose damage the previous search had no time to confirm. The new search repeats each of them once."""
    for run in saved.runs:
        if run.due_repeat and (run.doubted or run.is_unsettled):
            facts = run.model_dump(include={"case", "reason", "folder"})
            for subject, repeat in islice(_rebuild(run.due_repeat, run.subject, subjects, has_campaign_changed), 1):
                yield Run(
                    subject=subject,
                    purpose="confirmation",
                    verdict="unknown",
                    set_aside="earlier",
                    due_repeat=repeat,
                    **facts,
                )


def _describe_mismatch(saved: SearchState, current: SearchState, changed_programs: Sequence[str]) -> str:
    if saved.digests:
        return describe_changes(saved.digests, current.digests | dict.fromkeys(changed_programs, ""))
    return FINGERPRINT_MISMATCH


def _rebuild_state(saved: SearchState, subjects: Sequence[Subject], directory: Path) -> SearchState | None:
    """Return a copy of a saved state that refers to this checkout, or None if the state does not fit the subjects."""
    state = saved.model_copy(deep=True)
    findings = [*state.findings, *(earlier.finding for earlier in state.earlier_findings)]
    numbers = {item.subject for items in (state.runs, findings, state.moments) for item in items}
    numbers |= {sighting.key.subject for sighting in state.sightings}
    first_workloads = {f"{number} {subject.first_workload}" for number, subject in enumerate(subjects)}
    if not numbers <= set(range(len(subjects))) or first_workloads & state.first_tries.keys():
        return None
    if any(finding.anchor is not None and finding.anchor >= len(state.sightings) for finding in state.findings):
        return None
    for items in (state.runs, findings, state.sightings):
        for item in items:
            item.folder = str(directory.parent / Path(item.folder).name)
    for executed in state.runs:
        subject = subjects[executed.subject]
        repeat = executed.due_repeat and fit_choice(executed.due_repeat, subject)
        executed.due_repeat = None if repeat is None or subject.why_impossible(repeat) else repeat
    for event in state.moments:
        choice = fit_choice(event.seen_in, subjects[event.subject])
        if choice is None or event.trigger.keys() not in ({"log"}, {"file", "is"}):
            return None
        event.seen_in = choice
    runs: list[tuple[int, DamageSighting | Version]] = [
        (sighting.key.subject, sighting) for sighting in state.sightings
    ]
    runs += [(found.subject, run) for found in findings for run in (found.best, found.reduction.smaller) if run]
    for number, run in runs:
        choice = fit_choice(run.choice, subjects[number])
        if choice is None or subjects[number].why_impossible(choice):
            return None
        run.choice = choice
    return state


def _add_regressions(resumption: Resumption, searches: Sequence[SearchState], subjects: Sequence[Subject]) -> None:
    """Add runs that repeat the most recent findings of the searches, which are listed newest first."""
    current = resumption.state
    rechecked = [earlier.finding.best.choice for earlier in current.earlier_findings if earlier.is_pending]
    seen: list[RunChoice] = []
    skipped = 0
    for state in searches:
        is_same = state.fingerprint == current.fingerprint or state.digests.get(SETTINGS) == current.digests[SETTINGS]
        # Every new search runs all flows first, so their findings need no runs of their own.
        for finding in (finding for finding in reversed(state.distinct_findings().values()) if not finding.is_final):
            if len(seen) == MAX_REGRESSIONS:
                break
            number, choice = next(_rebuild(finding.best.choice, finding.subject, subjects, not is_same), (0, None))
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
        findings = "1 earlier finding is" if skipped == 1 else f"{skipped} earlier findings are"
        resumption.notes.append(f"{findings} not tried again, because the selected cases do not allow the same run")


def _rebuild(
    saved: RunChoice, saved_subject: int, subjects: Sequence[Subject], has_campaign_changed: bool
) -> Iterator[tuple[int, RunChoice]]:
    """Yield the index of each subject that can repeat a saved run, with that run. Subjects with the same options come first."""
    options = saved.system_options

    def distance(number: int) -> tuple[bool, bool]:
        stated = subjects[number].system_options
        return any(options.get(key) != value for key, value in stated.items()), number != saved_subject

    for number in sorted(range(len(subjects)), key=distance):
        if subjects[number].short_name == saved.system:
            choice = fit_choice(saved, subjects[number], has_campaign_changed)
            if choice is not None and not subjects[number].why_impossible(choice):
                yield number, choice


def _seeds_to_repeat(finding: RealFinding, first_seed: int) -> list[int]:
    """Return seeds that have shown the finding: one if the finding occurred in every run, and otherwise two."""
    best = finding.best
    seeds = [seed for seed in best.showed if seed >= 0]
    if not (finding.changes and seeds):  # a reduced run has never been tried with the first seed
        seeds.insert(0, first_seed)
    return (seeds * 2)[: 1 if 0 < best.tried == len(best.showed) else 2]
