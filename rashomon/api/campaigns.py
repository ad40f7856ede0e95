"""The function `run`, and the cases that the pytest plugin turns into tests."""

from __future__ import annotations

import logging
import math
import re
import sys
import threading
from collections.abc import Mapping, Sequence
from functools import partial
from os import PathLike, fspath
from pathlib import Path
from typing import Any, Literal, get_args

from pydantic import ValidationError

from rashomon.api.machine import require_abilities, using_machine
from rashomon.checking.history.operations import grouped
from rashomon.checking.history.values import json_value
from rashomon.common.errors import EXIT_BAD_INPUT, BadInput, MissingAbility, RashomonError, RunFailed
from rashomon.common.yaml_document import DocumentError, explain
from rashomon.harness.campaign.case_names import matching_cases, without_seed
from rashomon.harness.campaign.load import (
    Overrides,
    is_regression_test,
    load_campaign,
    parse_campaign,
    reject_ignored_overrides,
)
from rashomon.harness.campaign.locate import builtin_campaigns, find_campaign, is_campaign_file
from rashomon.harness.campaign.validate import check_case
from rashomon.harness.clusters.capabilities import assuming_namespaces
from rashomon.harness.report.junit import entries_of
from rashomon.harness.run_result import RunResult
from rashomon.harness.runner.choice import runner_for_systems
from rashomon.harness.runs.campaign import CampaignRunner, seeds_of_search
from rashomon.harness.runs.campaign_junit import record_load_error, starting
from rashomon.harness.runs.campaign_results import CampaignResults
from rashomon.harness.runs.client_check import CheckedClients, ClientCheck, ClientVerdict
from rashomon.harness.runs.harness_log import only_to_files
from rashomon.harness.runs.regressions import plan_repeats, run_in_turns
from rashomon.harness.runs.run import public_errors
from rashomon.harness.sources import importable
from rashomon.harness.spec.run import MAX_PROGRAM_REPLICAS, RunSpec
from rashomon.secrets.redact import redact_input

_log = logging.getLogger(__name__)

_MAPPING_FILE = "campaign"
Campaign = str | PathLike[str] | Mapping[str, Any]
ClusterName = Literal["local", "docker", "simulated"]
runner_notices: list[str] = []
"""What this process has printed about the runner container. pytest captures that, so its summary repeats it."""


def run(
    campaign: str | PathLike[str] | Mapping[str, Any],
    *,
    seed: int | None = None,
    cluster: Literal["local", "docker", "simulated"] | None = None,
    duration_seconds: float | None = None,
    replicas: int | None = None,
    only: str | None = None,
    results: str | PathLike[str] = "results",
) -> CampaignResults:
    """Run every case of a campaign, as `rashomon run` does, and return the results.

    The function prints nothing, and can be called from any thread.

    - `campaign`: the path of a YAML file, the name of a built-in campaign, or a dictionary with the keys of such a file.
      Paths in a dictionary are relative to the current directory.
    - `seed`, `only`, `results`: the same as the options of `rashomon run` with these names.
    - `cluster`, `duration_seconds`, `replicas`: replace the campaign's values in every case.

    A violation is a result, not an exception. The function raises `BadInput` if the campaign is invalid, and
    `MissingAbility` if this machine cannot run it. If a run cannot be carried out, it raises `RunFailed` without starting
    the remaining cases. After Ctrl-C, it stops the cluster, saves what was recorded, and raises `KeyboardInterrupt`.
    """
    __tracebackhide__ = True  # for pytest
    overrides = make_overrides(seed, cluster, duration_seconds, replicas)
    cases, file = load_cases(campaign, Path(), overrides, only, Path(results))
    reject_ignored_overrides(overrides, cases)
    return run_cases(cases, file, Path(results), seed is not None)


class CampaignCase:
    """One case of a campaign. The pytest fixture `rashomon_case` has this type.

    The seeds of a case with `until_violation` form a single `CampaignCase`, because only one of them has to find the
    violation. So do those of a saved finding that expects `valid`.
    """

    name: str
    """The name of the case, such as `raft, register, kill, seed 1`."""
    seeds: tuple[int, ...]
    """The seed of the case, or the seeds to try."""

    def __init__(self, specs: Sequence[RunSpec], file: Path, results: Path) -> None:
        self.name = specs[0].case if len(specs) == 1 else without_seed(specs[0].case)
        self.seeds = tuple(spec.seed for spec in specs)
        self._specs = specs
        self._file = file
        self._results = results
        self._has_given_seed = False

    def run(self) -> CampaignResults:
        """Run the case, and return its results. This raises the same exceptions as `rashomon.run`."""
        __tracebackhide__ = True  # for pytest
        return run_cases(self._specs, self._file, self._results, self._has_given_seed)

    def __repr__(self) -> str:
        return f"<CampaignCase {self.name}>"


def split_cases(
    specs: Sequence[RunSpec], file: Path, results: Path, has_given_seed: bool = False
) -> list[CampaignCase]:
    """Split a campaign into the parts that can run independently."""
    if is_regression_test(file):
        parts = list(grouped(specs, lambda spec: without_seed(spec.case)).values())
    else:
        searches = [(spec, seeds_of_search(spec, specs)) for spec in specs]
        parts = [seeds for spec, seeds in searches if spec is seeds[0]]
    cases = [CampaignCase(seeds, file, results) for seeds in parts]
    for case in cases:
        case._has_given_seed = has_given_seed
    return cases


def make_overrides(
    seed: int | None = None,
    cluster: ClusterName | None = None,
    duration_seconds: float | None = None,
    replicas: int | None = None,
) -> Overrides:
    """Validate the arguments that replace a campaign's values, so that an error names the argument instead of the file."""
    if seed is not None and (type(seed) is not int or seed < 0):
        raise BadInput(f"seed={seed!r}: give an integer of 0 or more")
    if cluster is not None and cluster not in get_args(ClusterName):
        raise BadInput(f"cluster={_quote(cluster)}: give one of {', '.join(map(repr, get_args(ClusterName)))}")
    if duration_seconds is not None and not (type(duration_seconds) in (int, float) and 0 < duration_seconds <= 86_400):
        raise BadInput(f"duration_seconds={duration_seconds!r}: give a number greater than 0, and at most 86400")
    if replicas is not None and (type(replicas) is not int or not 1 <= replicas <= MAX_PROGRAM_REPLICAS):
        raise BadInput(f"replicas={replicas!r}: give an integer from 1 to {MAX_PROGRAM_REPLICAS}")
    return Overrides(cluster=cluster, seed=seed, duration_seconds=duration_seconds, replicas=replicas)


def load_cases(
    campaign: Campaign, base: Path, overrides: Overrides, only: str | None, results: Path
) -> tuple[list[RunSpec], Path]:
    """Return the cases of a campaign, and its file, whose directory holds its custom classes. Paths are relative to `base`.

    A mapping gets the path of a file in `base` that does not exist. If the campaign is invalid, its entries in the JUnit
    file in `results` are replaced by the error.
    """
    __tracebackhide__ = True  # for pytest
    try:
        return _load_cases(campaign, base, overrides, only)
    except BadInput as error:
        if isinstance(campaign, Mapping | str | PathLike):
            record_load_error(campaign if isinstance(campaign, Mapping) else base / campaign, results, error)
        # The causes and the frames quote the campaign, in which a database URL may have a password.
        raise error.with_traceback(None) from None


def _load_cases(campaign: Campaign, base: Path, overrides: Overrides, only: str | None) -> tuple[list[RunSpec], Path]:
    if not isinstance(campaign, str | PathLike | Mapping):
        raise BadInput(
            f"the campaign must be a path, the name of a built-in campaign or a dict, not {_quote(campaign)}"
        )
    if not isinstance(only, str | None):
        raise BadInput(f"only={_quote(only)}: give a part of a case's name, as a string")
    with public_errors(), assuming_namespaces():
        if isinstance(campaign, Mapping):
            path = base / _MAPPING_FILE
            with importable(base):
                cases = parse_mapping(campaign, base, overrides)
        else:
            path = base / campaign
            is_name = re.fullmatch(r"[\w-]+", fspath(campaign)) and not is_campaign_file(path)
            path = _builtin_campaign(fspath(campaign), path) if is_name else find_campaign(path)
            with importable(path.parent):
                cases = load_campaign(path, overrides)
        return matching_cases(cases, only, "only"), path.parent.resolve() / path.name


def _quote(argument: object) -> str:
    return redact_input(repr(argument))[:80]


def _builtin_campaign(name: str, path: Path) -> Path:
    """Return the path of a built-in campaign, even if the current directory has something else of that name at `path`."""
    return builtin_campaigns().get(name) or find_campaign(path if path.is_file() else Path(name))


def parse_mapping(
    campaign: Mapping[str, Any], base: Path, overrides: Overrides, origin: str = "the campaign"
) -> list[RunSpec]:
    """Return the cases of a campaign that was written in Python. Error messages refer to it as `origin`."""
    __tracebackhide__ = True  # pytest would print the arguments, which may include a password
    path = base / _MAPPING_FILE
    try:
        return parse_campaign(_plain(campaign), path, overrides)
    except DocumentError as error:
        if error.path != path:  # the error is in a system description
            raise
        raise BadInput(f"in {origin}: {error.problem}") from None


def _plain(value: Any) -> Any:
    """Convert a campaign that was written in Python to the types that a YAML file can have."""
    if isinstance(value, Mapping):
        return {_plain(key): _plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple | range):
        return [_plain(item) for item in value]
    try:
        return fspath(value) if isinstance(value, PathLike) else json_value(value)
    except TypeError:
        advice = (
            'name a class as "package.module:Class"' if isinstance(value, type) else "use only values that YAML has"
        )
        raise BadInput(f"the campaign cannot contain {_quote(value)}: {advice}") from None


def run_cases(cases: Sequence[RunSpec], file: Path, results: Path, has_given_seed: bool) -> CampaignResults:
    """Check the machine and the clients, and then run the cases, in the runner container if they need it."""
    __tracebackhide__ = True  # for pytest
    with public_errors():
        names = [case.system.name for case in cases]
        if runner := runner_for_systems(names, [file.parent, results], _show_runner_notice):
            from rashomon.harness.runner.calls import call

            return call(runner, _run_in_runner, cases, file, results, has_given_seed)
    return _run_here(cases, file, results, has_given_seed)


def _show_runner_notice(notice: str) -> None:
    if notice not in runner_notices and not notice.startswith(" "):  # the output of Docker is indented
        runner_notices.append(notice)
        print(f"rashomon: {notice}", file=sys.stderr, flush=True)


def _run_in_runner(cases: Sequence[RunSpec], file: Path, results: Path, has_given_seed: bool) -> CampaignResults:
    try:
        with importable(file.parent):
            for case in cases:
                check_case(case)  # a Mac cannot know which faults the engine's kernel supports
    except ValidationError as error:
        raise MissingAbility(str(explain(error, RunSpec)[0])) from None
    return _run_here(cases, file, results, has_given_seed)


def _run_here(cases: Sequence[RunSpec], file: Path, results: Path, has_given_seed: bool) -> CampaignResults:
    interrupt = threading.Event()
    with public_errors(), importable(file.parent), entries_of(file), only_to_files():
        results = results.absolute()
        schedule = None
        if is_regression_test(file):
            repeated_by_name = {repeated.case.case: repeated for repeated in plan_repeats(file, cases, has_given_seed)}
            cases = [repeated.case for repeated in repeated_by_name.values()]
            schedule = partial(run_in_turns, repeated_by_name, math.inf)
        runner = _StoppingRunner(cases, results, interrupt)
        runner.schedule = schedule
        with starting(cases, results):
            require_abilities(cases)
            checked = check_clients(cases, results)
        runner.client_bugs = client_bugs = checked.bug_by_system
        runner.check_violations = checked.violations
        runner.run()
        client_bugs |= _GuardedClientCheck(results, interrupt).check_after(runner.runs, cases)
    if interrupt.is_set():
        raise KeyboardInterrupt
    return CampaignResults(runner.runs, client_bugs)


def check_clients(cases: Sequence[RunSpec], results: Path) -> CheckedClients:
    """Check the clients that are new or have changed. Raises an error if a client cannot be used at all."""
    interrupt = threading.Event()
    clients = _GuardedClientCheck(results, interrupt).check_new(cases)
    if interrupt.is_set():
        raise KeyboardInterrupt
    if clients.blocking is not None:
        raise _client_error(clients.blocking)
    return clients


class _GuardedClientCheck(ClientCheck):
    def run_case(self, title: str, case: RunSpec) -> tuple[RunResult | RashomonError, Path]:
        with using_machine(case.cluster_kind):
            return super().run_case(title, case)


class _StoppingRunner(CampaignRunner):
    """Runs cases until one cannot be carried out, and raises its error."""

    def run_case(self, case: RunSpec, number: int) -> tuple[RunResult | RashomonError, Path]:
        with using_machine(case.cluster_kind):
            return super().run_case(case, number)

    def handle_failure(self, case: RunSpec, error: RashomonError, directory: Path) -> None:
        if not self.interrupt.is_set():
            raise run_error(case, error, directory) from error

    def run(self) -> None:
        try:
            super().run()
        finally:
            self._try_to_write_overview()

    def _try_to_write_overview(self) -> None:
        try:
            if self.runs:
                self.write_overview()
        except Exception:  # the verdicts do not depend on the index page
            _log.exception("the list of all runs could not be written")


def run_error(case: RunSpec, error: RashomonError, directory: Path) -> RashomonError:
    """Return the exception to raise for a run that could not be carried out."""
    return _public_type(error.exit_code)(f"{case.case}: {error}\n  recorded files: {directory}")


def _client_error(verdict: ClientVerdict) -> RashomonError:
    lines = [f"the check of the client failed: {verdict.problem}", verdict.hint, f"recorded files: {verdict.directory}"]
    return _public_type(verdict.exit_code)("\n  ".join(filter(None, lines)))


def _public_type(exit_code: int) -> type[RashomonError]:
    return BadInput if exit_code == EXIT_BAD_INPUT else RunFailed
