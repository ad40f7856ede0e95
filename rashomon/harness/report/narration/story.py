"""The story of a run: its operations, faults, changes of role and state, and the messages that matter.

    1.905  n4 -> n1: votes yes, and keeps its locks until it learns the decision
    2.100  n1 is killed, and loses its unsynced data
    5.581  p2's transaction (r a) fails at n3: waited 0.5 s for p1/1 of coordinator

The story of a scenario covers the whole run. For a randomized run, it covers the last events before the first finding.
The terminal prints the story as text, and the report also draws it as a sequence diagram.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pydantic import ValidationError

from rashomon.checking.checkers.checker import CheckOptions, run_checker
from rashomon.checking.checkers.result import Finding
from rashomon.checking.checkers.run.scenario import ScenarioChecker
from rashomon.checking.history.deliveries import CLIENT
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.checking.history.maelstrom_messages import SERVICE_NAMES
from rashomon.checking.history.responses import with_responses
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.campaign.checks import expected_operations
from rashomon.harness.diagnosis.fault_timeline import replica_order
from rashomon.harness.diagnosis.log_lines import read_log_lines, read_virtual_logs
from rashomon.harness.report.narration.details import focus_on_keys, select_log_lines, server_events
from rashomon.harness.report.narration.events import (
    StoryEvent,
    fault_events,
    finding_events,
    first_roles,
    in_order,
    log_event,
    operation_events,
    proof_events,
    retry_events,
    role_events,
    step_events,
)
from rashomon.harness.report.narration.folding import FoldedEvents, StoryRow, fold_events, shorten
from rashomon.harness.report.narration.narrator import Fields, Narrator, PacketNarrator, ProgramNarrator
from rashomon.harness.report.narration.point import CheckedPoint, PointEvidence, check_against_run
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.text import as_dictionary, as_integer, plain_text
from rashomon.harness.report.trace_file import (
    LAST_STEPS,
    MAX_TRACED_OPERATIONS,
    SENT_MESSAGES_FILE,
    TRACE_FILE,
    RecordedSteps,
    find_protocol,
    read_step_file,
)
from rashomon.harness.spec.run import ScenarioSpec, assign_parts

MAX_LINES = 70
"""The number of lines to which the text of a story is shortened."""
MAX_ROWS_BEFORE_FINDING = 70
_NODES = "nodes"
_MAX_REPLICAS = 25
_MAX_TEXT_LENGTH = 300


@dataclass(frozen=True)
class Story:
    """The events of a run that a reader needs, and the result of checking the scenario's point."""

    rows: list[StoryRow]
    narrator: Narrator
    parts: dict[str, str]
    """The part of each replica, such as `group 1`, in the order of the replicas."""
    roles: dict[str, str]
    """The role of each replica when the story begins."""
    process_states: dict[str, str]
    """The replicas that were killed, paused or restarted before the story begins, each with its state."""
    leader_role: str | None
    routine: Counter[str]
    """The number of routine messages of each kind."""
    limitation: str
    """A sentence about what the run did not record. Empty if the story is complete."""
    is_whole_run: bool
    """Whether the story covers a whole scenario, and not only the events before a finding."""
    point: CheckedPoint | None = None

    def text_rows(self) -> list[StoryRow]:
        """Return the rows for the text of the story, which has no rows for routine traffic."""
        return shorten([row for row in self.rows if not row.fold], MAX_LINES)

    def text(self, row: StoryRow) -> str:
        """Return the words of a row, made safe to display."""
        return plain_text(row.line(self.narrator).text, _MAX_TEXT_LENGTH)

    @property
    def cast(self) -> str:
        """The replicas by part, with their leaders: `map: n1 (leader) n2 n3; group 1: n4 (leader) n5 n6`."""
        names: dict[str, list[str]] = {}
        for replica, part in self.parts.items():
            leads = self.leader_role is not None and self.roles.get(replica) == self.leader_role
            names.setdefault(part, []).append(f"{replica} ({self.leader_role})" if leads else replica)
        lists = [f"{part if len(names) > 1 else 'replicas'}: {', '.join(group)}" for part, group in names.items()]
        return plain_text("; ".join(lists))

    @property
    def folded(self) -> str:
        """A sentence that says which routine messages are not shown. Empty if there are none."""
        kinds = ", ".join(f"{name} ({count:,})" for name, count in self.routine.most_common())
        return plain_text(f"Folded routine messages: {kinds}.") if kinds else ""


def read_story(run: RunDirectory) -> Story | None:
    """Return the story of a stored run. None if the run has no scenario, and no trace that leads to a finding."""
    scenario = _scenario_of(run)
    is_simulated = run.results.cluster in CLUSTER_KINDS and CLUSTER_KINDS[run.results.cluster].is_simulated
    path = run.path / (TRACE_FILE if is_simulated else SENT_MESSAGES_FILE)
    ends = [finding.prefix_end for finding in run.results.findings if finding.prefix_end is not None]
    if run.has_servers:  # their trace has only TCP segments
        reader = _ServerStoryReader(run, scenario, None, is_simulated)
        if scenario is not None:
            return reader.whole_story()
        return reader.story_before(0, min(ends)) if ends else None
    if scenario is not None:
        return _StoryReader(run, scenario, read_step_file(path), is_simulated).whole_story()
    if run.results.findings and run.results.findings[0].explanation:  # the finding has its own story
        return None
    recorded = read_step_file(path, min(ends), LAST_STEPS) if ends else None
    if recorded is None or not recorded.steps:
        return None
    return _StoryReader(run, None, recorded, is_simulated).story_before(recorded.steps[0]["time"], min(ends))


def story_of_finding(
    finding: Finding, faults: Sequence[RecordedInjection], statuses: Sequence[Fields] = ()
) -> Story | None:
    """Return the story of the messages behind a finding, or None if it has no explanation with messages or a path."""
    explanation = finding.explanation
    if explanation is None or not (explanation.messages or explanation.facts):
        return None
    narrator = PacketNarrator() if explanation.facts else ProgramNarrator()
    events = proof_events(finding, explanation.messages, faults, narrator)
    leader_role = _leader_role(statuses) if explanation.facts and events else None
    if leader_role is not None:
        events = in_order([*events, *_changes_of_leader(statuses, leader_role, events, narrator)])
    rows = fold_events(events, None, narrator, {}).rows
    hit = {row.first.line.replica for row in rows if explanation.facts and row.kind in ("role", "fault")} - {""}
    nodes = sorted((_participants(rows) | hit) - {CLIENT, *SERVICE_NAMES}, key=replica_order)[:_MAX_REPLICAS]
    return Story(
        rows=rows,
        narrator=narrator,
        parts=_with_services(dict.fromkeys(nodes, _NODES), rows),
        roles={} if leader_role is None else first_roles(statuses, events[0].time_ns),
        process_states={},
        leader_role=leader_role,
        routine=Counter(),
        limitation="",
        is_whole_run=False,
    )


def _leader_role(statuses: Sequence[Fields]) -> str | None:
    leading = (status.get("role") for status in statuses if status.get("leader") == status.get("replica"))
    return next((role for role in leading if isinstance(role, str)), None)


def _changes_of_leader(
    statuses: Sequence[Fields], leader_role: str, events: Sequence[StoryEvent], narrator: Narrator
) -> Iterator[StoryEvent]:
    """Yield the times between the first and the last event at which a replica gained or lost the leader's role."""
    roles = first_roles(statuses, events[0].time_ns)
    for change in role_events(statuses, narrator):
        if events[0].time_ns < change.time_ns <= events[-1].time_ns:
            if leader_role in (change.value, roles.get(change.line.replica)):
                yield change
            roles[change.line.replica] = str(change.value)


def _participants(rows: Sequence[StoryRow]) -> set[str]:
    return {name for row in rows for name in (*row.sources, *row.peers)}


def _with_services(parts: dict[str, str], rows: Sequence[StoryRow]) -> dict[str, str]:
    """Add the services that the rows involve to the parts of a story."""
    services = sorted(_participants(rows).intersection(SERVICE_NAMES))
    return dict.fromkeys(parts, _NODES) | dict.fromkeys(services, "services") if services else parts


def _scenario_of(run: RunDirectory) -> ScenarioSpec | None:
    try:
        return ScenarioSpec.model_validate(run.spec["scenario"])
    except (KeyError, ValidationError):
        return None


class _StoryReader:
    """Assembles a story from the files of a run."""

    def __init__(
        self, run: RunDirectory, scenario: ScenarioSpec | None, recorded: RecordedSteps | None, is_simulated: bool
    ) -> None:
        self.run = run
        self.scenario = scenario
        self.recorded = recorded
        self.is_simulated = is_simulated
        self.protocol = find_protocol(run.results.system.name)
        self.narrator = ProgramNarrator() if run.has_programs else Narrator(self.protocol)
        sizes = {
            str(part): min(as_integer(size) or 0, _MAX_REPLICAS)
            for part, size in as_dictionary(run.spec.get("parts")).items()
        }
        self.parts = assign_parts(min(run.results.replicas or 0, _MAX_REPLICAS), sizes)
        if isinstance(names := run.spec.get("names"), list):
            self.parts = dict(zip(map(str, names), self.parts.values(), strict=False))

    def whole_story(self) -> Story:
        events = self._events(0, None)
        point = self._check_point(events)
        steps = {id(met.event): met.number for met in (point.conditions if point else ()) if met.event and met.number}
        folded = fold_events(events, self.protocol, self.narrator, steps)
        return self._story(folded, 0, {}, point)

    def story_before(self, first_ns: int, last_ns: int) -> Story:
        events = [event for event in self._events(first_ns, last_ns) if event.time_ns <= last_ns]
        recent = [event for event in events if event.time_ns >= first_ns]
        rows = fold_events(recent, self.protocol, self.narrator, {}).rows[-MAX_ROWS_BEFORE_FINDING:]
        begin_ns = rows[0].first.time_ns if rows else last_ns
        folded = fold_events((e for e in recent if e.time_ns >= begin_ns), self.protocol, self.narrator, {})
        states = {e.line.replica: e.process_state for e in events if e.process_state and e.time_ns < begin_ns}
        return self._story(folded, begin_ns, states, None)

    def _story(
        self,
        folded: FoldedEvents,
        begin_ns: int,
        states: dict[str, str],
        point: CheckedPoint | None,
    ) -> Story:
        return Story(
            rows=folded.rows,
            narrator=self.narrator,
            parts=_with_services(self.parts, folded.rows),
            roles=first_roles(self.run.statuses, begin_ns),
            process_states=states,
            leader_role=self.protocol.leader_role if self.protocol else None,
            routine=folded.routine,
            limitation=self._limitation(),
            is_whole_run=self.scenario is not None,
            point=point,
        )

    def _events(self, first_ns: int, last_ns: int | None) -> list[StoryEvent]:
        run = self.run
        narrator = self.narrator
        steps = list(self.recorded.steps if self.recorded else ())
        faults = find_injections(run.events)
        recorded = list(step_events(steps, narrator))
        history = with_responses(run.events, steps) if run.has_programs else run.events
        has_trace = self.is_simulated and self.recorded is not None
        traced_from_ns = (steps[0]["time"] if steps else 0) if has_trace else None
        # The lines of a log file have only approximate times, which can be later than the messages that followed them.
        has_logs = has_trace or any(step["what"] == "log" for step in steps)
        return in_order(
            [
                *operation_events(history, self.scenario, narrator, first_ns, last_ns),
                *fault_events(faults, recorded, traced_from_ns, narrator),
                *retry_events(steps, narrator),
                *recorded,
                *(log_event(line, narrator) for line in ([] if has_logs else read_log_lines(run.path, faults).lines)),
                *(() if any(step["what"] == "role" for step in steps) else role_events(run.statuses, narrator)),
                *finding_events(run.results.findings),
            ]
        )

    @property
    def _covers_scenario(self) -> bool:
        results = self.run.results
        is_short = self.scenario is not None and len(self.scenario.operations) <= MAX_TRACED_OPERATIONS
        has_ended = not (results.interrupted or results.error)
        return self.recorded is not None and self.recorded.is_whole and is_short and has_ended

    def _limitation(self) -> str:
        if self.recorded is None:
            return "These events do not include the messages between the replicas."
        if not self.is_simulated:
            return "Real replicas record the messages that they send, except heartbeats, but not whether they arrive."
        return "" if self._covers_scenario or self.scenario is None else "The trace covers only a part of the scenario."

    def _check_point(self, events: Sequence[StoryEvent]) -> CheckedPoint | None:
        if self.scenario is None or self.scenario.point is None:
            return None
        options = CheckOptions(scenario=expected_operations(self.scenario))
        outcomes = run_checker(ScenarioChecker(), self.run.events, options)
        verified = {event.value for event in events if event.key == "inject" and event.is_verified}
        evidence = PointEvidence(
            events=events,
            parts=self.parts,
            protocol=self.protocol,
            has_steps=self.recorded is not None,
            is_simulated=self.is_simulated,
            is_whole=self._covers_scenario,
            anomalies=self.run.results.anomalies,
            unverified_faults=[number for number in range(1, len(self.scenario.faults) + 1) if number not in verified],
            deviation="" if outcomes.verdict == "valid" else plain_text(outcomes.sentence),
        )
        return check_against_run(self.scenario.point, evidence)


class _ServerStoryReader(_StoryReader):
    """Assembles the story of servers in virtual time."""

    _other_operations = 0

    def _events(self, first_ns: int, last_ns: int | None) -> list[StoryEvent]:
        run = self.run
        narrator = self.narrator
        log_lines, _ = select_log_lines(read_virtual_logs(run.path)[0], first_ns, last_ns)
        history = run.events
        if run.results.findings and not (self.scenario and self.scenario.point):  # a point may refer to any operation
            first = min(run.results.findings, key=lambda finding: finding.prefix_end or 0)
            history, self._other_operations = focus_on_keys(
                history, {str(proving.get("key")) for proving in first.operations}
            )
        events = server_events(history, run.statuses, self.scenario, log_lines, narrator, last_ns)
        return in_order([*events, *finding_events(run.results.findings)])

    def _limitation(self) -> str:
        keys = "Only the operations on the keys of the first finding are shown. " if self._other_operations else ""
        return f"{keys}Only some log lines are shown: logs/ has all of them, and trace.jsonl has the TCP segments."
