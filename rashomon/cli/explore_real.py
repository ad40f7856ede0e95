"""`rashomon explore` for external systems: opens or resumes a search, runs it, and prints its summary."""

from __future__ import annotations

import shlex
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

import click
import yaml
from rich.console import Console
from rich.markup import escape

from rashomon.checking.history.operations import grouped
from rashomon.cli.check_client import PrintedClientCheck, check_new_clients
from rashomon.cli.options import executor_and_jobs, interruptible, select_cases
from rashomon.cli.output.analysis_files import keep_findings, write_analysis
from rashomon.cli.output.ci import (
    announce_exploration,
    campaign_name,
    forget_removed_explorations,
    publish_blocked,
    publish_exploration,
    stored_proof,
    verdict_text,
)
from rashomon.cli.output.consistency import print_consistency
from rashomon.cli.output.flow_findings import FlowPrinter
from rashomon.cli.output.json_document import JsonFields
from rashomon.cli.output.real_findings import FindingPrinter, describe_example, repeat_command
from rashomon.cli.output.real_progress import describe_failures, headline_of
from rashomon.cli.output.real_runs import SearchPrinter
from rashomon.cli.output.terminal import console, print_line, print_plain
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_RUN_FAILED, BadInput
from rashomon.common.files import locked
from rashomon.common.text import capitalize, counted
from rashomon.faults.membership import without_requirements
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.diagnosis.acceptance.entries import summarize_accepted
from rashomon.harness.diagnosis.consistency import consistency_as_json
from rashomon.harness.outcome import CommandOutcome
from rashomon.harness.report.job_summary import JobSummary, SummaryRow, SummarySection
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.runs.directories import campaign_directory, make_results_directory
from rashomon.harness.sources import short_name, source_of
from rashomon.search.analysis.finding_summary import FindingSummary
from rashomon.search.analysis.invocation import with_invocation
from rashomon.search.analysis.summary import SearchSummary, summarize_state
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.accepted_repeats import repeats_of_accepted
from rashomon.search.real.estimate import predict_trials
from rashomon.search.real.preliminary import PreliminaryCluster
from rashomon.search.real.resume import STATE, Resumption, find_resumption, new_state, save_state, start_search
from rashomon.search.real.runner import SearchRunner
from rashomon.search.real.search import Search
from rashomon.search.real.subject import Entry, Subject, load_entry, make_subjects
from rashomon.search.saved_searches import describe_retried_seeds

MINUTES = 10.0
_PLANNED_RUNS = 8  # the number of runs that --dry-run prints by default
_LOCK_SECONDS = 60.0


def explore_real(
    campaign: Path,
    subjects: Sequence[Subject],
    only: str | None,
    budget: ExplorationBudget,
    seed: int | None,
    results: Path,
    fields: JsonFields,
    *,
    dry_run: bool,
    jobs: int | None = None,
    executor: str = "processes",
) -> int:
    """Explore external systems, and return the exit code. `campaign` is a campaign file or a system description."""
    began = time.monotonic()
    out = console(quiet=dry_run)
    if executor != "processes":
        _require_movable_clusters(subjects)
    if jobs not in (None, 1):
        _require_separate_clusters(subjects)
    first = subjects[0].cases[0]
    title = f"rashomon explore {first.campaign}"
    if dry_run:
        search = Search(subjects, new_state(subjects, first.seed if seed is None else seed))
        fields["planned"] = []
        trials = (trial for trial in predict_trials(search, budget.runs) if trial.purpose != "values")
        for number, trial in enumerate(islice(trials, budget.runs or _PLANNED_RUNS)):
            entry = search.campaign_of(trial)
            fields["planned"].append(entry)
            if number:
                click.echo("---")
            click.echo(f"# run {number + 1}: {trial.phase}")
            click.echo(yaml.safe_dump(entry, sort_keys=False, default_flow_style=None, width=120), nl=False)
        return EXIT_AS_EXPECTED
    names = [subject.name for subject in subjects]
    forget_removed_explorations(first.campaign, names, only, results, spared="explore.json")
    announce_exploration(first.campaign, names, results)
    check_requirements([case for subject in subjects for case in subject.cases])
    preliminary = PreliminaryCluster()
    with executor_and_jobs(executor, jobs) as (remote, _), interruptible() as interrupt, closing(preliminary):
        code, client_bugs = check_new_clients(
            out, [subject.case_for_client_check for subject in subjects], results, interrupt, preliminary
        )
        if code:
            publish_blocked(title, code, campaign_directory(results, first.campaign), fields)
            return code
        with _open_search(subjects, seed, results, is_selection=only is not None) as (directory, resumption):
            regressions = [*resumption.regressions, *repeats_of_accepted(subjects, campaign)]
            search = Search(subjects, resumption.state, regressions)
            runs_before = len(resumption.state.runs)
            findings_before = len(resumption.state.findings)
            search.state.set_aside_earlier_doubts()
            notes = _describe_start(resumption)
            _print_plan(out, search, budget, notes)
            flows = FlowPrinter(out, search)
            failures = 0
            try:
                display = SearchPrinter(out, search, flows, interrupt)
                runner = SearchRunner(
                    display,
                    search,
                    budget,
                    directory,
                    results,
                    interrupt,
                    client_bugs,
                    jobs,
                    remote,
                    preliminary,
                    began,
                    keep_findings=partial(keep_findings, search, directory),
                )
                if failures := runner.run():
                    out.print(
                        f"[bold red]{describe_failures(failures)}[/]: fix that first. If the system is a single server, "
                        "use a campaign with `replicas: 1`."
                    )
                for finding in search.state.real_findings.values():
                    finding.headline = headline_of(finding)
                save_state(directory, search.state, search.subjects)
            finally:
                outcome = search.outcome(interrupt.is_set(), EXIT_RUN_FAILED if failures else 0)
                fields.update(_json_fields(search), campaign=first.campaign, verdict=outcome.verdict)
                fields.update(directory=str(directory), resume_notes=notes, interrupted=interrupt.is_set())
                summary = summarize_state(search.state, dict(enumerate(names)))
                fields["consistency"] = consistency_as_json(summary.tables)
    summary = with_invocation(summary, search, runs_before, findings_before)
    fields["untried"] = summary.untried
    printer = FindingPrinter(out, summary, search, directory, campaign)
    printer.print_remaining(flows)
    if not interrupt.is_set():
        client_bugs |= _check_clients_after(out, search, results)
    _print_summary(out, summary, outcome)
    print_consistency(out, summary.tables, summary.untried)
    _print_resumption(out, search, directory)
    printer.print_list()
    job = _job_summary(title, summary, search, directory, campaign)
    untried = [*summary.untried, *flows.notes]
    job.notes += [outcome.describe_exit_code(), *summary.changes, *notes, *summary.remarks, *summary.advice, *untried]
    remarks = [*outcome.describe_set_aside(), *summary.remarks]
    if client_bugs:
        advice = f" of {', '.join(map(short_name, client_bugs))} first: it failed `rashomon check-client`."
        out.print(f"[yellow]Check the client[/]{escape(advice)}")
        job.notes.append(f"Check the client{advice}")
        remarks.append(f"Check the client{advice}")
    if failures:
        fields["error"] = f"{describe_failures(failures)}: {search.state.runs[-1].reason}"
        job.sections.append(SummarySection("The search failed", fields["error"].splitlines()))
        remarks.append(f"The search ended early, because {describe_failures(failures)}.")
    elif interrupt.is_set():
        remarks.append("The search was interrupted.")
    summary = replace(summary, remarks=remarks, untried=untried)
    page, markdown, levels = write_analysis(search, summary, directory, campaign, job)
    print_plain(out, *levels)
    code = publish_exploration(job, outcome, directory, first.campaign, fields, markdown)
    if outcome.verdict == "violation" and not _needs_real_time(search):
        from rashomon.cli.explore_servers import offer_virtual_time  # imports the simulation

        offer_virtual_time(out, campaign, only)
    print_plain(out, "", outcome.describe_exit_code(), *(f"  {line}" for line in summary.changes))
    if page:
        print_plain(out, f"analysis: {page}")
    return code


def _needs_real_time(search: Search) -> bool:
    """Return whether all findings have partly written files or ballast, which a search in virtual time does not try."""
    choices = [finding.best.choice for finding in search.state.distinct_findings().values()]
    return bool(choices) and all(choice.has_partial_writes or choice.ballast_mib for choice in choices)


def _check_clients_after(out: Console, search: Search, results: Path) -> dict[str, str]:
    """Check the clients that could have caused a finding. Return the bug of each faulty client by its system."""
    runs = [
        read_results(directory, []) for finding in search.state.findings if (directory := Path(finding.folder)).is_dir()
    ]
    cases = [case for plan in search.plans for case in plan.subject.cases]
    with interruptible() as interrupt:
        return PrintedClientCheck(out, results, interrupt).check_after(runs, cases)


def _require_movable_clusters(subjects: Sequence[Subject]) -> None:
    for subject in subjects:
        if not subject.has_movable_clusters:
            raise BadInput(
                f"{subject.name} cannot run on other machines, because a worker needs a description with `run` or `start`, "
                "and cannot use containers or a cluster that is already running: remove --executor"
            )
    if not any(subject.workloads for subject in subjects):
        raise BadInput("this search has only flows, which always run on this machine: remove --executor")


def _require_separate_clusters(subjects: Sequence[Subject]) -> None:
    for subject in subjects:
        if not subject.starts_local_clusters:
            raise BadInput(
                f"the runs of {subject.name} execute one at a time, because only a description with `run` or `start` can have "
                "several clusters at once: remove --jobs"
            )


@contextmanager
def _open_search(
    subjects: Sequence[Subject], seed: int | None, results: Path, is_selection: bool
) -> Iterator[tuple[Path, Resumption]]:
    """Choose the search to resume, or create a new search. Its directory stays locked within the block."""
    campaign = subjects[0].cases[0].campaign
    with ExitStack() as stack:
        with locked(
            campaign_directory(results, campaign), _LOCK_SECONDS
        ):  # two invocations must not choose the same search
            if seed is None:
                resumption = find_resumption(subjects, results, is_selection=is_selection)
            else:
                resumption = start_search(subjects, seed, results)
            directory = resumption.directory or make_results_directory(results, campaign, "explore")
            stack.enter_context(locked(directory))
        yield directory, resumption


def _describe_start(resumption: Resumption) -> list[str]:
    """Return sentences that say whether a search is resumed, and which runs come first."""
    notes = list(resumption.notes)
    if resumption.state.runs:
        notes.append(f"resuming after {counted(resumption.state.run_count, 'run')}; use --seed to start a new search")
    elif notes and resumption.directory is None:
        notes.append("starting a new search; the files of earlier searches are kept")
    if pending := sum(earlier.is_pending for earlier in resumption.state.earlier_findings):
        notes.append(f"first repeating {counted(pending, 'finding')} from before the change")
    if resumption.regressions:
        notes.append(describe_retried_seeds(trial.choice.seed for trial in resumption.regressions))
    return notes


def _json_fields(search: Search) -> dict[str, Any]:
    """Return the state for `--json`, which has its own format number, and gives the run of each finding as a campaign."""
    fields = search.state.model_dump(mode="json", exclude={"format"})
    for finding, dumped in zip(search.state.findings, fields["findings"], strict=True):
        dumped["best"]["entry"] = search.subjects[finding.subject].campaign(finding.best.choice)
    return fields


def select_subjects(campaign: Path, entries: Sequence[Entry], only: str | None, is_quiet: bool) -> list[Subject]:
    """Return the external systems among the entries of a campaign. Raises `BadInput` if there is none."""
    cases = [case for entry in entries if not entry.get("scenario") for case in load_entry(entry)]
    chosen = select_cases(cases, only) if cases else []
    subjects = make_subjects(entries, lambda case: only is None or case in chosen)
    external = [
        subject
        for subject in subjects
        if subject.cases[0].cluster_kind.needs_docker or not source_of(subject.cases[0].system.name).is_python_class
    ]
    if not external:
        raise BadInput(
            f"{campaign}: no case tests an external system without a scenario; put simulated systems into a separate campaign"
        )
    if others := dict.fromkeys(subject.name for subject in subjects if subject not in external):
        note = f"Skipped: {', '.join(others)}. Simulated systems need a separate campaign."
        console(quiet=is_quiet).print(note, markup=False)
    return external


def _print_plan(out: Console, search: Search, budget: ExplorationBudget, notes: Sequence[str]) -> None:
    limits = [counted(budget.runs, "run")] if budget.runs is not None else []
    limits += [f"{budget.minutes:g} min"] if budget.minutes is not None else []
    name = search.plans[0].subject.cases[0].campaign
    out.print(f"[bold]explore {escape(name)}[/]  real replicas, {' or '.join(limits)}, seed {search.state.seed}")
    print_plain(out, *(f"  {note}" for note in notes))
    for number, plan in enumerate(search.plans):
        subject = plan.subject
        within = ", limited to the campaign's faults" if "faults" in subject.entry else ""
        faults = f"{counted(len(plan.pattern_names), 'fault pattern')}{within}"
        kinds = Counter(subject.kind_of_flow(options["flow"]) for options in subject.flow_options)
        parts = [counted(total, kind) for kind, total in kinds.items()]
        if subject.workloads:
            parts += [", ".join(subject.workloads), faults]
        out.print(f"  {subject.name}: {'; '.join(parts)}", markup=False)
        reasons = plan.reason_by_skipped_pattern
        for reason, patterns in grouped(reasons, reasons.__getitem__).items():
            skipped = ", ".join(map(plan.describe, patterns))
            print_line(out, f"skipped: {skipped} ({without_requirements(reason)})", "dim", "  ")
        if problem := search.points.why_unavailable(number):
            print_line(out, f"skipped: crash points ({problem})", "dim", "  ")


def _print_summary(out: Console, summary: SearchSummary, outcome: CommandOutcome) -> None:
    out.print(f"\n{summary.total}")
    for sentence in (*outcome.describe_set_aside(), *summary.remarks, *summary.advice):
        out.print(sentence, markup=False)
    for tally in outcome.tallies:
        if tally.mismatch:
            out.print(f"[bold red]Unexpected result[/] for {escape(tally.name)}: {escape(tally.mismatch)}.")
        elif tally.verdict == "unknown":
            out.print(f"[yellow]The verdict for {escape(tally.name)} is unknown[/]: {escape(tally.reason)}")


def _print_resumption(out: Console, search: Search, directory: Path) -> None:
    state = search.state
    out.print()
    if state.real_findings or not Search.is_finished(search.subjects, state):  # it repeats these findings first
        untried = len(search.patterns.untried_patterns())
        rest = f", with {counted(untried, 'untried fault pattern')}," if untried else ""
        print_plain(out, f"The next invocation resumes{rest} from {directory / STATE}")
    else:
        out.print("The next invocation starts a new search.")


def _job_summary(title: str, summary: SearchSummary, search: Search, directory: Path, campaign: Path) -> JobSummary:
    """Return the Markdown summary, which has a row for each system and a section for each finding."""
    job = JobSummary(title, ("System", "Verdict", "Runs", "Valid runs", "Anomalies"), consistency=summary.tables)
    for tally in (system.tally for system in summary.systems.values()):
        cells = (
            tally.name,
            verdict_text(tally),
            f"{tally.runs:,}",
            f"{tally.counts['valid']:,}",
            ", ".join(tally.anomalies),
        )
        job.rows.append(SummaryRow(cells, tally.as_expected))
        job.notes += [f"{tally.name}: {tally.reason}"] if tally.verdict == "unknown" else []

    def add_finding(finding: FindingSummary, headline: str, origin: str, progress: list[str], command: str) -> None:
        saved = finding.saved
        tally = summary.systems[saved.subject].tally
        is_expected = tally.as_expected or tally.expectation.is_met("violation", saved.anomalies)
        lines = [origin, *stored_proof(saved.folder, saved.sentence, finding.proof), *progress, f"run again: {command}"]
        heading = f"{capitalize(finding.label)}: {headline}"
        job.sections.append(SummarySection(heading, lines, is_expected, tally.name, is_finding=True))

    for number, finding in summary.findings.items():
        progress = list(filter(None, [finding.reproduction, finding.accept_line]))
        command = repeat_command(search, number, directory, campaign)
        add_finding(finding, finding.saved.headline, describe_example(search, finding.saved), progress, command)
    for earlier in summary.earlier_findings:
        command = shlex.join(["rashomon", "explore", campaign_name(campaign)])
        add_finding(earlier, ", ".join(earlier.saved.anomalies), earlier.progress, [], command)
    for system in summary.systems.values():
        for entry, damage in grouped(system.accepted, lambda item: item.entry).items():
            lines = summarize_accepted(damage)
            job.sections.append(SummarySection(f"Accepted: {entry}", lines, True, system.name, is_finding=True))
    return job
