"""`rashomon check` and `rashomon convert`: check or convert a history that Rashomon or another tool recorded."""

from __future__ import annotations

import codecs
import json
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from io import TextIOWrapper
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.harness.checkers.check import AUTO, check
from rashomon.harness.checkers.checker import CheckProgress, Limits
from rashomon.harness.checkers.finding_text import describe_operation, draw_bars, time_span
from rashomon.harness.checkers.models.revisions import Revisions
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.cli.options import SECONDS, interruptible
from rashomon.harness.cli.terminal import VERDICT_STYLE, LiveDisplay, console, print_indented
from rashomon.harness.errors import EXIT_AS_EXPECTED, EXIT_UNKNOWN, EXIT_VIOLATION, BadInput
from rashomon.harness.history.formats import open_history, write_history
from rashomon.harness.history.formats.directories import RUN_HISTORY, find_history, is_history_of_run
from rashomon.harness.history.formats.reader import STANDARD_INPUT
from rashomon.harness.history.values import parse_json, visible

_MAX_PRINTED_OPERATIONS = 50
"""The maximum number of operations of a linearization that are printed. `--json` prints all of them."""


_ESCAPED = "rashomon-escaped"
"""The name of a codec error handler that prints a JSON escape for each character that the terminal cannot encode."""


def _escape(error: UnicodeError) -> tuple[str, int]:
    if not isinstance(error, UnicodeEncodeError):
        raise error
    text = error.object[error.start : error.end].encode("utf-16-be", "surrogatepass").hex()
    return "".join(f"\\u{text[start : start + 4]}" for start in range(0, len(text), 4)), error.end


codecs.register_error(_ESCAPED, _escape)


@click.command("check")
@click.argument("history", metavar="FILE", type=click.Path(path_type=Path))
@click.option("--model", default=AUTO, show_default=True, metavar="NAME",
              help="The model to check against: one of `rashomon list models`, or your own as package.module:Class or "
              "file.py:Class. `auto`: the model that has the functions of the history. For transactions: `isolation`, or the "
              "level that they must fit, such as `serializable`.")  # fmt: skip
@click.option("--consistency", metavar="NAME",
              help="Demand this model, and name the strongest that holds: linearizable, sequential or causal.")  # fmt: skip
@click.option("--format", default=AUTO, show_default=True, metavar="NAME",
              help="jsonl, edn, edn-keyed, jepsen-log, porcupine or csv. `auto`: detected.")  # fmt: skip
@click.option("--initial", metavar="JSON", help="The initial value of a register or key; default: null. "
              "Of the model revisions: the revision at first; default: 1.")  # fmt: skip
@click.option("--gaps", is_flag=True, help="For the model revisions: the revisions of the store may jump.")
@click.option("--nil-is-unknown", is_flag=True, help="In Jepsen's formats: leave out reads of nil, as Knossos does.")
@click.option("--jobs", type=click.IntRange(1, 1024), metavar="N",
              help="How many keys to check in parallel; default: chosen by the size of the history.")  # fmt: skip
@click.option("--time-limit", type=SECONDS, default=60.0, show_default=True,
              metavar="SECONDS", help="After this the verdict is `unknown`; reading the file is not counted.")  # fmt: skip
@click.option("--memory-limit", type=click.IntRange(min=16), default=1024, show_default=True, metavar="MB",
              help="Memory for the check, in addition to the history.")  # fmt: skip
@click.option("--explain", is_flag=True, help="Draw the operations of each finding as bars over time.")
@click.option(
    "--linearization", is_flag=True, help="If the history is valid: print an order of the operations that explains it."
)
@click.option("--verdict-only", is_flag=True, help="Don't look for the operations that prove a violation.")
@click.option("--json", "as_json", is_flag=True, help="Print the whole result as JSON.")
@click.option("--trust", is_flag=True, help="Import workloads and checkers that a run's folder names.")
def check_command(
    history: Path,
    model: str,
    consistency: str | None,
    format: str,
    initial: str | None,
    gaps: bool,
    nil_is_unknown: bool,
    jobs: int | None,
    time_limit: float,
    memory_limit: int,
    explain: bool,
    linearization: bool,
    verdict_only: bool,
    as_json: bool,
    trust: bool,
) -> None:
    """Check the history in FILE: is there an order of its operations that explains what every client saw?

    FILE is a history.jsonl, the directory of a run, a history of Jepsen (EDN or log lines), a store directory of Jepsen or
    Maelstrom, a key-value log of Porcupine, a JSON list, or a CSV table with the columns f, value, result, call and return.
    It may be a pipe; - is standard input.
    Transactions are read from Elle's histories, and from a table with the columns client and transaction.

    \b
    rashomon check results/latest
    rashomon check store/latest
    rashomon check history.edn --model register --initial 0 --explain
    rashomon check operations.csv --model queue --time-limit 300 --json
    rashomon check results/latest --consistency sequential
    rashomon check transactions.edn --model snapshot-isolation
    rashomon check history.jsonl --model mypackage.models:Ledger
    zcat history.edn.gz | rashomon check -

    The first Ctrl-C ends the check early: keys that are not decided by then are unknown. The second one stops at once.

    Exit codes: 0 valid, 1 a violation, 2 unknown or nothing to judge, 3 not a history that can be checked.
    """
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors=_ESCAPED)
    if consistency is not None and linearization:
        raise BadInput("--consistency prints no order of the operations: leave out --linearization")
    initial_value = _parse_initial(initial)
    chosen_model = _revisions_with_gaps(model, initial_value) if gaps else model
    with interruptible() as interrupt, show_progress(Console(stderr=True, highlight=False)) as progress:
        limits = Limits(time_limit, memory_limit, jobs=jobs, cancelled=interrupt.is_set, progress=progress)
        file = _history_file(history)
        if is_history_of_run(file) and (chosen_model, format, initial, nil_is_unknown) == (AUTO, AUTO, None, False):
            from rashomon.harness.runs.recheck import check_run  # slow: it imports every part of a run

            results = check_run(file, limits, linearization, trust, verdict_only, consistency)
        else:
            result = check(
                file,
                chosen_model,
                format=format,
                initial=initial_value,
                limits=limits,
                linearization=linearization,
                nil_is_unknown=nil_is_unknown,
                verdict_only=verdict_only,
                consistency=consistency,
            )
            results = [result]
    results = [_unknown_if_nothing_was_checked(result) for result in results]
    for result in results:
        if notes := result.statistics.get("read_as"):
            click.echo(f"rashomon: {visible(f'{history}: {notes}')}", err=True)
        if warning := result.statistics.get("warning"):
            click.echo(f"rashomon: warning: {visible(warning)}", err=True)
    if as_json:
        click.echo(_json_text([result.as_json() for result in results]))
    else:
        out = console()
        for result in results:
            _print_result(out, result, explain)
        _print_linearizations(out, results)
    verdicts = {result.verdict for result in results}
    sys.exit(EXIT_VIOLATION if "violation" in verdicts else EXIT_UNKNOWN if "unknown" in verdicts else EXIT_AS_EXPECTED)


def _unknown_if_nothing_was_checked(result: CheckResult) -> CheckResult:
    return (
        replace(result, verdict="unknown") if result.verdict == "valid" and result.statistics.get("ok") == 0 else result
    )


def _json_text(value: Any) -> str:
    """Return JSON that is safe to print and that every parser accepts. `NaN` and `Infinity` become strings."""
    try:
        text = json.dumps(value, indent=2, ensure_ascii=False, allow_nan=False)
    except ValueError:
        text = json.dumps(json.loads(json.dumps(value), parse_constant=str), indent=2, ensure_ascii=False)
    return visible(text)  # `visible` produces escapes that are valid in JSON


@click.command("convert")
@click.argument("history", metavar="FILE", type=click.Path(path_type=Path))
@click.argument("out", type=click.Path(path_type=Path))
@click.option("--to", "to", required=True, metavar="NAME", help="jsonl, edn, jepsen-log, porcupine or csv.")
@click.option("--format", default=AUTO, show_default=True, metavar="NAME", help="The format of FILE.")
def convert_command(history: Path, out: Path, to: str, format: str) -> None:
    """Write the history in FILE to OUT in another format, for example to let another checker read it.

    \b
    rashomon convert results/latest history.edn --to edn
    rashomon convert history.edn history.csv --to csv
    """
    reader = open_history(_history_file(history), format)
    write_history(reader.events_to_convert(), out, to)
    click.echo(str(out))
    if reader.may_be_cut and not reader.is_complete:
        warning = (
            f"the last line of {reader.path} has no line break, so it may have been cut. {out} no longer shows that, and "
            "checking it may report a false violation: check the original, or add a line break if it is complete"
        )
        click.echo(f"rashomon: warning: {visible(warning)}", err=True)
    if reader.initial_value is not None and to != reader.format:
        initial = json.dumps(reader.initial_value)
        click.echo(f"Its keys hold {initial} at first: check it with --initial '{initial}'.", err=True)


def _parse_initial(text: str | None) -> Any:
    try:
        value = None if text is None else parse_json(text)
        json.dumps(value, allow_nan=False)  # `1e400` is valid JSON, but too large for a float
    except ValueError as error:
        hint = "strings need quotes, as in --initial '\"\"', and numbers must be finite"
        raise BadInput(f"--initial {text!r} is not JSON: {hint}") from error
    return value


def _revisions_with_gaps(model: str, initial: Any) -> Revisions:
    if model not in (AUTO, Revisions.name):
        raise BadInput(f"--gaps is an option of the model {Revisions.name}, not of {model}: leave it out")
    try:
        return Revisions(initial, gaps=True)
    except ValueError as error:
        raise BadInput(f"--initial: {error}") from error


def _history_file(path: Path) -> Path:
    """Return the file to read for an argument: a file, a pipe, the history in a directory, or `-` for standard input."""
    if path == Path("-"):
        return STANDARD_INPUT
    file = find_history(path)
    if file.is_symlink() and not file.exists():
        raise BadInput(
            f"{file}: this link leads to {file.readlink()}, which does not exist: name the directory of a run"
        )
    if not file.exists():
        raise BadInput(f"{file}: there is no such history: name a file or the folder of a run")
    if file != path and file.name != RUN_HISTORY:
        click.echo(f"rashomon: {visible(f'{path}: reading {file}')}", err=True)
    return file


@contextmanager
def show_progress(out: Console, delay_seconds: float = 0.5) -> Iterator[Callable[[CheckProgress], None]]:
    """Show a live status line for a running check, and yield the callback that updates it.

    The line appears only in a terminal, and only after `delay_seconds`.
    """
    began, latest = time.monotonic(), CheckProgress("reading")

    def view() -> Text:
        return Text(describe_status(latest, time.monotonic() - began), no_wrap=True, overflow="ellipsis")

    def progress(status: CheckProgress) -> None:
        nonlocal latest
        latest = status
        display.update()

    display = LiveDisplay(out, view, delay_seconds=delay_seconds)
    with display:
        yield progress


def describe_status(status: CheckProgress, seconds: float) -> str:
    """Format the progress of a check as its phase followed by counts: `12 of 300 keys, 1,200 of 40,000 operations, 12 s`."""
    if status.phase == "reading":
        return f"reading: {status.operations:,} events, {seconds:.0f} s"
    keys = f"{status.keys_done:,} of {status.keys:,} keys"
    operations = f"{status.operations_done:,} of {status.operations:,} operations"
    configurations = f", {status.configurations:,} configurations" if status.configurations else ""
    return f"{status.phase}: {keys}, {operations}{configurations}, {seconds:.0f} s"


def _print_result(out: Console, result: CheckResult, explain: bool) -> None:
    """Print the verdict and the findings of one checker. With `explain`, show the operations as bars on a time axis."""
    if "strongest" in result.statistics:
        out.print(f"strongest: {' and '.join(result.statistics['strongest']) or 'none'}")
    verdict = f"[{VERDICT_STYLE[result.verdict]}]{result.verdict}[/]"
    print_indented(out, f"{verdict} ({result.checker}): {escape(result.sentence)}", "  ")
    if result.gone:
        print_indented(out, f"  [red]{escape(result.gone)}[/]", "    ")
    for finding in result.findings:
        if finding in result.allowed:  # a valid result lists it in both places
            continue
        print_indented(out, f"  [red]{escape(finding.anomaly)}[/]: {escape(finding.sentence)}", "    ")
        _print_operations(out, finding, explain)
    for finding in result.allowed:
        print_indented(out, f"  [yellow]allowed: {escape(finding.anomaly)}[/]: {escape(finding.sentence)}", "    ")
        _print_operations(out, finding, explain)


def _print_operations(out: Console, finding: Finding, explain: bool) -> None:
    for line in draw_bars(finding.operations) if explain else map(_describe_operation, finding.operations):
        out.print(f"    {line}", markup=False, soft_wrap=explain)


def _describe_operation(operation: Mapping[str, Any]) -> str:
    """Format an operation as one line: `12.410 - 12.431 s  process 3  read k0.1 -> 17  (ok, n2)`.

    If the operation has a position in the file, as transactions do, that replaces the times, because findings refer to
    it.
    """
    replica = f", {operation['replica']}" if operation.get("replica") else ""
    process = _process(operation["process"])
    when = operation.get("place") or time_span(operation)
    return f"{when:>22}  {process}  {describe_operation(operation)}  ({operation['type']}{replica})"


def _process(name: Any) -> str:
    return f"process {name}" if isinstance(name, int) else str(name)


def _print_linearizations(out: Console, results: Sequence[CheckResult]) -> None:
    """Print the linearization of each key, up to 50 operations for each result."""
    for result in results:
        orders = result.linearization or {}
        remaining = _MAX_PRINTED_OPERATIONS
        for key, order in orders.items():
            if remaining <= 0:
                break
            out.print(f"an order that explains {f'key {key}' if key else 'everything'}:", markup=False, soft_wrap=True)
            for position, operation in enumerate(order[:remaining], 1):
                shown = operation.as_json()
                unknown = "" if operation.type == "ok" else "  (unknown outcome)"
                text = f"{_process(operation.process)}  {describe_operation(shown)}{unknown}"
                when = f"{time_span(shown):>22}  " if result.statistics.get("has_times", True) else ""
                out.print(f"{position:>6}  {when}{text}", markup=False, soft_wrap=True)
            remaining -= len(order)
        if (more := sum(map(len, orders.values())) - _MAX_PRINTED_OPERATIONS) > 0:
            out.print(f"and {more:,} more operations: --json prints all")
