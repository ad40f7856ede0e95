"""Prepares the opening lines, the warnings and the key figures of a report."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from pydantic_core import PydanticUndefined, to_jsonable_python

from rashomon.harness.checkers.text.finding_lines import is_same_sentence
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.maelstrom_figures import KeyFigure
from rashomon.harness.report.pictures.finding import FindingView
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.summary import (
    failover_time,
    longest_outage,
    reason_lines,
    seed_text,
    silent_sentence,
    verified_faults,
)
from rashomon.harness.report.text import (
    as_sentences,
    format_count,
    format_options,
    name_with_options,
    plain_text,
)
from rashomon.harness.run_result import RunResult
from rashomon.harness.spec.run import Named
from rashomon.harness.text import capitalize
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry


def lead_lines(result: RunResult, findings: Sequence[FindingView], why: str) -> list[str]:
    """Return the lines below the headline: the explanation `why`, and the reason for the verdict.

    The proof follows directly, so the lines of its text are omitted here.
    """
    if findings and findings[0].number:  # the reason is the text of a milder finding
        return list(filter(None, [why]))
    in_proof = {line for finding in findings for line in finding.sentence.split("\n")}
    reason = [line for line in reason_lines(result, result.headline) if line not in in_proof]
    if findings and reason:  # the summary of a check may begin with the first line of its finding
        clause, _, rest = reason[0].partition("; ")
        if is_same_sentence(clause, findings[0].lines.headline):
            reason[0] = rest
    return list(filter(None, [why, *reason]))


def strongest_model(result: RunResult) -> list[KeyFigure]:
    """Return a key figure for the strongest consistency model that holds. Empty if the `consistency` checker did not run."""
    strongest = result.statistics("consistency").get("strongest")
    if strongest is None:
        return []
    return [
        KeyFigure(
            "Strongest model",
            " and ".join(as_sentences(strongest)) or "none",
            "the strongest consistency model (linearizable, sequential or causal) that the history was proved to satisfy",
        )
    ]


def key_figures(run: RunResult, has_load: bool = True) -> list[KeyFigure]:
    """Return the key figures of a run. Without a steady load, the gaps between its operations mean nothing."""
    faults = "–" if run.faults is None else verified_faults(run) or "none"
    gaps = [
        KeyFigure(
            "Failover",
            failover_time(run) or "–",
            run.failover or "shown only if another replica took over",
        ),
        KeyFigure(
            "Longest outage",
            _seconds(longest_outage(run), decimals=2),
            "the longest time without any successful operation",
        ),
    ]
    return [
        *(gaps if has_load else ()),
        KeyFigure("Faults verified", faults, "the faults whose effect was confirmed by a measurement"),
        KeyFigure("Workload", _seconds(run.seconds.work), "how long clients sent operations"),
        KeyFigure(
            "Total time",
            _seconds(run.seconds.total),
            "the time from the start of the cluster to the verdict",
        ),
        KeyFigure("Seed", seed_text(run), "the number that determines all random choices of the run"),
        KeyFigure(
            "Cluster",
            run.cluster if run.replicas is None else f"{run.cluster} × {run.replicas}",
            "kind of cluster × number of replicas",
        ),
    ]


def _seconds(value: float | None, decimals: int = 1) -> str:
    return "–" if value is None else f"{value:.{decimals}f} s"


def file_figures(run: RunDirectory) -> list[KeyFigure]:
    """Return the key figures of a history that is not part of a run."""
    models = [check.statistics["model"] for check in run.results.checks if "model" in check.statistics]
    figures = [
        KeyFigure("Model", ", ".join(as_sentences(models)), "the specification that the history was checked against"),
        KeyFigure("Format", run.checked.format if run.checked else "", "the format of the history file"),
    ]
    return [figure for figure in figures if figure.value]


def page_warnings(run: RunDirectory, result: RunResult) -> list[str]:
    """Return the warnings for the top of a report: reasons to doubt the rest of the page, which readers must see first."""
    warnings = []
    if result.error:
        warnings.append(f"The run failed: {result.error}")
    if result.interrupted:
        warnings.append("The run was interrupted. Only the operations before the interruption were checked.")
    if silent := silent_sentence(result):
        warnings.append(f"{silent}: see the replicas' logs below.")
    warnings += [f"The network can't be trusted: {sentence}" for sentence in as_sentences(run.results.tainted)]
    warnings += [capitalize(sentence) for sentence in as_sentences(run.results.caveats)]
    warnings += [f"The history is malformed: {problem}" for problem in as_sentences(run.results.audit)]
    client_bugs = [error for error in run.results.client_errors if error.is_mistake]
    warnings += [
        f"A bug in the client: {format_count(error.count)} {plain_text(error.f, 60)} operations ended with "
        + plain_text(error.text)
        for error in client_bugs[:3]
    ]
    return warnings + run.problems


@dataclass(frozen=True)
class SetupRow:
    """One part of a run, such as its system, formatted for display."""

    title: str
    name: str
    details: str = ""
    """The seeded bugs, and the options that differ from their defaults."""
    defaults: str = ""
    """The options that have their default values. The report folds them away."""


def setup_rows(result: RunResult, faults: Sequence[RecordedInjection]) -> list[SetupRow]:
    """Return a row for each of the run's system, state machine, workload and faults."""
    bugs = [f"seeded bug: {bug}" for bug in as_sentences(result.system.bugs)]
    kinds = list(dict.fromkeys(fault.fault for fault in faults))
    parts = (
        ("System", result.system.name, *_split_options(result.system, PROTOCOLS, bugs)),
        ("State machine", result.machine, "", ""),  # a run with transactions has none
        ("Workload", result.workload.name, *_split_options(result.workload, WORKLOADS)),
        ("Faults", result.nemesis, ", ".join(kinds) if len(kinds) > 1 else "", ""),
    )
    return [SetupRow(title, name_with_options(name), details, rest) for title, name, details, rest in parts if name]


def _split_options(part: Named, registry: Registry, remarks: Sequence[str] = ()) -> tuple[str, str]:
    """Format the `remarks` with the options that differ from their defaults, and separately the other options.

    The defaults of a user's part are unknown unless its code is already imported. An option then counts as changed if the
    campaign stated it.
    """
    declared = _declared_defaults(part.name, registry)
    changed: dict[str, Any] = {}
    unchanged: dict[str, Any] = {}
    for option, value in part.options.items():
        is_changed = value != declared[option] if option in declared else option in part.stated
        (changed if is_changed else unchanged)[option] = value
    return ", ".join(filter(None, [*remarks, format_options(changed)])), format_options(unchanged)


def _declared_defaults(name: str, registry: Registry) -> dict[str, Any]:
    """Return the default of each option as a JSON value. This never imports code that a stored run names."""
    fields = getattr(getattr(registry.trusted(name), "Options", None), "model_fields", {})
    return {
        option: to_jsonable_python(field.default, fallback=repr)
        for option, field in fields.items()
        if field.default is not PydanticUndefined
    }
