"""Decides where a simulated exploration starts, from the `explore.json` files of the campaign's earlier explorations.

Each invocation writes only its own file, so explorations that run at the same time cannot damage each other's state.
An exploration that is still running has reserved the seeds that it may use. Only numbers are taken from these files.

A case keeps its 20 most recently failed seeds, also after a fix, and runs them in addition to `--runs`. A search is
recognized by the content of its campaign, its modules and its description, but not by the installed libraries.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Literal

from pydantic import BaseModel, Field

from rashomon.common.files import is_locked
from rashomon.harness.runs.directories import campaign_directory
from rashomon.harness.sources import files_of_system, hash_command, source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.search.saved_searches import (
    SETTINGS,
    Digests,
    describe_changes,
    describe_retried_seeds,
    digest_classes,
    digest_file,
    digest_settings,
    read_searches,
)
from rashomon.simulation.explore.exploration import CaseStart
from rashomon.simulation.generate.run import GENERATOR_VERSION

MAX_REGRESSION_SEEDS = 20
"""For each case, this many of the most recently failed seeds are tried again."""

_Seed = Annotated[int, Field(ge=0)]


class _SavedSeed(BaseModel):
    seed: _Seed


class _SavedCase(BaseModel):
    case: str
    findings: list[_SavedSeed] = []
    failed: list[_SavedSeed] = []
    failing_seeds: list[_Seed] = []
    next_seed: _Seed = 0
    reserved_until: _Seed = 0
    generator: int = 1
    digests: Digests | None = None
    """None if the exploration cannot be resumed, because `--seed` chose its seeds or an earlier version saved it."""

    @property
    def seeds_to_retry(self) -> list[int]:
        return self.failing_seeds or [run.seed for run in (*self.findings, *self.failed)]


class _SavedExploration(BaseModel):
    format: Literal[1]
    cases: list[_SavedCase]


def find_starts(cases: Sequence[RunSpec], results: Path) -> tuple[list[CaseStart], list[str]]:
    """Return where each case starts, and sentences that explain this to the user."""
    directory = campaign_directory(results, cases[0].campaign)
    explorations, notes = read_searches(directory, "explore.json", _SavedExploration.model_validate_json)
    saved_by_name: dict[str, list[_SavedCase]] = {}
    for path, exploration in explorations:
        is_running = is_locked(path)
        for saved in exploration.cases:
            if is_running:
                saved.next_seed = max(saved.next_seed, saved.reserved_until)
            saved_by_name.setdefault(saved.case, []).append(saved)
    starts = []
    for case in cases:
        start, phrases = _start_of(case, saved_by_name.get(case.case, []))
        starts.append(start)
        notes += [f"{case.case}: {phrase}" for phrase in phrases]
    return starts, notes


def _start_of(case: RunSpec, earlier: Sequence[_SavedCase]) -> tuple[CaseStart, list[str]]:
    """Return the start of a case, and phrases that explain it. `earlier` has the case's explorations, newest first."""
    digests = {SETTINGS: digest_settings(case.model_dump(mode="json", exclude_defaults=True)), **digest_classes([case])}
    if command := case.system.command:
        digests["the program"] = hash_command(command)
    if description := source_of(case.system.name).copied_file:
        digests |= {file.name: digest_file(file) for file in files_of_system(description)}
    failed = tuple(dict.fromkeys(seed for saved in earlier for seed in saved.seeds_to_retry))[:MAX_REGRESSION_SEEDS]
    first_seed = max([case.seed, *(saved.next_seed for saved in earlier if saved.digests == digests)])
    known = [saved.digests for saved in earlier if saved.digests is not None]
    phrases = [describe_retried_seeds(failed)] if failed else []
    current = {seed for saved in earlier if saved.generator == GENERATOR_VERSION for seed in saved.seeds_to_retry}
    if outdated := tuple(seed for seed in failed if seed not in current):
        listed = ", ".join(map(str, outdated))
        phrases.append(
            f"another version of Rashomon generated other runs from the seeds that failed ({listed}); to test a fix, use "
            "`rashomon replay` on the saved runs"
        )
    if first_seed > case.seed:
        phrases.append(f"resuming at seed {first_seed}; use --seed to choose the seeds yourself")
    elif known and digests not in known:
        phrases.append(
            f"cannot resume, because {describe_changes(known[0], digests)}; starting again at seed {first_seed}"
        )
    return CaseStart(first_seed, failed, digests, outdated), phrases
