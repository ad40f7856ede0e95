"""`rashomon run`: runs the cases of a campaign one after the other, and prints progress, verdicts and a table."""

from __future__ import annotations

import shlex
import sys
import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, Self

import click
from rich.console import Console, Group, RenderableType
from rich.markup import escape
from rich.padding import Padding
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.checkers.fault_evidence import FaultsChecker
from rashomon.harness.checkers.isolation import checker as isolation
from rashomon.harness.cli.options import (
    SECONDS,
    campaign_argument,
    cluster_option,
    executor_and_jobs,
    executor_option,
    interruptible,
    only_option,
    results_option,
    select_cases,
)
from rashomon.harness.cli.terminal import VERDICT_STYLE, LiveDisplay, console, counted, plain_table, print_indented
from rashomon.harness.clusters.abilities import check_packages
from rashomon.harness.engine.nemesis import TOOK_EFFECT
from rashomon.harness.errors import (
    EXIT_AS_EXPECTED,
    EXIT_INTERRUPTED,
    EXIT_UNKNOWN,
    EXIT_VIOLATION,
    RashomonError,
)
from rashomon.harness.explore.executor import RemoteExecutor
from rashomon.harness.explore.simulate_ahead import SimulateAhead
from rashomon.harness.fault_catalogue import PACKET_FAULTS
from rashomon.harness.report import write_index, write_junit
from rashomon.harness.report.log_summary import warning_sentences
from rashomon.harness.report.page import notes_on_client
from rashomon.harness.report.summary import allowed_anomalies, silent_sentence, statistics
from rashomon.harness.runs.run import Simulate, check_results_writable, make_run_folder, run, simulate_here
from rashomon.harness.spec import RunSpec, is_described, short_name
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.shipped_replicas import ShippedReplicas

_WIDE = 90
"""From this width on the table keeps its figures on one line."""
_AWAITED = {
    "setting up": "the cluster is up and can be taken down",
    "healing": "all faults are healed, for half a minute at most",
    "stopping": "the logs are saved and the cluster is down",
    "checking": "what was recorded is checked; a second Ctrl-C skips that",
}
"""What a run that was interrupted waits for, by phase."""


@click.command("run")
@campaign_argument
@cluster_option
@click.option("--seed", type=click.IntRange(min=0), metavar="N", help="Run every case once, with this seed.")
@click.option("--duration", type=SECONDS, metavar="SECONDS", help="How long clients and faults work in each case.")
@click.option("--replicas", type=click.IntRange(1, 25), metavar="N", help="How many replicas each cluster has.")
@only_option
@executor_option
@results_option
@click.option("--dry-run", is_flag=True, help="Print the cases with all defaults filled in; run nothing.")
def run_command(
    campaign: Path,
    cluster: Literal["local", "docker", "simulated"] | None,
    seed: int | None,
    duration: float | None,
    replicas: int | None,
    only: str | None,
    executor: str,
    results: Path,
    dry_run: bool,
) -> None:
    """Run every case of CAMPAIGN, a YAML file or the name of a shipped campaign, and check what the clients saw.

    \b
    rashomon run quickstart
    rashomon run my-campaign.yaml --only raft --duration 60 --seed 7
    rashomon run quickstart --cluster docker
    rashomon run multi-paxos --dry-run

    The first Ctrl-C ends the run early: faults are healed, clusters are stopped, and what was recorded is checked. The
    second one skips the checks.
    """
    overrides = Overrides(cluster=cluster, seed=seed, duration_seconds=duration, replicas=replicas)
    cases = select_cases(load_campaign(campaign, overrides), only)
    if dry_run:
        for case in cases:
            click.echo(f"--- # {case.case}")
            click.echo(case.as_yaml(), nl=False)
        return
    with interruptible() as interrupt, executor_and_jobs(executor, None) as (workers, _):
        code = run_campaign(cases, results, interrupt, workers)
        if code == EXIT_AS_EXPECTED and any(map(_is_own, cases)) and all(case.expect == "valid" for case in cases):
            _print_how_little(console(), campaign, cases)
        sys.exit(code)


def _is_own(case: RunSpec) -> bool:
    """Whether the case tests a system that is no shipped protocol."""
    return ":" in case.system.name or is_described(case.system.name)


def _print_how_little(out: Console, campaign: Path, cases: Sequence[RunSpec]) -> None:
    """Say what a first `valid` proves of somebody's system, and how to look further."""
    seed = max(case.seed for case in cases) + 1
    out.print(
        f"{counted(len(cases), 'run')} without a violation {'is' if len(cases) == 1 else 'are'} a beginning: many bugs show in "
        "one run of several. Look further, until the first violation:",
        markup=False,
    )
    name = shlex.quote(str(campaign))
    command = f"for seed in $(seq {seed} {seed + 19}); do rashomon run {name} --seed $seed || break; done"
    if all(case.cluster == "simulated" for case in cases):
        command = f"rashomon explore {name} --minutes 1"  # hundreds of runs, each with other faults
    out.print(f"  {command}", markup=False, soft_wrap=True)
    hit = {one.options.get("target") for case in cases for stream in case.nemesis.streams for one in stream.choices}
    leader_roles = {make_system(case.system.name).leader_role for case in cases} - {None}
    if leader_roles and not hit & {"leader", "primary", *leader_roles}:
        out.print("  Also cut the leader off: `faults: {partition: {shape: isolate, target: leader}}`", markup=False)


def run_campaign(
    cases: Sequence[RunSpec], results: Path, interrupt: threading.Event, executor: RemoteExecutor | None = None
) -> int:
    """Run every case, also after one that failed. With an `executor`, simulated ones run there. Returns the exit code."""
    out = console()
    simulate = simulate_here if executor is None else SimulateAhead(executor, cases)
    for kind in {case.cluster for case in cases} - {"simulated"}:
        check_packages(kind)  # a missing one is reported before anything starts
    if any("isolation" in checker_names(case) for case in cases):
        isolation.check_packages()
    failed_clients: list[str] = []
    if any(is_described(case.system.name) for case in cases):
        from rashomon.harness.cli.check_client import check_new_clients

        code, failed_clients = check_new_clients(out, cases, results, interrupt)
        if code:
            return code
    check_results_writable(results)
    print_network(out, cases)
    finished: list[dict[str, Any]] = []
    folders: list[Path] = []
    code = EXIT_AS_EXPECTED
    waiting = list(cases)
    while waiting:
        case = waiting.pop(0)
        number = len(cases) - len(waiting)
        outcome, folder = run_case(out, f"{case.campaign} {number}/{len(cases)}", case, results, interrupt, simulate)
        seeds = [other for other in cases if case.differs_only_by_seed(other)] if case.until_violation else []
        if len(seeds) > 1 and isinstance(outcome, dict) and not interrupt.is_set():
            tried = f"{seeds.index(case) + 1} of {len(seeds)} seeds tried"
            if outcome["verdict"] == "violation" and Expectation.of(case).is_decided_by(outcome["anomalies"]):
                proved = _proof_seconds(outcome)
                out.print(f"    {tried}" + (f"; the proof was complete after {proved:.1f} s" if proved else ""))
                waiting = [other for other in waiting if other not in seeds]
            elif case != seeds[-1]:
                out.print(f"    {tried}; the next one follows")
                continue
        folders.append(folder)
        if isinstance(outcome, RashomonError):
            code = max(code, outcome.exit_code)
        else:
            finished.append(outcome)
        if interrupt.is_set():
            out.print(
                f"[yellow]Interrupted[/]: this case was ended early, {len(waiting)} of {len(cases)} were not begun."
            )
            break
    if finished:
        _print_table(out, finished)
    code = code or exit_code(finished, interrupt.is_set())
    if failed_clients:
        doubtful = [result for result in finished if result["verdict"] == "valid"]
        proves_nothing = any(short_name(result["system"]["name"]) in failed_clients for result in doubtful)
        out.print(
            f"[yellow]First look at the client[/] of {escape(', '.join(failed_clients))}: its own check did not pass"
            f"{', so `valid` proves nothing' if proves_nothing else ''}."
        )
        if proves_nothing and code == EXIT_AS_EXPECTED:
            code = EXIT_UNKNOWN
    _write_overview(out, folders, results)
    return code


def _proof_seconds(result: Mapping[str, Any]) -> float:
    """Return when the first finding could be known: when the last of its operations had ended, in seconds of the run.

    0 if no finding has operations, such as a standstill.
    """
    findings = [finding["operations"] for check in result["checks"] for finding in check["findings"]]
    ends = [max(operation["return"] or 0 for operation in operations) for operations in findings if operations]
    return min(ends, default=0) / 1e9


def print_network(out: Console, cases: Sequence[RunSpec]) -> None:
    """Say whether local replicas have networks of their own, and what can't be tested without."""
    names = {case.system.name for case in cases if case.cluster == "local"}
    if not any(isinstance(make_system(name), ShippedReplicas) for name in names):
        return
    from rashomon.harness.clusters.networks import (
        wire_process,  # not on Windows, where simulated runs work all the same
    )

    if reason := wire_process.why_no_networks():
        lost = f"so there is no {', '.join(PACKET_FAULTS[:-1])} or {PACKET_FAULTS[-1]}"
        out.print(f"Replicas are connected by proxies, {lost} ({escape(reason)}: see `rashomon doctor`).", style="dim")
    else:
        out.print("Each replica has a network of its own, in which faults hit packets.", style="dim")


def run_case(
    out: Console,
    title: str,
    case: RunSpec,
    results: Path,
    interrupt: threading.Event,
    simulate: Simulate = simulate_here,
    show: Callable[[Console, Mapping[str, Any], Path], None] | None = None,
) -> tuple[dict[str, Any] | RashomonError, Path]:
    """Run one case, and print its verdict, or what `show` prints. Returns its results, or why it failed, and its folder."""
    folder = make_run_folder(results, case)
    in_order = case.scenario is not None and case.scenario.order
    length = "steps in order" if in_order else f"{case.duration_seconds:g} s"
    out.print(
        f"[bold]{escape(title)}[/]  {escape(case.case)}  "
        f"[dim]({counted(case.replicas, 'replica')}, {case.cluster}, {length}, expect {escape(str(Expectation.of(case)))})[/]"
    )
    try:
        with RunProgress(out, case.duration_seconds, interrupt) as progress:
            outcome = run(case, folder, progress, interrupt, simulate=simulate)
    except RashomonError as error:
        out.print(f"  [bold red]failed[/]: {escape(str(error))}")
        out.print(f"    what was recorded: {folder}", markup=False, soft_wrap=True)
        return error, folder
    (show or print_verdict)(out, outcome, folder)
    return outcome, folder


def exit_code(finished: Sequence[Mapping[str, Any]], interrupted: bool = False) -> int:
    """The exit code for these results: an unexpected verdict counts more than an unknown one.

    After an interruption only an unexpected violation counts: a run that was cut short may lack the expected one, or
    show it under another name, as a lost write does without the final reads.
    """
    unexpected = [result for result in finished if not result["as_expected"]]
    if interrupted:
        violated = any(result["verdict"] == "violation" and not result.get("mismatch") for result in unexpected)
        return EXIT_VIOLATION if violated else EXIT_INTERRUPTED
    if any(result["verdict"] != "unknown" for result in unexpected):
        return EXIT_VIOLATION
    return EXIT_UNKNOWN if unexpected else EXIT_AS_EXPECTED


class RunProgress:
    """Shows the progress of one run. An observer for `rashomon.harness.runs.run.run`."""

    def __init__(self, out: Console, work_seconds: float, interrupt: threading.Event | None = None) -> None:
        self._out = out
        self._interrupt = interrupt or threading.Event()
        self._work_seconds = self._seconds_left = work_seconds
        self._phase = "starting"
        self._outcomes: Mapping[str, int] = {}
        self._faults: Sequence[str] = ()
        self._display = LiveDisplay(out, self._view, self._line)  # may call `_view` at once

    def __enter__(self) -> Self:
        self._display.__enter__()
        return self

    def __exit__(self, *error: Any) -> None:
        self._display.__exit__(*error)

    def phase(self, name: str) -> None:
        """A phase of the run begins."""
        self._phase = name
        if not self._out.is_terminal:
            self._out.print(f"  {name}{self._awaited()}", markup=False)

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        """The clients are at work: operations by outcome, descriptions of the active faults, and the time left."""
        self._seconds_left, self._outcomes, self._faults = seconds_left, outcomes, faults
        self._display.update()

    def _awaited(self) -> str:
        """What the run waits for, if it was interrupted."""
        awaited = _AWAITED.get(self._phase) if self._interrupt.is_set() else None
        return f" (interrupted: waits until {awaited})" if awaited else ""

    def _line(self) -> str:
        return f"{self._phase}: {self._figures()}; {'; '.join(self._faults) or 'no fault'}"

    def _figures(self) -> str:
        counts = ", ".join(f"{self._outcomes.get(outcome, 0):,} {outcome}" for outcome in ("ok", "fail", "info"))
        return f"{max(0.0, self._seconds_left):.0f} s left, {counts}"

    def _view(self) -> RenderableType:
        done = self._work_seconds - max(0.0, min(self._seconds_left, self._work_seconds))
        bar = Table.grid(padding=(0, 2))
        bar.add_row(
            Text(self._phase + self._awaited(), style="bold"),
            ProgressBar(total=self._work_seconds, completed=done, width=30),
            Text(self._figures() if self._outcomes else ""),
        )
        faults = [Text(f"    {fault}", style="red", overflow="ellipsis", no_wrap=True) for fault in self._faults]
        return Group(Padding(bar, (0, 0, 0, 2)), *faults)


def print_verdict(out: Console, result: Mapping[str, Any], folder: Path) -> None:
    """Print the verdict of a run with its reason, the first findings, and the commands to go on with."""
    verdict = result["verdict"]
    findings = [finding for check in result["checks"] for finding in check["findings"]]
    expected = "as expected" if result["as_expected"] else f"NOT as expected ({escape(_expected(result))})"
    # The reason of a violation is its first finding, which is printed below.
    is_proven = findings and verdict == "violation"
    count = counted(result["findings_total"], "finding")
    headline = f"{result['headline']} ({count})" if result.get("headline") else count
    reason = headline if is_proven else result["reason"]
    out.print(f"  [{VERDICT_STYLE[verdict]}]{verdict}[/], {expected}: {escape(reason)}")
    if result.get("mismatch"):
        is_shown = not set(result["anomalies"]).isdisjoint(result["expected_anomalies"])
        hint = "; if the same bug causes them, list them in `expect` under `tolerate`" if is_shown else ""
        print_indented(out, f"    [bold red]{escape(result['mismatch'])}[/]{hint}", "      ")
    if result.get("gone"):
        print_indented(out, f"    [red]{escape(result['gone'])}[/]", "      ")
    if result.get("rests_on"):
        out.print(f"    rests on {escape(result['rests_on'])}")
    if silent := silent_sentence(result):
        print_indented(out, f"    [yellow]{escape(silent)}[/]", "      ")
    if allowed := dict.fromkeys(anomaly["anomaly"] for anomaly in allowed_anomalies(dict(result))):
        print_indented(
            out, f"    allowed anomalies (no violations at this level): {escape(', '.join(allowed))}", "      "
        )
    for caveat in result.get("caveats", ()):
        print_indented(out, f"    [yellow]{escape(caveat)}[/]", "      ")
    if result.get("kept"):
        print_indented(out, f"    {escape(result['kept']['sentence'])}", "      ")
    for finding in findings[:3]:
        print_indented(out, f"    [red]{escape(finding['anomaly'])}[/]: {escape(finding['sentence'])}", "      ")
    if (more := result["findings_total"] - min(3, len(findings))) > 0:
        out.print(f"    and {more} more in the report")
    if (demand := statistics(dict(result), "isolation").get("demand")) and demand not in reason:
        print_indented(out, f"    [dim]{escape(demand)}[/]", "      ")
    for fault in _counted_faults(result)[:3]:
        print_indented(
            out, f"    {escape(fault['fault'])} {escape(fault['description'])}: {escape(fault['packets'])}", "      "
        )
    for fault in [fault for fault in _injections(result) if _has_figures(fault)][:3]:
        print_indented(
            out, f"    {escape(fault['fault'])} {escape(fault['description'])}: {escape(fault['detail'])}", "      "
        )
    _print_errors(out, result)
    for sentence in warning_sentences(dict(result))[:3]:
        print_indented(out, f"    [dim]{escape(sentence)}[/]", "      ")
    if question := result.get("question"):
        print_indented(out, f"    [yellow]{escape(question)}[/]", "      ")
    for note in notes_on_client(dict(result)):
        print_indented(out, f"    note: {escape(note)}", "      ")
    for note in [note for note in result["notes"] if str(note) not in reason][:5]:
        out.print(f"    note: {escape(str(note))}")
    report = folder / "report.html"
    if report.exists():  # else a note says why not
        out.print(f"    report: {report}", markup=False, soft_wrap=True)
    if findings:
        place = shlex.quote(str(folder))
        out.print(f"    repeat: rashomon replay {place}", markup=False, soft_wrap=True)
        if result["cluster"] == "simulated" and not result["case"].endswith(" shrunk"):
            out.print(f"    shrink: rashomon shrink {place}", markup=False, soft_wrap=True)


def _expected(result: Mapping[str, Any]) -> str:
    """Return the expected anomalies of a run, or else its expected verdict."""
    return " or ".join(result.get("expected_anomalies", ())) or str(result["expect"])


def _print_errors(out: Console, result: Mapping[str, Any]) -> None:
    """Print the first mistakes of the client, and the most frequent other errors, each with its text."""
    kinds: Counter[tuple[str, str, bool]] = Counter()
    texts: dict[tuple[str, str, bool], str] = {}
    mistakes = []
    for error in result.get("client_errors", ()):
        if not error["is_mistake"]:
            kind = error["error"], error["place"], bool(error.get("while_connecting"))
            kinds[kind] += error["count"]
            texts.setdefault(kind, error["text"])
        elif error["place"] not in result["reason"]:
            operations = counted(error["count"], f"{error['f']} operation")
            mistakes.append(f"{operations} ended with {error['text']}")
    for mistake in mistakes[:3]:
        print_indented(out, f"    [yellow]mistake of the client[/]: {escape(mistake)}", "      ")
    if kinds:
        named = "; ".join(f"{count:,} {texts[kind]}" for kind, count in kinds.most_common(4))
        more = f"; and {counted(len(kinds) - 4, 'more kind')}" if len(kinds) > 4 else ""
        print_indented(out, f"    [dim]operations ended with errors: {escape(named)}{more}[/]", "      ")


def _has_figures(fault: Mapping[str, Any]) -> bool:
    """Whether the evidence says how soon a triggered fault came, or what a loss of power took."""
    return TOOK_EFFECT in fault["detail"] or "not synced" in fault["detail"]


def _injections(result: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    checks = [check for check in result["checks"] if check["checker"] == FaultsChecker.name]
    return [fault for check in checks for fault in check["statistics"].get("injections", ())]


def _counted_faults(result: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the faults of which the network has counted the packets that they hit; first those that hit none."""
    faults = [fault for fault in _injections(result) if fault["packets"]]
    return sorted(faults, key=lambda fault: fault["proof"] != "ineffective")


def _print_table(out: Console, results: Sequence[Mapping[str, Any]]) -> None:
    """A row for each case."""
    table = plain_table()
    table.add_column("case", overflow="fold", ratio=1, min_width=14)
    for column in ("verdict", "expected", "operations", "faults verified"):
        table.add_column(column, no_wrap=out.width >= _WIDE)
    for result in results:
        counts = result["operations"]
        table.add_row(
            escape(result["case"]),
            f"[{VERDICT_STYLE[result['verdict']]}]{result['verdict']}[/]",
            "yes" if result["as_expected"] else f"[bold red]no: {escape(_expected(result))}[/]",
            f"{counts['ok']:,} ok, {counts['fail']:,} fail, {counts['info']:,} info",
            _verified(result["faults"]),
        )
    out.print()
    out.print(table)


def _verified(faults: Mapping[str, int]) -> str:
    """`7 of 7`; in capitals if no fault had an effect, since such a run proves nothing."""
    injected, verified = faults.get("injected", 0), faults.get("verified", 0)
    if not injected:
        return "none injected"
    if not verified:
        return f"[bold yellow]NO EFFECT (0 of {injected})[/]"
    ineffective = faults.get("ineffective", 0)
    return f"{verified} of {injected}" + (f", [yellow]{ineffective} ineffective[/]" if ineffective else "")


def _write_overview(out: Console, folders: Sequence[Path], results: Path) -> None:
    """Write the list of all runs of the campaign, and the JUnit file of those that ran just now."""
    campaign = folders[0].parent
    try:
        write_junit(campaign, runs=folders)
        index = write_index(campaign)
        out.print(f"\nAll runs of this campaign: {index}", markup=False, soft_wrap=True)
    except Exception as error:  # the verdicts are valid without the list
        out.print(f"\nThe list of all runs could not be written: {type(error).__name__}: {error}", markup=False)
    out.print(f"In a browser: rashomon serve {results}", markup=False, soft_wrap=True)
