"""Arguments and options that several commands share, and the handling of Ctrl-C and other signals."""

from __future__ import annotations

import math
import signal
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, Any, TypeVar

import click

from rashomon.common.database_url import mentions_database_url
from rashomon.common.errors import BadInput

if TYPE_CHECKING:
    from rashomon.harness.spec.run import RunSpec
    from rashomon.search.executor import RemoteExecutor

RESULTS = Path("results")
_VERBOSE = "rashomon.verbose"

_Command = TypeVar("_Command", bound=Callable[..., Any])


class Duration(click.FloatRange):
    """A positive command-line number in a unit such as seconds. Unlike click's `FloatRange`, it rejects `nan`."""

    def __init__(self, unit: str, maximum: float | None = None) -> None:
        super().__init__(min=0, min_open=True, max=maximum)
        self.unit = unit

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        number: float = super().convert(value, param, ctx)
        if math.isnan(number):
            self.fail(f"nan is not a number of {self.unit}.", param, ctx)
        return number


SECONDS = Duration("seconds")
SECONDS_UP_TO_A_DAY = Duration("seconds", maximum=86_400)
MINUTES_UP_TO_A_WEEK = Duration("minutes", maximum=60 * 24 * 7)


class _Campaign(click.Path):
    """A command-line argument that names a campaign file or a built-in campaign.

    With `or_system`, it can also name a built-in external system.
    """

    def __init__(self, or_system: bool = False) -> None:
        super().__init__(path_type=Path)
        self._or_system = or_system

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Path:
        from rashomon.harness.campaign.locate import (
            builtin_system_names,
            find_campaign,
            is_campaign_file,
            locate_system,
        )
        from rashomon.harness.sources import importable

        if mentions_database_url(str(value)) or str(value).startswith("sqlite:/"):
            raise BadInput("a database URL is a system, not a campaign: list it in a campaign file, as `systems: URL`")
        path = Path(str(super().convert(value, param, ctx)))
        if self._or_system and str(path) in builtin_system_names() and not is_campaign_file(path):
            path = Path(locate_system(str(path), Path()))
        if not str(value).endswith("/"):  # `bugs/` is a directory, although `bugs` is a built-in campaign
            path = find_campaign(path)
        if ctx is not None:
            ctx.with_resource(importable(path.parent))
        return path


class _RunDirectory(click.Path):
    """A command-line argument that names a run directory."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Path:
        path = Path(str(super().convert(value, param, ctx)))
        if not (path / "run.yaml").is_file():
            raise BadInput(f"{path}: is not a run directory (it has no run.yaml): name one such as results/latest")
        return path.resolve()


def _keep_data(context: click.Context, parameter: click.Parameter, is_set: bool) -> None:
    if is_set:
        from rashomon.harness.runs.kept_data import keeping_data  # slow to import

        context.with_resource(keeping_data())


def _remember_verbose(context: click.Context, parameter: click.Parameter, is_set: bool) -> None:
    context.meta[_VERBOSE] = is_set


def is_verbose() -> bool:
    """Return whether the current command has the option `--verbose`."""
    context = click.get_current_context(silent=True)
    return context is not None and context.meta.get(_VERBOSE, False)


campaigns_argument = click.argument("campaigns", metavar="CAMPAIGN...", type=_Campaign(), nargs=-1, required=True)
campaign_or_system_argument = click.argument("campaign", type=_Campaign(or_system=True))
run_argument = click.argument("run_directory", metavar="RUN", type=_RunDirectory(path_type=Path))
cluster_option = click.option(
    "--cluster",
    type=click.Choice(["local", "docker", "simulated"]),
    help="The kind of cluster. Default: as in the campaign or run.",
)
only_option = click.option("--only", metavar="TEXT", help="Run only the cases whose name contains TEXT.")
keep_data_option = click.option(
    "--keep-data",
    is_flag=True,
    expose_value=False,
    callback=_keep_data,
    help="If a run is not valid, keep its traffic as traffic.pcap, and the directories of local replicas under data/.",
)
verbose_option = click.option(
    "-v",
    "--verbose",
    is_flag=True,
    expose_value=False,
    callback=_remember_verbose,
    help="Also print further findings, errors, log summaries and measurements, which the report always has.",
)
trust_option = click.option(
    "--trust",
    is_flag=True,
    help="Import the custom code that RUN names, even if the code has changed or the run comes from someone else.",
)
results_option = click.option("--results", metavar="DIRECTORY", type=click.Path(path_type=Path), default=RESULTS,
                              show_default=True, help="The directory that results are written to.")  # fmt: skip
jobs_option = click.option(
    "--jobs", type=click.IntRange(1, 1024), metavar="N", help="The number of worker processes. Default: one per core."
)
executor_option = click.option(
    "--executor",
    metavar="WHERE",
    default="processes",
    show_default=True,
    help="Where to execute runs: `processes` on this machine, or `dask:ADDRESS` on the workers of a Dask scheduler, "
    "as in dask:tcp://scheduler:8786.",
)
first_seed_option = click.option(
    "--seed",
    type=click.IntRange(min=0),
    metavar="N",
    help="The seed of the first run. Later runs use N+1, N+2, and so on.",
)


def names_option(singular: str, plural: str, help: str) -> Callable[[_Command], _Command]:
    """Create an option for a list of names, which is spelled either `--<singular>` or `--<plural>`.

    The option can be repeated, and each value can hold several names separated by commas. The command receives a tuple of all
    names in its parameter `plural`.
    """

    def split(context: click.Context, parameter: click.Parameter, values: Sequence[str]) -> tuple[str, ...]:
        return tuple(name.strip() for value in values for name in value.split(","))

    help = f"{help} Separate names with commas, or repeat the option."
    spellings = f"--{singular}", f"--{plural}"
    return click.option(*spellings, plural, metavar="NAME,...", multiple=True, callback=split, help=help)


def systems_option(help: str) -> Callable[[_Command], _Command]:
    """Create the option `--system`, which can also be spelled `--systems`."""
    return names_option("system", "systems", help)


def select_cases(cases: Sequence[RunSpec], text: str | None) -> list[RunSpec]:
    """Return the cases whose name contains `text`, or all cases if `text` is None. Raises `BadInput` if no case matches."""
    from rashomon.harness.campaign.case_names import matching_cases  # slow to import

    return matching_cases(cases, text, "--only")


@contextmanager
def loading_campaign(campaign: Path, results: Path, dry_run: bool) -> Iterator[None]:
    """Enter an error of the block in the campaign's JUnit file, so that the file shows no old success."""
    try:
        yield
    except BadInput as error:
        if not dry_run:
            from rashomon.harness.runs.campaign_junit import record_load_error  # slow to import

            record_load_error(campaign, results, error)
        raise


@contextmanager
def executor_and_jobs(executor: str, jobs: int | None) -> Iterator[tuple[RemoteExecutor | None, int]]:
    """Yield the executor that `--executor` selects, and the number of runs to execute in parallel.

    The executor is None if the runs use processes on this machine.
    """
    if executor == "processes":
        from rashomon.checking.checkers.limits import usable_cores  # slow to import

        yield None, jobs or usable_cores()
        return
    kind, _, address = executor.partition(":")
    if kind != "dask" or not address:
        raise BadInput(
            f"--executor {executor}: is neither `processes` nor `dask:ADDRESS`, such as dask:tcp://host:8786"
        )
    if jobs is not None:
        raise BadInput(
            "--jobs applies only to local processes: remove it, and set the parallelism when you start the Dask workers"
        )
    from rashomon.search.dask_executor import DaskExecutor  # not needed by most commands

    with DaskExecutor(address) as workers:
        yield workers, workers.jobs


@contextmanager
def signals_interrupt() -> Iterator[None]:
    """Within the block, make SIGTERM and SIGHUP raise `KeyboardInterrupt`, so that clusters are stopped as after Ctrl-C."""

    def on_signal(number: int, frame: FrameType | None) -> None:
        raise KeyboardInterrupt

    with _handling((signal.SIGTERM, signal.SIGHUP), on_signal):
        yield


@contextmanager
def interruptible() -> Iterator[threading.Event]:
    """Yield an event that is set by the first Ctrl-C, SIGTERM or SIGHUP. A second signal raises `KeyboardInterrupt`."""
    interrupt = threading.Event()
    pending: list[int] = []

    def on_signal(number: int, frame: FrameType | None) -> None:
        pending.append(number)
        if len(pending) > 1:
            return  # this call has interrupted the handler, which may hold the event's lock
        was_set = interrupt.is_set()
        if not was_set:
            interrupt.set()
        is_repeated = was_set or len(pending) > 1
        pending.clear()
        if is_repeated:
            raise KeyboardInterrupt("twice: stopped immediately; the files recorded so far are kept")

    with _handling((signal.SIGINT, signal.SIGTERM, signal.SIGHUP), on_signal):
        yield interrupt


@contextmanager
def _handling(numbers: Iterable[signal.Signals], handler: Callable[[int, FrameType | None], None]) -> Iterator[None]:
    """Install `handler` for the given signals within the block."""
    before = {number: signal.signal(number, handler) for number in numbers}
    try:
        if before.get(signal.SIGHUP) is signal.SIG_IGN:  # started with `nohup`
            signal.signal(signal.SIGHUP, signal.SIG_IGN)
        yield
    finally:
        for number, old in before.items():
            signal.signal(number, old)
