"""Generates the explored runs of a system description in virtual time.

The runs have the fault patterns of the search in real time (`rashomon.search.real.plan`), with fewer operations,
since each operation costs CPU time. A run depends only on its case and its seed, so it cannot use trigger events that earlier
runs revealed.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path

from rashomon.checking.history.operations import grouped
from rashomon.common.text import counted
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.load import campaign_entries
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import PATTERNS
from rashomon.search.real.subject import Entry, Subject, load_entry
from rashomon.simulation.generate.option_values import run_rng
from rashomon.simulation.updated import updated

# At this rate, evenly spread operations would never overlap, and replication would be complete before each read.
_FEW_CLIENTS = {"concurrency": 10, "rate_per_second": 20, "spread": 0.05}
# Many patient clients leave requests pending at an isolated replica, while the others continue to make progress.
_MANY_CLIENTS = {"concurrency": 30, "rate_per_second": 50, "timeout_seconds": 5}
_FIRST_PATTERN_EVERY = 4
_TWO_CPUS_EVERY = 7  # has no common factor with `_FIRST_PATTERN_EVERY`
_TWO_FAULTS_SHARE = 0.2
_NETWORKS: tuple[dict[str, float], ...] = ({}, {"jitter_ms": 5}, {"jitter_ms": 5})


class ExploredServers(RunSpec):
    """A case of a system description, together with the part of the campaign from which its runs are generated."""

    entry: str
    """The campaign entry, as JSON."""
    case_names: tuple[str, ...]
    """The names of the entry's cases that are explored. Their faults take turns."""


def server_entries(campaign: Path) -> list[Entry]:
    """Return the entries of a campaign or a system description for a simulated cluster, except scenarios."""
    entries = campaign_entries(campaign, is_simulated=True)
    return [{**entry, "cluster": "simulated"} for entry in entries if not entry.get("scenario")]


def explored_cases(entry: Entry, chosen: Sequence[RunSpec]) -> list[ExploredServers]:
    """Return a case for each workload among the `chosen` cases of an entry."""
    cases = [case for case in load_entry(entry) if case in chosen]
    by_workload = grouped(cases, lambda case: case.workload.name)
    explored = []
    for first, *others in by_workload.values():
        name = without_seed(first.case)
        if "faults" not in entry or any(other.nemesis != first.nemesis for other in others):
            name = name.removesuffix(f", {first.nemesis.name}")
        names = tuple(case.case for case in (first, *others))
        explored.append(ExploredServers(**{**dict(first), "case": name}, entry=json.dumps(entry), case_names=names))
    return explored


class _VirtualPlan(Plan):
    quiet_seconds = 2
    default_patterns = {name: pattern for name, pattern in PATTERNS.items() if pattern.once_for_seconds is None}
    """The longer patterns would cost minutes of CPU time each."""

    def entry_for(self, workload: str, seed: int) -> Entry:
        """Return the run for a seed. Every fourth run has the first fault pattern, and the others take turns."""
        subject = self.subject
        rng = run_rng(seed, "servers")
        if subject.require and seed % 2:
            return subject.campaign(subject.as_written(subject.cases[seed // 2 % len(subject.cases)], seed))
        number = (seed // 2 if subject.require else seed) - 1
        turn, position = divmod(number, _FIRST_PATTERN_EVERY)
        others = self.pattern_names[1:] or self.pattern_names
        pattern = others[(number - turn - 1) % len(others)] if position else self.pattern_names[0]
        run = self._run_of_pattern(workload, pattern, "light" if rng.random() < _TWO_FAULTS_SHARE else "short", rng)
        entry = subject.campaign(run.choice)
        clients = _FEW_CLIENTS if position else _MANY_CLIENTS
        entry["clients"] |= {**clients, **subject.stated_clients}
        if subject.networks:
            entry["simulation"] = rng.choice(_NETWORKS)
        if (number + 1) % _TWO_CPUS_EVERY:
            entry["simulation"] = {"cpus": 1, **entry.get("simulation", {})}
        return {**entry, "seeds": seed}


@lru_cache(maxsize=64)
def _plan(text: str, case_names: tuple[str, ...]) -> _VirtualPlan:
    entry = json.loads(text)
    cases = [case for case in load_entry(entry) if case.case in case_names]
    return _VirtualPlan(Subject({"workloads": cases[0].workload.name, **entry}, cases), seed=0)


def generate_server_run(case: ExploredServers, seed: int) -> RunSpec:
    """Return the run of a case for a seed."""
    entry = _plan(case.entry, case.case_names).entry_for(case.workload.name, seed)
    (run,) = load_entry(entry)
    workload = WORKLOADS[run.workload.name]
    # Where no read may be stale, waiting a minute for a missing write would not change the verdict.
    may_be_stale = (
        workload.is_eventual or workload.has_transactions() or workload.eventual_checker in run.checks.checkers
    )
    is_patient = run.patient_final_reads and bool(run.require or may_be_stale)
    expectation = Expectation.from_spec(case).as_spec_fields()
    return updated(run, campaign=case.campaign, patient_final_reads=is_patient, **expectation)


def describe_server_search(case: ExploredServers) -> str:
    """Say how many fault patterns the exploration of a case tries."""
    return (
        f"{case.case}: virtual time, {counted(len(_plan(case.entry, case.case_names).pattern_names), 'fault pattern')}"
    )
