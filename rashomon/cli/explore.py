"""`rashomon explore`: searches in real time (`explore_real.py`) or in virtual time (`explore_simulated.py`)."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from rashomon.cli.options import (
    MINUTES_UP_TO_A_WEEK,
    campaign_or_system_argument,
    executor_option,
    keep_data_option,
    loading_campaign,
    only_option,
    results_option,
)
from rashomon.cli.output.json_document import json_option, json_output
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.campaign.load import campaign_entries, cluster_names, names_external_system
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import RunSpec
from rashomon.search.budget import ExplorationBudget

_SERVER_MINUTES = 10.0


@click.command("explore")
@campaign_or_system_argument
@click.option("--runs", "--times", "runs", type=click.IntRange(1, 100_000_000), metavar="N",
              help="Stop after N runs of each case. Simulated regression seeds are not counted.")  # fmt: skip
@click.option("--minutes", type=MINUTES_UP_TO_A_WEEK, metavar="M",
              help="End within M minutes. In virtual time, start no run after that. Default: 10 for external systems, "
              "otherwise 1, and no limit if --runs is given.")  # fmt: skip
@click.option("--cluster", type=click.Choice(["docker", "simulated"]),
              help="`docker` searches a protocol or a Compose project in containers. `simulated` runs the servers of an "
              "external system in virtual time, where each finding can be replayed and shrunk.")  # fmt: skip
@click.option("--jobs", type=click.IntRange(1, 1024), metavar="N",
              help="The most runs at a time. Default: one per core in virtual time. In real time, as many as the free CPU "
              "time and memory allow.")  # fmt: skip
@executor_option
@click.option("--seed", type=click.IntRange(min=0), metavar="N",
              help="Ignore earlier explorations, and start with this seed. Later simulated runs use N+1, N+2, "
              "and so on.")  # fmt: skip
@only_option
@click.option("--keep-going", is_flag=True,
              help="Keep exploring a simulated case after its first finding. By default, the case stops there.")  # fmt: skip
@results_option
@keep_data_option
@json_option
@click.option("--dry-run", is_flag=True, help="Print the settings of the first runs, without running anything.")
def explore_command(
    campaign: Path,
    runs: int | None,
    minutes: float | None,
    cluster: str | None,
    jobs: int | None,
    executor: str,
    seed: int | None,
    only: str | None,
    keep_going: bool,
    results: Path,
    print_json: bool,
    dry_run: bool,
) -> None:
    """Search for violations in many randomized runs of CAMPAIGN.

    CAMPAIGN is a campaign file, the name of a built-in campaign, or a system description.

    \b
    System              Time     What the search varies
    protocol            virtual  faults, delays, options and the cluster's size
      in containers     real     workloads and fault patterns
    Maelstrom program   virtual  faults, delays, load and the cluster's size
    external system     real     workloads, fault sequences and crash points
      with --cluster    virtual  workloads and fault patterns
    application         real     also a fault at each message of a request
    flows, recording    real     overlapping and interrupted requests

    Each kind of finding is saved with the command that repeats it: in virtual time as a run that repeats exactly, and in
    real time as a reduced campaign. Unless you pass --seed, the search resumes: it first tries the seeds that failed
    before, and then new seeds.

    If CAMPAIGN runs in real time, the search also writes an analysis that you can send to others. report.html has the
    findings with their proofs and the consistency report, and summary.md has the findings as text for an issue tracker.

    Examples:

    \b
    # Search your own system, on real processes or in virtual time.
    rashomon explore my-store.yaml --minutes 30
    rashomon explore my-store.yaml --cluster simulated
    # Search a program, with the campaign that `rashomon maelstrom test` saved.
    rashomon explore results/maelstrom-lin-kv/campaign.yaml
    # Explore a built-in protocol. The campaign is also called "explore".
    rashomon explore explore --only raft --runs 10000 --keep-going
    # Repeat the run with one particular seed.
    rashomon explore explore --only raft --seed 1742 --runs 1
    # Find seeded bugs.
    rashomon explore explore-bugs --runs 500 --json

    Exit codes: 0 as expected, 1 an unexpected violation (or an expected one was not found), 2 unknown, 3 bad input, 4 a
    run failed, 130 interrupted.
    """
    from rashomon.harness.report.junit import entries_of  # slow to import

    with json_output("explore", print_json) as fields, entries_of(campaign):
        with loading_campaign(campaign, results, dry_run):
            entries = _real_entries(campaign, cluster)
            cases = _cases_in_virtual_time(campaign, entries, only, cluster, dry_run)
            if cases is None:
                from rashomon.cli.explore_real import MINUTES, explore_real, select_subjects  # not on Windows

                subjects = select_subjects(campaign, entries, only, dry_run)
        if cases is None:
            budget = ExplorationBudget(runs, MINUTES if runs is None and minutes is None else minutes)
            code = explore_real(
                campaign, subjects, only, budget, seed, results, fields, dry_run=dry_run, jobs=jobs, executor=executor
            )
            sys.exit(code)
        from rashomon.cli.explore_simulated import explore_simulated, print_planned  # imports the simulator

        if dry_run:
            print_planned(cases, seed, fields)
            return
        default_minutes = _SERVER_MINUTES if cases[0].cluster_kind.runs_servers else 1.0
        budget = ExplorationBudget(runs, default_minutes if runs is None and minutes is None else minutes, keep_going)
        sys.exit(
            explore_simulated(cases, campaign, budget, seed, results, fields, jobs=jobs, executor=executor, only=only)
        )


def _real_entries(campaign: Path, cluster: str | None) -> list[dict[str, Any]]:
    """Return the entries of a campaign that has an external system or asks for containers, and otherwise an empty list."""
    names = CLUSTER_KINDS.keys() & ([cluster] if cluster else cluster_names(campaign))
    if any(CLUSTER_KINDS[name].needs_docker for name in names):
        return [entry | {"cluster": cluster} if cluster else entry for entry in campaign_entries(campaign, False)]
    return campaign_entries(campaign, cluster is not None) if names_external_system(campaign) else []


def _cases_in_virtual_time(
    campaign: Path, entries: Sequence[dict[str, Any]], only: str | None, cluster: str | None, dry_run: bool
) -> Sequence[RunSpec] | None:
    """Return the selected cases, ready to be simulated, or None if the campaign must be explored in real time.

    `entries` are the result of `_real_entries`.
    """
    if any(CLUSTER_KINDS[cluster or entry.get("cluster", "local")].needs_docker for entry in entries):
        return None
    systems = [entry["systems"] for entry in entries]
    sources = [source_of(next(iter(system)) if isinstance(system, dict) else system) for system in systems]
    if not all(source.is_python_class or source.cluster_kind("simulated", {}).runs_programs for source in sources):
        if not all(CLUSTER_KINDS[cluster or entry.get("cluster", "local")].is_simulated for entry in entries):
            return None
        from rashomon.cli.explore_servers import load_server_cases  # imports the simulation

        return load_server_cases(campaign, only)
    from rashomon.cli.explore_simulated import prepare_cases  # imports the simulator

    return prepare_cases(campaign, only, dry_run)
