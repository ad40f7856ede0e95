"""`rashomon run`: runs the cases of a campaign one after the other, and prints progress, verdicts and a table."""

from __future__ import annotations

import math
import shlex
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Literal

import click
from rich.console import Console

from rashomon.cli.options import (
    MINUTES_UP_TO_A_WEEK,
    SECONDS,
    campaigns_argument,
    cluster_option,
    executor_and_jobs,
    executor_option,
    interruptible,
    keep_data_option,
    loading_campaign,
    only_option,
    results_option,
    select_cases,
    verbose_option,
)
from rashomon.cli.output.json_document import JsonFields, json_option, json_output
from rashomon.cli.output.terminal import console, print_plain
from rashomon.common.errors import (
    EXIT_AS_EXPECTED,
    BadInput,
)
from rashomon.common.text import counted
from rashomon.faults.targets import targets_in
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.listing import campaign_files
from rashomon.harness.campaign.load import (
    REGRESSIONS,
    Overrides,
    describes_system,
    is_regression_test,
    load_campaign,
    load_description,
    reject_ignored_overrides,
)
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.run_result import RunResult
from rashomon.harness.sources import source_of
from rashomon.harness.spec.run import MAX_PROGRAM_REPLICAS, RunSpec
from rashomon.harness.systems.by_name import make_system


@click.command("run")
@campaigns_argument
@click.option("--expect", type=click.Choice(["valid"]),
              help="Replace the expectation of every case, so that a finding fails if it recurs.")  # fmt: skip
@click.option("--minutes", type=MINUTES_UP_TO_A_WEEK, metavar="MINUTES",
              help="The time for all runs together. Default: no limit.")  # fmt: skip
@click.option("--repeats", type=click.IntRange(min=1), metavar="N",
              help="The conclusive repeats that each finding needs. Default: 6 to 11, by its rate.")  # fmt: skip
@cluster_option
@click.option("--seed", type=click.IntRange(min=0), metavar="N", help="Run every case once, with this random seed.")
@click.option("--duration", type=SECONDS, metavar="SECONDS",
              help="How long clients send operations and faults are injected in each case.")  # fmt: skip
@click.option(
    "--replicas",
    type=click.IntRange(1, MAX_PROGRAM_REPLICAS),
    metavar="N",
    help="The number of replicas in each cluster.",
)
@only_option
@executor_option
@results_option
@keep_data_option
@click.option("--story/--no-story", default=None,
              help="Print every step of each scenario. Default: only if at most two scenarios run.")  # fmt: skip
@verbose_option
@json_option
@click.option("--dry-run", is_flag=True, help="Print the cases with all defaults filled in, without running anything.")
def run_command(
    campaigns: Sequence[Path],
    expect: Literal["valid"] | None,
    minutes: float | None,
    repeats: int | None,
    cluster: Literal["local", "docker", "simulated"] | None,
    seed: int | None,
    duration: float | None,
    replicas: int | None,
    only: str | None,
    executor: str,
    results: Path,
    story: bool | None,
    print_json: bool,
    dry_run: bool,
) -> None:
    """Run every case of CAMPAIGN: start a cluster, inject faults while clients send operations, and check the history.

    CAMPAIGN is a YAML file, or the name of a built-in campaign from `rashomon list campaigns`. It can also be a system
    description, which runs once without faults, by default on three replicas.

    Several campaigns, or a directory of campaigns, run as one. With `--expect valid`, the findings that `rashomon explore` has
    saved are regression tests: each is repeated as often as its rate of recurrence requires. The exit code is 1 if a finding
    recurs, and 2 if a finding has had too few conclusive repeats. A directory includes its subdirectories.

    Press Ctrl-C once to end the run early: faults are healed, the cluster is stopped, and the recorded history is
    checked. Press it again to skip the checks.

    Examples:

    \b
    rashomon run quickstart
    rashomon run quickstart --only multi-paxos --duration 60 --seed 7
    rashomon run quickstart --cluster simulated
    rashomon run partitioned --only "a single coordinator"
    rashomon run multi-paxos --dry-run
    rashomon run findings/ --expect valid

    Exit codes: 0 as expected, 1 an unexpected violation (or an expected one was not found), 2 unknown, 3 bad input, 4 a
    run failed, 130 interrupted.
    """
    overrides = Overrides(cluster=cluster, seed=seed, duration_seconds=duration, replicas=replicas)
    deadline = time.monotonic() + 60 * (minutes or math.inf)
    campaign = campaigns[0]
    has_several_files = len(campaigns) > 1 or campaign.is_dir()
    is_combined = bool(expect or minutes or repeats or has_several_files or is_regression_test(campaign))
    with json_output("run", print_json) as fields:
        if is_combined and executor != "processes":
            raise BadInput("--executor needs a single campaign file that is not a regression test, and no --minutes")
        source = Path(REGRESSIONS) if is_combined else campaign
        with loading_campaign(source, results, dry_run):
            files = campaign_files(campaigns, results) if is_combined else []
            if is_combined:
                from rashomon.harness.runs.regressions import load_repeated, run_in_turns  # slow to import

                repeated = load_repeated(files, overrides, expect, repeats)
                all_cases = [item.case for item in repeated.values()]
            else:
                is_description = describes_system(campaign)
                load = load_description if is_description else load_campaign
                all_cases = load(campaign, overrides)
            reject_ignored_overrides(overrides, all_cases)
            cases = select_cases(all_cases, only)
        if dry_run:
            fields["planned"] = [case.model_dump(mode="json") for case in cases]
            for case in cases:
                click.echo(f"--- # {case.case}")
                click.echo(case.without_symptoms().as_yaml(), nl=False)
            return
        from rashomon.cli.campaign import run_campaign  # slow to import, and not needed by --dry-run
        from rashomon.harness.report.junit import entries_of
        from rashomon.harness.runs.campaign_junit import forget_removed_cases, starting

        click.get_current_context().with_resource(entries_of(source))
        forget_removed_cases(all_cases, results, keeps_other_seeds=seed is not None, combined_files=files)
        with starting(cases, results):
            check_requirements(cases)
        with interruptible() as interrupt, executor_and_jobs(executor, None) as (workers, _):
            if is_combined:
                schedule = partial(run_in_turns, repeated, deadline)
                sys.exit(run_campaign(cases, results, interrupt, stories=story, fields=fields, schedule=schedule))
            rerun = partial(_rerun_command, campaign, overrides)
            code = run_campaign(cases, results, interrupt, workers, story, fields, rerun)
            if (
                code == EXIT_AS_EXPECTED
                and any(map(_is_external, cases))
                and all(case.expect == "valid" for case in cases)
            ):
                _print_next_steps(console(), campaign, cases, is_description)
            elif _has_real_finding(cases, fields):
                from rashomon.cli.explore_servers import offer_virtual_time  # slow to import

                offer_virtual_time(console(), campaign, only)
            elif not interrupt.is_set():
                _suggest_more_tries(console(), cases, fields["runs"])
            sys.exit(code)


def _rerun_command(campaign: Path, overrides: Overrides, result: RunResult) -> str:
    """Return the command that runs one case of the campaign again, in any checkout."""
    from rashomon.cli.output.ci import campaign_name  # slow to import
    from rashomon.harness.runs.campaign import CHECK_CASE

    is_case = not result.case.startswith(CHECK_CASE)
    options = {
        "--only": without_seed(result.case) if is_case else None,
        "--seed": result.seed if is_case else None,
        "--cluster": overrides.cluster,
        "--duration": overrides.duration_seconds,
        "--replicas": overrides.replicas,
    }
    words = [word for option, value in options.items() if value is not None for word in (option, str(value))]
    return shlex.join(["rashomon", "run", campaign_name(campaign), *words])


def _has_real_finding(cases: Sequence[RunSpec], fields: JsonFields) -> bool:
    """Return whether a campaign of system descriptions ran in real time, and had a violation that it did not expect.

    A finding does not count if its power loss left a state that a search in virtual time does not try.
    """
    is_real = all(source_of(case.system.name).copied_file and not case.cluster_kind.is_simulated for case in cases)
    failed = (run for run in fields["runs"] if run["verdict"] == "violation" and not run["as_expected"])
    crashes = (finding.get("crash") for run in failed for check in run["checks"] for finding in check["findings"])
    return is_real and not all(crash and crash["states"] for crash in crashes)


def _suggest_more_tries(out: Console, cases: Sequence[RunSpec], runs: Sequence[JsonFields]) -> None:
    """Print the command that repeats a run in real time, if the campaign of a finding has not shown its violation."""
    is_finding = all(case.until_violation and not case.cluster_kind.is_simulated for case in cases)
    if is_finding and runs and all(run["verdict"] == "valid" for run in runs):
        out.print("The finding did not recur. It may depend on timing, and need several tries:")
        command = shlex.join(["rashomon", "replay", runs[-1]["directory"], "--times", "10"])
        print_plain(out, f"  {command}")


def _is_external(case: RunSpec) -> bool:
    """Return whether the case tests something other than a built-in protocol."""
    return source_of(case.system.name).is_external or case.cluster_kind.runs_programs


def _depends_on_seed(case: RunSpec) -> bool:
    """Return whether the seed chooses anything in a run: operations, faults or simulated delays."""
    has_faults = bool(case.nemesis.streams or case.scenario)
    return has_faults or not case.clients.idle or case.cluster_kind.is_simulated


def _print_next_steps(out: Console, campaign: Path, cases: Sequence[RunSpec], is_description: bool) -> None:
    """Explain that a few valid runs prove little about the user's system, and print a command that searches further."""
    name = shlex.quote(str(campaign))
    if is_description:
        out.print("This run had no faults. To search for bugs:")
        print_plain(out, f"  rashomon explore {name}")
        return
    if not any(map(_depends_on_seed, cases)):
        return
    seed = max(case.seed for case in cases) + 1
    out.print(
        f"{counted(len(cases), 'run')} without a violation {'proves' if len(cases) == 1 else 'prove'} little, because many "
        "bugs appear in only some runs. To keep testing until the first violation:",
        markup=False,
    )
    command = f"for seed in $(seq {seed} {seed + 19}); do rashomon run {name} --seed $seed || break; done"
    if all(case.cluster_kind.runs_servers for case in cases):
        command = f"rashomon explore {name} --cluster simulated"
    elif all(case.cluster_kind.is_simulated for case in cases):
        command = f"rashomon explore {name} --minutes {1 if cases[0].cluster_kind.has_virtual_time else 10}"
    print_plain(out, f"  {command}")
    choices = [choice for case in cases for choice in case.nemesis.choices]
    targets = {target for choice in choices for target in targets_in(choice.options)}
    leader_roles = {make_system(case.system.name).leader_role for case in cases} - {None}
    if leader_roles and not targets & {"leader", "primary", *leader_roles}:
        out.print(
            "  Also try isolating the leader: `faults: {partition: {shape: isolate, target: leader}}`", markup=False
        )
