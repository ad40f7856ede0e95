"""`rashomon availability`: estimates each protocol's availability when replicas fail and are repaired at random."""

from __future__ import annotations

import json
import re
import shutil
import sys
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import wait
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import click
from rich.console import Console
from rich.text import Text

from rashomon.checking.checkers.limits import usable_cores
from rashomon.cli.options import jobs_option, systems_option
from rashomon.cli.output.terminal import LiveDisplay, console, plain_table, print_indented
from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_RUN_FAILED, EXIT_UNKNOWN, BadInput, RunFailed
from rashomon.common.files import MIN_FREE_BYTES, write_atomically
from rashomon.common.text import counted
from rashomon.search.executor import POLL_SECONDS, LocalExecutor, as_rashomon_error
from rashomon.studies.availability.estimate import (
    YEAR_SECONDS,
    Estimate,
    PeriodComparison,
    compare,
    estimate,
    protocol_notes,
    variants_of,
)
from rashomon.studies.availability.failures import Failures
from rashomon.studies.availability.outages import CAUSES, AvailabilityVariant
from rashomon.studies.availability.picture import format_seconds, is_chart, render_svg

T = TypeVar("T")

_UNITS = {"y": YEAR_SECONDS, "d": 86_400, "h": 3_600, "min": 60, "s": 1, "ms": 0.001}
_TOLERANCE = 0.1
_TIME_LIMIT_SECONDS = 6 * 3_600  # for simulating one protocol


class _DurationWithUnit(click.types.FloatParamType):
    """A command-line duration with a unit, such as `30d` or `60s`. It is converted to seconds."""

    name = "time"

    def __init__(self, minimum: float, maximum: float) -> None:
        self.minimum, self.maximum = minimum, maximum

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        match = re.fullmatch(r"(\d+\.?\d*|\.\d+) ?([a-z]+)", str(value).strip())
        unit = match and _UNITS.get("min" if match[2] == "m" else match[2])
        if not (match and unit):
            self.fail(f"{value!r} is not a number with a unit ({', '.join(_UNITS)}), such as 30d or 60s", param, ctx)
        seconds = float(match[1]) * unit
        if not self.minimum <= seconds <= self.maximum:
            limits = f"{_format_time(self.minimum)} and {_format_time(self.maximum)}"
            self.fail(f"{value} is not between {limits}", param, ctx)
        return seconds


def _format_time(seconds: float) -> str:
    """Format a duration in the largest unit that gives a whole number, such as `30 d` or `90 min`. One minute is `60 s`."""
    for unit, length in _UNITS.items():
        if seconds >= length and seconds % length == 0 and (unit != "min" or seconds > 60):
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds:g} s"


@click.command("availability")
@click.option("--mttf", type=_DurationWithUnit(1, 1000 * YEAR_SECONDS), default="30d", show_default=True,
              help="The mean time to failure of each replica.")  # fmt: skip
@click.option("--mttr", type=_DurationWithUnit(1, YEAR_SECONDS), default="60s", show_default=True,
              help="The mean time to repair: how long a failed replica stays down. It keeps its disk.")  # fmt: skip
@systems_option("The protocols to simulate. Default: all built-in protocols.")
@click.option("--replicas", type=click.IntRange(1, 7), metavar="N", default=3, show_default=True,
              help="The number of replicas in the cluster.")  # fmt: skip
@click.option("--replay", type=_DurationWithUnit(0, 1), default="100ms", show_default=True,
              help="How long a standby takes to replay one write from its log. The client writes once a second.")  # fmt: skip
@click.option("--failures", "kills", type=click.IntRange(10, 100_000), metavar="N", default=200, show_default=True,
              help="The number of failures to simulate. Four times as many failures halve the statistical error.")  # fmt: skip
@click.option("--seed", type=click.IntRange(min=0), metavar="N", default=1, show_default=True,
              help="The random seed from which the failures are generated.")  # fmt: skip
@click.option("--verify", type=_DurationWithUnit(1, 7 * 86_400),
              help="Test the estimation method instead: simulate a period of this length in full, and compare the result "
              "with the estimate. Each simulated day takes minutes.")  # fmt: skip
@click.option("--picture", metavar="FILE", type=click.Path(dir_okay=False, path_type=Path),
              default="results/availability.svg", show_default=True,
              help="The SVG file to write the chart to.")  # fmt: skip
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@jobs_option
def availability_command(
    mttf: float,
    mttr: float,
    systems: Sequence[str],
    replicas: int,
    replay: float,
    kills: int,
    seed: int,
    verify: float | None,
    picture: Path,
    as_json: bool,
    jobs: int | None,
) -> None:
    """Estimate how long each protocol is unavailable for writes when its replicas fail and are repaired at random.

    The command prints a table and writes a chart. Every protocol is given the same failures. Only the time around each
    failure is simulated, and the outages are extrapolated to a year. Durations need a unit: ms, s, min, h, d or y.

    Examples:

    \b
    # Compare all protocols.
    rashomon availability --mttf 30d --mttr 60s
    # Estimate Raft with five replicas.
    rashomon availability --system raft --replicas 5
    # Compare the estimate with a full simulation of one day.
    rashomon availability --system raft --mttf 2h --verify 1d

    Exit codes: 0 success, 2 --verify found a difference of more than 10 %, 3 bad input, 4 a protocol could not be
    simulated or the chart could not be written.
    """
    if mttf < mttr:
        raise BadInput(
            f"--mttf {_format_time(mttf)} is shorter than --mttr {_format_time(mttr)}, so replicas would be down most of the "
            "time: give the time between failures as --mttf, and the time that a repair takes as --mttr"
        )
    variants = variants_of(systems)
    failures = Failures(mttf, mttr, replicas, seed)
    title = f"{counted(replicas, 'replica')}, each with MTTF {_format_time(mttf)} and MTTR {_format_time(mttr)}"
    out = console(log_columns=120, quiet=as_json)
    code = EXIT_AS_EXPECTED
    rows: list[dict[str, Any]]
    picture_error = ""
    if verify is None:
        _prepare_picture(picture)
        out.print(f"{title}; {kills:,} simulated failures, seed {seed}")
        call = partial(estimate, failures=failures, kills=kills, replay_seconds=replay)
        estimates, errors = _simulate(out, call, variants, jobs)
        estimates.sort(key=lambda result: result.total_seconds)
        rows = [asdict(result) for result in estimates]
        if estimates:
            _print_estimates(out, variants, estimates, replay)
            try:
                write_atomically(picture, render_svg(title, estimates))
            except OSError as error:
                picture_error = _describe_unwritable(picture, error.strerror)
            else:
                out.print(f"picture: {picture}", markup=False)
    else:
        kills = sum(span.is_kill for span in failures.generate_period(verify))
        out.print(f"{title}; {counted(kills, 'failure')} in {_format_time(verify)}, seed {seed}")
        check = partial(compare, failures=failures, seconds=verify, replay_seconds=replay)
        comparisons, errors = _simulate(out, check, variants, jobs)
        rows = [{**comparison._asdict(), "difference": comparison.difference} for comparison in comparisons]
        if comparisons and not _print_comparisons(out, comparisons):
            code = EXIT_UNKNOWN
    if as_json:
        click.echo(json.dumps({**asdict(failures), "protocols": rows, "errors": errors}, indent=2))
    for name, reason in errors.items():
        out.print(f"{name} could not be simulated: {reason}", markup=False, style="red")
    if picture_error:
        raise RunFailed(picture_error)
    sys.exit(EXIT_RUN_FAILED if errors else code)


def _prepare_picture(path: Path) -> None:
    """Check that the chart can be written to `path`, before minutes are spent on the simulation."""
    if path.suffix != ".svg":
        raise BadInput(f"--picture {path}: the picture is an SVG file: end its name with .svg")
    if path.exists() and not (path.is_file() and (not path.stat().st_size or is_chart(path.read_bytes()))):
        raise BadInput(f"--picture {path}: this file exists and is not such a chart: name another file, or remove it")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        problem = f"its directory cannot be created ({error.strerror})"
        raise BadInput(f"--picture {path}: {problem}: choose another path") from error
    if shutil.disk_usage(path.parent).free < MIN_FREE_BYTES:
        raise RunFailed(_describe_unwritable(path, "the disk is full"))


def _describe_unwritable(picture: Path, reason: str | None) -> str:
    return f"cannot write the picture {picture} ({reason}): free some space, or name another file with --picture"


def _simulate(
    out: Console, call: Callable[[AvailabilityVariant], T], variants: Sequence[AvailabilityVariant], jobs: int | None
) -> tuple[list[T], Mapping[str, str]]:
    """Run `call` for each variant in worker processes.

    Returns the results of the successful calls, and a mapping from the title of each failed variant to its error
    message.
    """
    with LocalExecutor(min(jobs or usable_cores(), len(variants)), _TIME_LIMIT_SECONDS, estimate) as executor:
        futures = {variant.title: executor.submit(call, variant) for variant in variants}

        def progress() -> str:
            waiting = [title for title, future in futures.items() if not future.done()]
            return f"{len(futures) - len(waiting)} of {len(futures)} done; simulating {next(iter(waiting), 'nothing')}"

        with LiveDisplay(out, lambda: Text(progress()), progress) as display:
            while wait(futures.values(), POLL_SECONDS).not_done:
                display.update()
    errors = {
        title: str(as_rashomon_error(error)) for title, future in futures.items() if (error := future.exception())
    }
    return [future.result() for title, future in futures.items() if title not in errors], errors


def _print_estimates(
    out: Console, variants: Sequence[AvailabilityVariant], estimates: Sequence[Estimate], replay_seconds: float
) -> None:
    table = plain_table("protocol", "nines", "half\nMTTR", "twice\nMTTF", "lost s\na year", "±", *CAUSES)
    for result in estimates:
        if result.nines is None:
            table.add_row(Text(result.title), "?", "", "", "0")
            continue
        table.add_row(
            Text(result.title),
            f"{result.nines:.1f}",
            *(
                "?" if nines is None else f"{nines - result.nines:+z.1f}"
                for nines in (result.nines_with_half_mttr, result.nines_with_double_mttf)
            ),
            format_seconds(result.total_seconds),
            f"{result.error:.0%}",
            *(format_seconds(seconds) if seconds else "" for seconds in result.seconds_a_year.values()),
        )
    out.print()
    out.print(table)
    out.print()
    legend = {
        "nines": "the availability of writes; 5 nines means that writes succeed 99.999 % of the time",
        "half MTTR": "how much the number of nines increases if repairs take half as long",
        "twice MTTF": "how much the number of nines increases if replicas fail half as often",
        "lost s": "the total outage time in seconds per year; the last five columns show the time due to each cause",
        "±": "the statistical error of the total outage time, as a percentage of that time",
        **CAUSES,
    }
    if any(result.nines is None for result in estimates):
        legend["?"] = "no outage was observed: simulate more failures with --failures"
    for column, meaning in legend.items():
        print_indented(out, f"{column:<12}{meaning}", " " * 12)
    seconds = {result.title: format_seconds(result.total_seconds) for result in estimates}
    for note in protocol_notes(variants, seconds, replay_seconds):
        out.print(f"\n{note}", markup=False)


def _print_comparisons(out: Console, comparisons: Sequence[PeriodComparison]) -> bool:
    """Print each estimate next to its full simulation. Return whether all of them agree within the tolerance."""
    table = plain_table("seconds of outage", "estimate", "full simulation", "difference")
    for comparison in comparisons:
        table.add_row(
            Text(comparison.title),
            f"{comparison.added_up_seconds:,.2f}",
            f"{comparison.whole_seconds:,.2f}",
            f"{comparison.difference:+z.1%}",
        )
    out.print()
    out.print(table)
    differing = [comparison.title for comparison in comparisons if abs(comparison.difference) > _TOLERANCE]
    sentence = (
        f"More than {_TOLERANCE * 100:g} % apart: {'; '.join(differing)}."
        if differing
        else f"All agree within {_TOLERANCE * 100:g} %."
    )
    out.print(f"\n{sentence}", markup=False)
    return not differing
