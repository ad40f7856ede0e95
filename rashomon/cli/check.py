"""`rashomon check` and `rashomon convert`: check or convert a history that Rashomon or another tool recorded."""

from __future__ import annotations

import codecs
import json
import os
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from io import TextIOWrapper
from pathlib import Path
from typing import Any

import click
from rich.console import Console
from rich.markup import escape
from rich.text import Text

from rashomon.checking.checkers.check import AUTO, check
from rashomon.checking.checkers.checker import CheckProgress, Limits
from rashomon.checking.checkers.isolation.models import NAME as ISOLATION
from rashomon.checking.checkers.isolation.sql_runs import PARTS, title_of_part
from rashomon.checking.checkers.limits import with_extra_time
from rashomon.checking.checkers.models.revisions import Revisions
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.checking.checkers.text.finding_text import describe_operation, first_line, render_bars, time_span
from rashomon.checking.history.events import Event
from rashomon.checking.history.formats import open_history, write_history
from rashomon.checking.history.formats.directories import RUN_HISTORY, find_history, is_history_of_run
from rashomon.checking.history.formats.reader import STANDARD_INPUT, HistoryReader
from rashomon.checking.history.gc_pause import skip_collections_at_exit
from rashomon.checking.history.values import parse_json
from rashomon.cli.check_report import open_for_report, validate_report_path, write_check_report
from rashomon.cli.options import SECONDS, interruptible
from rashomon.cli.output.json_document import json_text
from rashomon.cli.output.terminal import (
    VERDICT_STYLE,
    LiveDisplay,
    console,
    print_finding,
    print_indented,
    print_line,
    print_plain,
)
from rashomon.common.echo import print_notice, warn
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_UNKNOWN, EXIT_VIOLATION, BadInput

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
              help="The model to check against: a name from `rashomon list models`, or your own class as "
              "package.module:Class or file.py:Class. `auto` chooses the model from the operations in the history. For "
              "transactions, use `isolation` or the required isolation level, such as `serializable`.")  # fmt: skip
@click.option("--consistency", metavar="NAME",
              help="The required consistency model: linearizable, sequential or causal. The strongest of the three that "
              "the history satisfies is printed too.")  # fmt: skip
@click.option("--format", default=AUTO, show_default=True, metavar="NAME",
              help="The format of FILE: jsonl, edn, edn-keyed, jepsen-log, porcupine or csv. `auto` detects it.")  # fmt: skip
@click.option("--initial", metavar="JSON", help="The initial value of each register or key. Default: null. "
              "For the model `revisions`, this is the initial revision. Default: 1.")  # fmt: skip
@click.option("--gaps", is_flag=True, help="For the model `revisions`: allow the store to skip revision numbers.")
@click.option("--nil-is-unknown", is_flag=True,
              help="For Jepsen's formats: ignore reads that return nil, as Knossos does. This can hide lost data.")  # fmt: skip
@click.option("--means", multiple=True, metavar="TEXT=MEANING",
              help="What a result or an error stands for: `null` or `fail`, as in NOT_FOUND=null. `*` matches any text. "
              "Can be repeated.")  # fmt: skip
@click.option("--literal", is_flag=True,
              help="Take the history as recorded, even if a second reading gives another verdict.")  # fmt: skip
@click.option("--jobs", type=click.IntRange(1, 1024), metavar="N",
              help="The number of keys to check in parallel. Default: depends on the size of the history.")  # fmt: skip
@click.option("--time-limit", type=SECONDS, default=60.0, show_default=True, metavar="SECONDS",
              help="Give up after this time, with the verdict `unknown`. It includes reading the file. Each "
              "checker of a run directory has this time for itself.")  # fmt: skip
@click.option("--memory-limit", type=click.IntRange(min=16), default=1024, show_default=True, metavar="MB",
              help="The memory that the check may use in addition to the history itself.")  # fmt: skip
@click.option("--explain", is_flag=True, help="Show the operations of each finding as bars on a time axis.")
@click.option("--linearization", is_flag=True,
              help="If the history is valid, print its operations in a sequential order that produces the same "
              "results.")  # fmt: skip
@click.option("--verdict-only", is_flag=True, help="Skip the search for the operations that prove a violation.")
@click.option("--json", "as_json", is_flag=True, help="Print the complete result as JSON.")
@click.option("--html", type=click.Path(path_type=Path, readable=False), metavar="OUT",
              help="Also write a report to the file OUT: a single HTML page with the proof of each finding and a timeline "
              "of the operations.")  # fmt: skip
@click.option("--trust", is_flag=True,
              help="Import the custom workloads and checkers that the run names, even if their code has changed or the run "
              "comes from someone else.")  # fmt: skip
def check_command(
    history: Path,
    model: str,
    consistency: str | None,
    format: str,
    initial: str | None,
    gaps: bool,
    nil_is_unknown: bool,
    means: tuple[str, ...],
    literal: bool,
    jobs: int | None,
    time_limit: float,
    memory_limit: int,
    explain: bool,
    linearization: bool,
    verdict_only: bool,
    as_json: bool,
    html: Path | None,
    trust: bool,
) -> None:
    """Check whether the history in FILE is linearizable, or satisfies another consistency model.

    FILE can be a history.jsonl, a run directory, a Jepsen history (EDN or log lines), a Jepsen or Maelstrom store
    directory, a Porcupine key-value log, a JSON list, or a CSV table with the columns f, value, result, call and
    return. It can also be a pipe, or - for standard input. Transactions are read from Elle histories, and from tables
    with the columns client and transaction.

    Press Ctrl-C once to end the check early. Keys that are undecided at that point get the verdict `unknown`. Press it
    again to stop immediately.

    Examples:

    \b
    # Record a history that has a violation, and check it again.
    rashomon run lost-write --only primary-backup
    rashomon check results/latest --explain
    rashomon check results/latest --consistency sequential
    # Check a file in Jepsen's format.
    rashomon convert results/latest history.edn --to edn
    rashomon check history.edn --time-limit 300 --json
    rashomon check history.edn --html report.html
    cat history.edn | rashomon check -

    Exit codes: 0 valid, 1 violation, 2 unknown, 3 FILE is not a history that can be
    checked, or OUT cannot be written.
    """
    # Importing numpy starts a thread for each core. By default, each of them spins for a while before it sleeps.
    os.environ.setdefault("OPENBLAS_THREAD_TIMEOUT", "4")
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors=_ESCAPED)
    if consistency is not None and linearization:
        raise BadInput("--linearization cannot be combined with --consistency: remove one of them")
    initial_value = _parse_initial(initial)
    chosen_model = _revisions_with_gaps(model, initial_value) if gaps else model
    with interruptible() as interrupt, show_progress(Console(stderr=True, highlight=False)) as progress:
        limits = Limits(time_limit, memory_limit, jobs=jobs, cancelled=interrupt.is_set, progress=progress)
        source: Path | HistoryReader
        source = file = _history_file(history)
        if html is not None:
            validate_report_path(html, file)
            source = file if is_history_of_run(file) else open_for_report(file, format, limits)
        deadline = time.monotonic() + time_limit
        has_reading_options = initial is not None or nil_is_unknown or means
        if is_history_of_run(file) and chosen_model == format == AUTO and not has_reading_options:
            from rashomon.harness.runs.recheck import check_run  # slow: it imports every part of a run

            results = check_run(file, limits, linearization, trust, verdict_only, consistency)
        else:
            if ":" not in model:
                skip_collections_at_exit()
            result = check(
                source,
                chosen_model,
                format=format,
                initial=None if gaps else initial_value,
                limits=limits,
                linearization=linearization,
                nil_is_unknown=nil_is_unknown,
                verdict_only=verdict_only,
                consistency=consistency,
                means=dict(text.rpartition("=")[::2] for text in means),
                literal=literal,
            )
            results = [result]
    for result in results:
        if notes := result.statistics.get("read_as"):
            print_notice(f"{history}: {notes}")
        if warning := result.statistics.get("warning"):
            warn(warning)
    if as_json:
        click.echo(json_text([result.as_json() for result in results]))
    else:
        out = console()
        for result in sorted(results, key=lambda result: result.unmet is None):  # an unmet condition decides
            _print_result(out, result, explain)
        _print_linearizations(out, results)
    if html is not None:
        write_check_report(html, source, results, with_extra_time(deadline - time.monotonic(), limits))
    verdicts = {result.verdict for result in results}
    sys.exit(EXIT_VIOLATION if "violation" in verdicts else EXIT_UNKNOWN if "unknown" in verdicts else EXIT_AS_EXPECTED)


@click.command("convert")
@click.argument("history", metavar="FILE", type=click.Path(path_type=Path))
@click.argument("out", type=click.Path(path_type=Path))
@click.option("--to", "to", required=True, metavar="NAME",
              help="The format of OUT: jsonl, edn, jepsen-log, porcupine or csv.")  # fmt: skip
@click.option(
    "--format", default=AUTO, show_default=True, metavar="NAME", help="The format of FILE. `auto` detects it."
)
def convert_command(history: Path, out: Path, to: str, format: str) -> None:
    """Convert the history in FILE to another format and write it to the new file OUT, for example so that another
    checker can read it.

    Examples:

    \b
    rashomon run lost-write
    rashomon convert results/latest history.edn --to edn
    rashomon convert history.edn history.csv --to csv
    """
    file = _history_file(history)
    if os.path.lexists(out) and (out.is_symlink() or not out.is_file() or out.stat().st_size):
        raise BadInput(f"{out}: exists already, and is not replaced: name a new file, or remove this one first")
    reader = open_history(file, format)
    write_history(_events_of_whole_file(reader), out, to)
    click.echo(str(out))
    if reader.initial_value is not None and to != reader.format:
        initial = json.dumps(reader.initial_value)
        click.echo(f"The initial value of its keys is {initial}: check it with --initial '{initial}'.", err=True)


def _events_of_whole_file(reader: HistoryReader) -> Iterator[Event]:
    """Yield the events to convert. Raises `BadInput` at the end if the file may be truncated, which a copy would hide."""
    yield from reader.events_to_convert()
    if reader.may_be_truncated and not reader.is_complete:
        raise BadInput(
            f"the last line of {reader.path} has no line break, so the file may be truncated, and a converted copy could "
            "show a false violation: check the file itself, or add a line break at its end if it is complete"
        )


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
        raise BadInput(f"--gaps applies only to the model {Revisions.name}, not to {model}: remove it")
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
        raise BadInput(f"{file}: this link points to {file.readlink()}, which does not exist: name a run directory")
    if not file.exists():
        raise BadInput(f"{file}: there is no such history: name a history file or a run directory")
    if file != path and file.name != RUN_HISTORY:
        print_notice(f"{path}: reading {file}")
    return file


@contextmanager
def show_progress(out: Console, delay_seconds: float = 0.5) -> Iterator[Callable[[CheckProgress], None]]:
    """Show a live status line for a running check, and yield the callback that updates it.

    The line appears only in a terminal, and only after `delay_seconds`.
    """
    began = time.monotonic()
    latest = CheckProgress("reading")

    def view() -> Text:
        return Text(describe_status(latest, time.monotonic() - began), no_wrap=True, overflow="ellipsis")

    def progress(status: CheckProgress) -> None:
        nonlocal latest
        latest = status
        display.update()

    with LiveDisplay(out, view, delay_seconds=delay_seconds) as display:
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
    for part in result.statistics.get(PARTS, ()) if result.checker == ISOLATION else ():
        title = title_of_part(part["level"], part["has_standby_reads"])
        out.print(f"not satisfied at {title}: {' and '.join(part['broken']) or 'none'}")
    verdict = f"[{VERDICT_STYLE[result.verdict]}]{result.verdict}[/]"
    # Some checkers summarize their result with the text of a finding. Its details are printed once, with the finding.
    is_repeated = any(finding.sentence == result.sentence for finding in result.findings)
    summary = first_line(result.sentence) if is_repeated else result.sentence
    print_indented(out, f"{verdict} ({result.checker}): {escape(summary)}", "  ")
    print_line(out, result.gone, "red", "  ")
    # An allowed anomaly can be in both `findings` and `allowed`; print it once.
    violations = [finding for finding in result.findings if finding not in result.allowed]
    for style, findings in (("[red]", violations), ("[yellow]allowed: ", result.allowed)):
        for finding in findings:
            lines = split_finding(result.checker, finding.anomaly, finding.sentence)
            after = summary if violations and finding is violations[0] else ""
            print_finding(out, f"{style}{escape(lines.label)}[/]", lines, "  ", after)
            for line in render_bars(finding.operations) if explain else map(_describe_operation, finding.operations):
                out.print(f"    {line}", markup=False, soft_wrap=explain)


def _describe_operation(operation: Mapping[str, Any]) -> str:
    """Format an operation as one line: `12.410 - 12.431 s  process 3  read k0.1 -> 17  (ok, n2)`.

    Findings identify a transaction by its position in the history file. If the operation has such a position, the line
    shows the position instead of the times.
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
            print_plain(out, f"a linearization of {f'key {key}' if key else 'the history'}:")
            for position, operation in enumerate(order[:remaining], 1):
                shown = operation.as_json()
                unknown = "" if operation.type == "ok" else "  (unknown outcome)"
                text = f"{_process(operation.process)}  {describe_operation(shown)}{unknown}"
                when = f"{time_span(shown):>22}  " if result.statistics.get("has_times", True) else ""
                print_plain(out, f"{position:>6}  {when}{text}")
            remaining -= len(order)
        if (more := sum(map(len, orders.values())) - _MAX_PRINTED_OPERATIONS) > 0:
            out.print(f"and {more:,} more operations: use --json to print all of them")
