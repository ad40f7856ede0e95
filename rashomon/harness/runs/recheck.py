"""Checks the stored history of a run again, with all checkers of that run. This implements `rashomon check DIRECTORY`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import Checker, Limits
from rashomon.checking.checkers.consistency import Consistency
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.checking.checkers.run.conditions import Circumstances, Conditions, decide
from rashomon.checking.checkers.run.stored_outcome import reject_shortened_history, stored_circumstances
from rashomon.checking.history.events import BadHistory, Event, read_history
from rashomon.checking.history.validate import validate
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import check_options, for_interrupted_run, make_checkers
from rashomon.harness.diagnosis.acceptance.entries import summarize_accepted
from rashomon.harness.diagnosis.acceptance.known_findings import StoredKnownFindings
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.earlier_formats import translate_event
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.replay import read_spec_of_any_format, verify_custom_code
from rashomon.harness.runs.results import saved_statuses
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Workload
from rashomon.node.registry import Registry, UnknownName, imported_class


def check_run(
    history: Path,
    limits: Limits,
    linearization: bool = False,
    trust: bool = False,
    verdict_only: bool = False,
    consistency: str | None = None,
) -> list[CheckResult]:
    """Check the `history.jsonl` of a run with all checkers of that run.

    - `linearization`: if the history is valid, include a linearization in the result.
    - `trust`: import the run's custom workloads and checkers even if their code has changed since the run.
    - `verdict_only`: do not search for findings if the history is not linearizable.
    - `consistency`: check this consistency model instead. Of the run's own checkers, only `client` is then used.

    Raises `BadInput` if the history is malformed, or is not in a run directory.
    """
    directory = history.parent
    spec_file = directory / "run.yaml"
    events: Sequence[Event]
    try:
        events = read_history(history)
    except BadHistory as error:
        raise BadInput(str(error)) from error
    if problems := validate(events):
        raise BadInput(f"{history}: the history is malformed: {problems[0]}")
    reject_shortened_history(directory, events)
    spec, format, missing, predates_recovery_evidence = read_spec_of_any_format(directory)
    if format == 1:
        events = list(map(translate_event, events))
    if missing and format > 1:
        raise BadInput(
            f"{spec_file}: {missing[0]!r} is missing, so the file was truncated or edited: name a model with --model"
        )
    _import_code(spec, directory, trust)
    try:
        checkers = make_checkers(spec)
        options = check_options(spec, limits)
    except UnknownName as error:
        raise BadInput(f"{spec_file}: {error}") from error
    if predates_recovery_evidence:
        options = replace(options, verifies_recovery=False)
    circumstances = stored_circumstances(directory)
    if circumstances.interrupted:
        options = for_interrupted_run(options, events)
    linearizable = Linearizable(linearization, verdict_only)
    checkers = [linearizable if type(checker) is Linearizable else checker for checker in checkers]
    if consistency is not None:
        checkers = [Consistency(consistency), *(checker for checker in checkers if isinstance(checker, ClientErrors))]
    acceptance = StoredKnownFindings(
        spec, events, partial(saved_statuses, directory), partial(_stored_results, directory)
    )
    checks = acceptance.check(checkers, options)
    results = _with_circumstances(checks, circumstances)
    results += [CheckResult("accept", "valid", sentence) for sentence in summarize_accepted(acceptance.accepted())]
    if missing:
        results[0].statistics["warning"] = (
            f"run.yaml has format {format} and lacks {', '.join(missing)}: defaults were used"
        )
    return with_facts(results)


def _stored_results(directory: Path) -> RunResult:
    from rashomon.harness.report.run_directory import read_results  # slow to import

    return read_results(directory, [])


def _with_circumstances(results: list[CheckResult], circumstances: Circumstances) -> list[CheckResult]:
    """Return results whose worst verdict is the verdict of the run."""
    verdict, reason, unmet = decide(results, circumstances)
    if any((result.verdict, result.unmet) == (verdict, unmet) for result in results):
        return results
    doubted = [replace(result, verdict="unknown") if result.verdict == "violation" else result for result in results]
    return [*doubted, CheckResult(Conditions.name, verdict, reason, unmet=unmet)]


def _import_code(spec: RunSpec, directory: Path, trust: bool) -> None:
    """Import the run's custom workload and checkers, after `verify_custom_code` has accepted them. Raises `BadInput`."""
    named: list[tuple[str, Registry, type]] = [(spec.workload.name, WORKLOADS, Workload)]
    named += [(name, CHECKERS, Checker) for name in spec.checks.checkers]
    for name, registry, base in named:
        if ":" not in name or imported_class(name, base) is not None:
            continue
        verify_custom_code(spec, directory, [name], trust)
        try:
            registry[name]
        except UnknownName as error:
            raise BadInput(f"{directory / 'run.yaml'}: {error}: name a model with --model") from error
        if imported_class(name, base) is None:
            raise BadInput(f"{directory / 'run.yaml'}: {name} is not a {registry.kind}: name a model with --model")
