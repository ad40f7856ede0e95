"""Reads the spec of a stored run for a replay, and compares the replay with the original.

On real replicas, the seed determines only the plan: the fault schedule with its targets, and the operations of each
process. The number of operations that a process completes, and their results, may differ. A simulated run repeats
exactly, so the files of two simulated runs are compared line by line (see `rashomon.simulation.runs.compare_simulated`).
"""

from __future__ import annotations

import shlex
import sys
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from pathlib import Path
from typing import Any, NamedTuple

from pydantic import ValidationError

from rashomon.checking.checkers.result import Finding
from rashomon.checking.history.ballast import is_ballast_key
from rashomon.checking.history.events import (
    AIMED,
    FINAL_READS,
    HARNESS,
    NEMESIS,
    WORK_OVER,
    BadHistory,
    Event,
    read_history,
)
from rashomon.checking.history.faults import fault_step_times
from rashomon.checking.history.values import plain_text
from rashomon.common.errors import BadInput
from rashomon.common.files import reject_links
from rashomon.common.text import counted, list_first
from rashomon.common.yaml_document import explain, read_document
from rashomon.faults.schedule import PlannedInjection
from rashomon.faults.targets import has_replaced_target, names_role, targets_in
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.campaign.validate import check_case
from rashomon.harness.earlier_formats import ADDED_KEYS, predates_recovery_evidence, translate_spec
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.runs.directories import HASHES
from rashomon.harness.runs.known_commands import (
    is_known_description,
    is_unknown_command,
    is_unknown_database,
    unknown_script,
)
from rashomon.harness.runs.results import versions
from rashomon.harness.runs.simulated_steps import Label, simulated_steps
from rashomon.harness.sources import hash_command, source_of
from rashomon.harness.spec.run import FORMAT, CodeFile, RunSpec
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.workloads import make_workload
from rashomon.harness.workloads.keyed import has_same_values_everywhere
from rashomon.harness.workloads.pacing import client_of
from rashomon.harness.workloads.workload import keys_of, operation_of
from rashomon.node.registry import find_code

_MAX_CHANGES_LISTED = 3
_SAMPLED_OPERATIONS = 10
_MARGIN_NS = 2_000_000_000  # a run may miss an injection that is planned this close to its end


class StoredSpec(NamedTuple):
    """The content of a `run.yaml`, translated to the current format."""

    spec: RunSpec
    format: int
    missing_keys: list[str]
    """The keys that the file lacks, and that were given defaults."""
    predates_recovery_evidence: bool


def read_spec(directory: Path) -> RunSpec:
    """Read the spec of a stored run in order to replay it.

    Raises `BadInput` if `run.yaml` is missing, invalid or incomplete, because filling in defaults could produce a
    different run. A simulated run of another release is rejected too, unless it is a scenario, which lists its operations
    explicitly.
    """
    spec, _, missing, _ = read_spec_of_any_format(directory)
    if spec.interactive:
        raise BadInput(
            f"{directory}: a Python program chose the operations and faults of this run through `rashomon.cluster`, so "
            "the run cannot be repeated from its files: run that program again"
        )
    if spec.cluster_kind.is_deterministic and spec.scenario is None and (release := other_release(directory)):
        raise BadInput(
            f"{directory}: {release} recorded this simulated run, and only that release repeats it: replay it there, or "
            "shrink it there into a scenario, which later releases can replay"
        )
    if missing:
        raise BadInput(
            f"{directory / 'run.yaml'}: {missing[0]!r} is missing, so the run can't be repeated: "
            "the file was truncated or edited"
        )
    return spec


def other_release(directory: Path) -> str | None:
    """Return the name of the release that recorded a run, or None if this release did."""
    recorded = read_results(directory, []).versions.get("rashomon")
    if recorded and recorded != versions().get("rashomon", recorded):
        return f"Rashomon {plain_text(recorded, 40)}"
    return None if read_spec_of_any_format(directory).format == FORMAT else "an earlier version of Rashomon"


def read_spec_of_any_format(directory: Path) -> StoredSpec:
    """Read the spec of a stored run.

    Raises `BadInput` if `run.yaml` is missing or invalid, or if a newer version of Rashomon wrote it.
    """
    reject_links(directory)
    document = read_document(directory / "run.yaml")
    if not isinstance(document.data, dict):
        raise document.error("this is not the specification of a run: name a run directory, such as results/latest")
    format = document.data.pop("format", 1)
    if type(format) is not int or not 1 <= format <= FORMAT:
        sentence = f"format {format!r:.40} is unknown: this version reads 1 to {FORMAT}, so update Rashomon"
        raise document.error(sentence, ("format",))
    data = document.data if format == FORMAT else translate_spec(document.data, format)
    try:
        spec = RunSpec.model_validate(data)
    except ValidationError as error:
        raise document.error(*explain(error, RunSpec)) from error
    missing = _missing_keys(spec.model_dump(mode="json"), data)
    if format == 1:
        added = ADDED_KEYS if spec.cluster_kind.has_virtual_time else ADDED_KEYS | {"simulation"}
        missing = (key for key in missing if key.rpartition(".")[2] not in added)
    return StoredSpec(spec, format, list(missing), predates_recovery_evidence(document.data, format))


def _missing_keys(complete: Any, given: Any, prefix: str = "") -> Iterator[str]:
    """Yield the dotted path, such as `clients.attempts`, of each key that is in `complete` but not in `given`."""
    if isinstance(complete, dict) and isinstance(given, dict):
        for key, value in complete.items():
            if key in given:
                yield from _missing_keys(value, given[key], f"{prefix}{key}.")
            else:
                yield f"{prefix}{key}"
    elif isinstance(complete, list) and isinstance(given, list):
        for index, (value, part) in enumerate(zip(complete, given, strict=False)):
            yield from _missing_keys(value, part, f"{prefix}{index}.")


def check_replayable(directory: Path, trust: bool) -> None:
    """Raise `BadInput` if a stored run cannot be replayed. Unless `trust` is set, also reject custom code that has
    changed.
    """
    spec = read_spec(directory)
    system = source_of(spec.system.name).copied_file
    if system is not None and not system.exists():
        raise BadInput(
            f"{directory}: the system description {system} no longer exists. The run has copies of its files in "
            f"{directory / 'system'}: review them, copy them to {system.parent}, fill in the secrets that are shown "
            f"as ***, add your own version of any file that {HASHES} lists, and repeat this command"
        )
    if not trust and is_unknown_database(spec.system.name):
        raise BadInput(
            f"{directory}: the run logs in to {spec.system.name}, which you have not tested on this machine: check that "
            "this is your database, then add --trust"
        )
    if not trust and is_unknown_command(spec.system.command):
        raise BadInput(
            f"{directory}: the run executes {shlex.join(spec.system.command)!r}, which you have not tested on this machine: "
            "review that command, then add --trust"
        )
    names = list(spec.external_code_names())
    if spec.cluster_kind.runs_servers and is_known_description(spec.system.name):
        names.remove(spec.system.name)  # editing it, for example to raise the log level, is how such a run is debugged
    verify_custom_code(spec, directory, names, trust)
    try:
        check_case(spec)
    except ValidationError as error:
        raise BadInput(f"{directory / 'run.yaml'}: {explain(error, RunSpec)[0]}") from error
    # `check_case` has imported the faults, whose traits name the options that are scripts.
    if not trust and (script := unknown_script(spec)):
        raise BadInput(
            f"{directory}: a fault of the run executes the script {script!r}, which you have not tested on this machine: "
            "review the scripts in run.yaml, then add --trust"
        )
    check_requirements([spec])


def describe_changed_program(spec: RunSpec, directory: Path | None = None) -> str | None:
    """Return a sentence if the program of the run in `directory` has changed since then, and None otherwise."""
    steps = simulated_steps(spec.cluster_kind)
    if directory is not None and steps and (changed := steps.changed_inputs(directory, spec)):
        names = plain_text(list_first(changed, _MAX_CHANGES_LISTED), 2000)
        return f"Changed since the run was recorded: {names}. The replay uses the current version."
    recorded = spec.code.get(spec.system.name)
    if not spec.system.command or recorded is None or recorded.sha256 == hash_command(spec.system.command):
        return None
    return "The program has changed since the run was recorded. The replay uses the current version."


def require_proving_operations(spec: RunSpec, directory: Path, may_differ: bool) -> RunSpec:
    """Return a spec whose run is `valid` only if the kinds of operations that proved a stored run's findings succeed.

    A finding without operations, such as a crash, needs all kinds of the run, or else those of its workload. Unless the
    history `may_differ`, only the kinds that took effect count, because trying the others again would change it.
    """
    original = read_results(directory, [])
    if original.verdict != "violation" or (spec.must_succeed and not may_differ):
        return spec
    workload = make_workload(spec)
    proving = {str(operation.get("f")) for finding in original.findings for operation in finding.operations}
    needs_all = not all(finding.operations for finding in original.findings)
    kinds = set()
    events = _read_events(directory)
    for event in events:
        if isinstance(event.get("process"), int) and (needs_all or event["f"] in proving):
            is_read = workload.is_read(operation_of(event))
            if may_differ or (event["type"] == "ok" and (is_read or event.get("result") is not False)):
                kinds.add((event["f"], is_read))
    if may_differ and not kinds and not spec.clients.idle:
        planned = (workload.plan(0, number) for number in range(_SAMPLED_OPERATIONS))
        kinds = {(operation["f"], workload.is_read(operation)) for operation in planned}
    spec = spec.model_copy(update={"must_succeed": sorted(kinds)})
    return _with_order_of_proof(spec, original.findings, events) if may_differ else spec


def _with_order_of_proof(spec: RunSpec, findings: Sequence[Finding], events: list[Event]) -> RunSpec:
    """Return a spec in which a success counts only after the faults that preceded that operation in the findings' proofs."""
    workload = make_workload(spec)
    times = fault_step_times(events)
    required = set()
    keys: set[str] = set()
    if not all(finding.operations for finding in findings):
        required = {(f, is_read, len(times)) for f, is_read in spec.must_succeed}
    proofs_by_index = {proof.get("index"): proof for finding in findings for proof in finding.operations}
    for event in events:
        if isinstance(event.get("process"), int) and (proof := proofs_by_index.get(event["index"])):
            is_read = workload.is_read(operation := operation_of(event))
            if (steps := bisect_right(times, event["time"])) or proof.get("type") == "ok":
                required.add((event["f"], is_read, steps))
            if is_read and (spec.failover_plan or (spec.scenario and not spec.patient_final_reads)):
                keys.update(keys_of(operation))  # in any other run, the final reads cover these keys
    return spec.model_copy(update={"must_succeed_after": sorted(required), "must_read": sorted(keys)})


def verify_custom_code(spec: RunSpec, directory: Path, names: Iterable[str], trust: bool = False) -> None:
    """Raise `BadInput` if the named custom code has a different path or hash than the run recorded, or is in the run
    directory.

    This check keeps a run directory from someone else from executing its own code. `trust` disables the check, and
    built-in system descriptions are exempt. A class that is not on `sys.path` is looked up at its recorded path, and
    its directory is then added to `sys.path`. Nothing is imported.
    """
    for name in names:
        recorded = spec.code.get(name)
        source = source_of(name)
        location = source.find()
        if location is None and recorded is not None and source.is_python_class:
            location = _find_at_recorded_path(name, recorded, trust)
        if location is None or trust:
            continue  # if the file is missing, the later import reports that
        path, sha256 = location
        if source.copied_file is not None and source.copied_file.parent == BUILTIN_SYSTEMS_DIRECTORY:
            continue  # a built-in description is part of Rashomon, and may change with its version
        if (
            recorded is None
            or (str(path), sha256) != (recorded.path, recorded.sha256)
            or path.is_relative_to(directory.resolve())
        ):
            copies = f" (copies of the original files are in {directory / 'system'})" if source.copied_file else ""
            raise BadInput(
                f"{directory}: the run uses the code {name}, but {path} is a different file or has changed{copies}: "
                "review it, then add --trust"
            )


def _find_at_recorded_path(name: str, recorded: CodeFile, trust: bool) -> tuple[Path, str] | None:
    """Look for a class in the directory that the run imported it from, and return the path and hash of its file.

    The directory stays in `sys.path` only if the file is unchanged, or if `trust` is set.
    """
    file = Path(recorded.path)
    module = file.parent if file.name == "__init__.py" else file
    directory = str(module.parents[min(name.partition(":")[0].count("."), len(module.parents) - 1)])
    sys.path.append(directory)
    location = find_code(name)
    if location is None or not (trust or location == (file, recorded.sha256)):
        sys.path.remove(directory)
    return location


@dataclass
class Comparison:
    """The result of comparing two runs: a list of messages, each labeled `same`, `differs` or `note`."""

    lines: list[tuple[Label, str]] = field(default_factory=list)

    @property
    def same(self) -> bool:
        return all(label != "differs" for label, _ in self.lines)

    @property
    def sentences(self) -> list[str]:
        return [sentence for _, sentence in self.lines]

    def agree(self, sentence: str) -> None:
        self.lines.append(("same", sentence))

    def differ(self, sentence: str) -> None:
        self.lines.append(("differs", sentence))


def compare_runs(first: Path, second: Path) -> Comparison:
    """Compare two stored runs: their faults, the targets of the faults, and the operations of each process.

    Two simulated runs of this release are compared line by line. If one run ended early, only the part that both
    runs have is compared. Raises `BadInput` if a run cannot be read.
    """
    comparison = Comparison()
    specs = read_spec(first), read_spec(second)
    release = other_release(first) or other_release(second)
    steps = simulated_steps(specs[0].cluster_kind)
    if steps and release is None and all(spec.cluster_kind.is_deterministic for spec in specs):
        return Comparison(list(steps.compare(first, second)))
    histories = _read_events(first), _read_events(second)
    _compare_faults(comparison, specs, histories)
    _compare_operations(comparison, specs, histories)
    if release and not comparison.same and specs[0].scenario is None:
        return Comparison([("note", f"the seed generates other operations or faults than it did in {release}")])
    return comparison


def _read_events(directory: Path) -> list[Event]:
    path = directory / "history.jsonl"
    try:
        return list(read_history(path))
    except OSError as error:
        raise BadInput(f"cannot read {path} ({error.strerror}): a run without a history can't be compared") from error
    except BadHistory as error:
        raise BadInput(str(error)) from error


Specs = tuple[RunSpec, RunSpec]
Histories = tuple[list[Event], list[Event]]


def _compare_faults(comparison: Comparison, specs: Specs, histories: Histories) -> None:
    plans = [planned_injections(spec) for spec in specs]
    # An ordered scenario targets the current leader, which may be a different replica in each run.
    same_names = not any(spec.scenario is not None and spec.scenario.order for spec in specs)
    for first, second in zip_longest(*plans):
        if first != second:
            comparison.differ(f"the schedules differ: {_describe(first)} versus {_describe(second)}")
            return
    injected = [_last_event_of_injections(events) for events in histories]
    ends = [_end_of_work(events) for events in histories]
    for (this_run, other_run), end in zip((injected, reversed(injected)), reversed(ends), strict=True):
        for number in sorted(set(this_run) - set(other_run)):
            if this_run[number]["time"] < end - _MARGIN_NS:
                comparison.differ(f"{this_run[number]['fault']} #{number} was injected in only one of the runs")
    both = sorted(set(injected[0]) & set(injected[1]))
    plans_by_number = {plan.number: plan for plan in plans[0]}
    for number in both:
        planned = plans_by_number.get(number)
        hits = [_targets_and_links(injections[number]) for injections in injected]
        if planned is None or any(injections[number]["fault"] != planned.fault for injections in injected):
            comparison.differ(f"injection {number} is not the one that was planned")
        elif same_names and not _hits_roles(planned, specs[0]) and None not in hits and hits[0] != hits[1]:
            comparison.differ(f"{_describe(planned)} hit {hits[0]} in the first run and {hits[1]} in the second")
    if both or plans[0]:
        faults = counted(len(plans[0]), "fault")
        comparison.agree(f"the same schedule of {faults}, of which both runs injected {len(both)}")
    elif any(stream.trigger is not None for stream in specs[0].nemesis.streams):
        comparison.agree("the same fault triggers")
    else:
        comparison.agree("no faults in either run")


def _hits_roles(planned: PlannedInjection, spec: RunSpec) -> bool:
    return any(names_role(target, spec.replica_names, spec.parts) for target in targets_in(planned.options))


def _describe(planned: PlannedInjection | None) -> str:
    if planned is None:
        return "none"
    return f"{planned.fault} #{planned.number} at {planned.at_seconds:g} s"


def _last_event_of_injections(events: list[Event]) -> dict[int, dict[str, Any]]:
    """Map the number of each injection to its last event: the completion, or the invocation if it never completed.

    Failed injections are omitted. So are injections that a log line or a file change triggered, because the seed does
    not determine them.
    """
    events_by_number = {
        event["number"]: event for event in events if event.get("process") == NEMESIS and event.get("f") == "inject"
    }
    return {
        number: event
        for number, event in events_by_number.items()
        if event["type"] != "fail" and "trigger" not in event
    }


def _end_of_work(events: list[Event]) -> int:
    """Return the time at which the work phase ended, or the time of the last event if the history has no such mark."""
    ends = (event["time"] for event in events if event.get("process") == HARNESS and event.get("value") == WORK_OVER)
    return next(ends, events[-1]["time"] if events else 0)


def _targets_and_links(injection: dict[str, Any]) -> tuple[list[str], list[str]] | None:
    """Return the targets and links of an injection. None if it was not completed, or if the seed did not determine them."""
    if "targets" not in injection or has_replaced_target(str(injection.get("description"))):
        return None
    return injection["targets"], injection.get("links", [])


def _compare_operations(comparison: Comparison, specs: Specs, histories: Histories) -> None:
    planned = [_planned_operations(spec, events) for spec, events in zip(specs, histories, strict=True)]
    both = sorted(planned[0].keys() & planned[1].keys())
    if specs[0].scenario is None and len({spec.cluster_kind.controls_messages for spec in specs}) > 1:
        both = [(process, number) for process, number in both if has_same_values_everywhere(process)]
    for process, number in both:
        first, second = (operations[process, number] for operations in planned)
        if first != second:
            comparison.differ(f"operation {number} of process {process} differs: {first!r} versus {second!r}")
            return
    processes = {process for process, _ in both}
    comparison.agree(
        f"the same sequence of operations for each of {len(processes)} processes, {len(both)} operations in all"
    )


def _planned_operations(spec: RunSpec, events: list[Event]) -> dict[tuple[int, int], Any]:
    """Map (process, sequence number) to the part of each operation that the seed determines.

    Dedicated readers, aimed reads, ballast, the probe and the final reads are omitted, because they depend on the used keys.
    """
    workload = make_workload(spec)
    scenario = spec.scenario
    is_literal = scenario is not None and not scenario.binds_operations and scenario.workload_resumes_at is None
    planned: dict[tuple[int, int], Any] = {}
    numbers: Counter[int] = Counter()  # counted per client, so a new process continues its client's sequence
    for event in events:
        if event.get("process") == HARNESS and event.get("value") in (WORK_OVER, FINAL_READS):
            break
        if event.get("type") == "invoke" and isinstance(process := event.get("process"), int):
            operation = operation_of(event)
            client = client_of(process, spec.clients.concurrency)
            is_planned = client not in spec.clients.readers(spec.replicas) and AIMED not in event
            if is_planned and not is_ballast_key(event["key"]):
                planned[process, numbers[client]] = operation if is_literal else workload.planned_part(operation)
            numbers[client] += 1
    return planned
