"""Adds a `MessageExplanation` to the findings of a run, from a trace of programs or from recorded traffic."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import zip_longest

from rashomon.harness.checkers.models.eventual_counter.model import EventualCounter
from rashomon.harness.checkers.models.eventual_set.model import EventualSet
from rashomon.harness.checkers.result import (
    CheckResult,
    Finding,
    MessageExplanation,
    Omission,
    TracedMessage,
    is_lasting_damage,
)
from rashomon.harness.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.harness.diagnosis.explanation import proof_messages
from rashomon.harness.diagnosis.explanation.element_fields import ElementFields
from rashomon.harness.diagnosis.explanation.missing_update import MissingUpdate, undelivered_before
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns, written_values
from rashomon.harness.diagnosis.explanation.recorded_findings import (
    RecordedCluster,
    RecordingExplainer,
    is_about_a_value,
)
from rashomon.harness.diagnosis.explanation.store_accesses import StoreAccesses
from rashomon.harness.diagnosis.explanation.traffic import SentMessage, TracedCause, Traffic
from rashomon.harness.diagnosis.facts import map_findings
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.history.operations import HistoryOperation, grouped, indexed, pair_events
from rashomon.harness.history.trace import Step
from rashomon.harness.history.values import plain_text

_MAX_FINDINGS = 10
_MAX_OPERATIONS = 12
_INCOMPLETE = "The trace lacks messages behind this finding. It keeps only the end of a long run, so try a shorter run."

NarrateProof = Callable[[Finding, Sequence[TracedMessage], Sequence[RecordedInjection]], list[str]]
"""Describes the operations of a finding, its messages and the relevant faults as lines of text."""


def explain_findings(
    checks: Sequence[CheckResult], history: Sequence[Event], steps: Iterable[Step], narrate: NarrateProof
) -> list[CheckResult]:
    """Return the checks with explanations for their first findings. `steps` are read only if there is such a finding."""
    if not (findings := _explainable(checks)[:_MAX_FINDINGS]):
        return list(checks)
    explainer = _FindingExplainer(Traffic(steps, find_injections(history)), history, findings, narrate)
    return _with_explanations(checks, findings, explainer.explained)


def explain_with_recording(
    checks: Sequence[CheckResult], history: Sequence[Event], run: RecordedCluster
) -> list[CheckResult]:
    """Like `explain_findings`, for real replicas and for servers in virtual time."""
    findings = _alternate_anomalies(filter(is_about_a_value, _explainable(checks)))[:_MAX_FINDINGS]
    if not findings:
        return list(checks)
    explainer = RecordingExplainer(run, history)

    def explain(finding: Finding) -> Finding:
        return replace(finding, explanation=explainer.explain(finding))

    explained = _with_explanations(checks, findings, explain)
    return [replace(check, findings=_best_explained_first(check.findings)) for check in explained]


def _best_explained_first(findings: Sequence[Finding]) -> list[Finding]:
    """Reorder the proofs of each kind of damage among themselves. The most frequent cause comes first."""
    kinds = Counter(finding.explanation.cause_kind for finding in findings if finding.explanation)

    def damage(finding: Finding) -> str:
        is_explained = finding.explanation is not None or finding.other_key is not None
        return "" if is_explained and not is_lasting_damage(finding) else finding.anomaly

    def quality(finding: Finding) -> tuple[bool, int, bool, bool]:
        explanation = finding.explanation or MessageExplanation("", [], [])
        frequency = kinds[explanation.cause_kind] if explanation.cause_kind else 0
        # Responses that are mixed up between keys also look like stale reads.
        return finding.other_key is not None, frequency, bool(explanation.cause), bool(explanation.facts)

    ranked_by_damage = grouped(sorted(findings, key=quality, reverse=True), damage)
    return [ranked_by_damage[damage(finding)].pop(0) for finding in findings]


def _explainable(checks: Sequence[CheckResult]) -> list[Finding]:
    return [
        finding
        for check in checks
        if check.verdict == "violation" and check.checker != REQUIREMENTS
        for finding in check.findings
        if 0 < len(finding.operations) <= _MAX_OPERATIONS
    ]


def _alternate_anomalies(findings: Iterable[Finding]) -> list[Finding]:
    """Order findings so that the anomalies take turns. Many lost writes would otherwise leave a stale read unexplained."""
    findings_by_anomaly = grouped(findings, lambda finding: finding.anomaly)
    return [finding for turn in zip_longest(*findings_by_anomaly.values()) for finding in turn if finding is not None]


def _with_explanations(
    checks: Sequence[CheckResult], findings: Iterable[Finding], explain: Callable[[Finding], Finding]
) -> list[CheckResult]:
    explained = {id(finding): explain(finding) for finding in findings}
    return map_findings(lambda finding: explained.get(id(finding), finding), checks)


class _FindingExplainer:
    def __init__(
        self, traffic: Traffic, history: Sequence[Event], findings: Sequence[Finding], narrate: NarrateProof
    ) -> None:
        record = pair_events(history)
        self._traffic = traffic
        self._findings = findings
        self._narrate = narrate
        self._operations = indexed(record.with_failed())
        self._stores = StoreAccesses(traffic, any(map(proof_messages.overwrites, record.operations)))

    @cached_property
    def _element_fields(self) -> ElementFields:
        elements = [element for finding in self._findings if (element := self._missing_element(finding)) is not None]
        return ElementFields(self._traffic, list(self._operations.values()), elements)

    def explained(self, finding: Finding) -> Finding:
        fields_of = self._traffic.responses.fields_of
        operations = [
            {**operation, **fields_of(operation.get("process"), operation.get("return"))}
            for operation in finding.operations
        ]
        finding = replace(finding, operations=operations)
        return replace(finding, explanation=self._explain(finding))

    def _explain(self, finding: Finding) -> MessageExplanation | None:
        indexes = [operation.get("index") for operation in finding.operations]
        proof = [self._operations[index] for index in indexes if index in self._operations]
        if not proof:
            return None
        focus = {value for operation in proof for value in written_values(operation)}
        last_ns = max(operation.return_ns or operation.call_ns for operation in proof)
        if self._traffic.covers(min(operation.call_ns for operation in proof), last_ns):
            cause = self._explain_update(finding) or self._explain_operations(finding, proof, focus)
        else:
            cause = TracedCause(_INCOMPLETE, self._shown(proof))
        selected = sorted(set(cause.messages), key=lambda message: message.number)
        messages = [self._traffic.for_results(message, focus) for message in selected]
        lines = self._narrate(finding, messages, self._traffic.faults)
        return MessageExplanation(plain_text(cause.summary), messages, lines)

    def _missing_element(self, finding: Finding) -> int | None:
        """Return the value of the missing update if reads list such values. The delta of a counter cannot be followed."""
        omission = _unspread(finding)
        if omission is None or type(omission.value) is not int:
            return None
        return omission.value if isinstance(self._operations[omission.read].result, list | tuple) else None

    def _explain_update(self, finding: Finding) -> TracedCause | None:
        omission = _unspread(finding)
        if omission is None or omission.update is None or omission.origin is None or omission.node is None:
            return None
        add, read = self._operations[omission.update], self._operations[omission.read]
        update = MissingUpdate(self._traffic, omission.origin, omission.node, add.call_ns, end_ns(read), read.call_ns)
        element = self._missing_element(finding)
        if element is None:
            return update.follow_any_message()
        fields = self._element_fields
        writes = [message for message in fields.carriers(element) if message.response is not None]
        stale_read = self._stores.stale_read(self._requests([read]), {str(element)}, lacking=True)
        return (
            self._stores.overwrite_of(writes[-1:], {str(element)})
            or (stale_read if writes else None)
            or update.follow_element(element, fields)
            or update.follow_any_message()
        )

    def _explain_operations(self, finding: Finding, proof: Sequence[HistoryOperation], focus: set[str]) -> TracedCause:
        traffic, stores = self._traffic, self._stores
        last = max(proof, key=lambda operation: operation.call_ns)
        requests, of_last = self._requests(proof), self._requests([last])
        if _unspread(finding) is None:
            context = list(proof_messages.sent_between(traffic, proof))
            cause = stores.overwrite_of(requests, focus) or stores.stale_read(of_last, focus)
        else:  # the read is wrong because of the state that its node had learned
            received = [] if of_last else proof_messages.received_before(traffic, last)
            context = [part for message in received for part in message.exchange]
            cause = stores.overwrite_before(of_last or context) or stores.stale_read(of_last or context, focus)
            if (
                cause is None and type(last.result) is int and last.replica
            ):  # a sum does not show which updates it lacks
                cause = undelivered_before(traffic, last.replica, last.call_ns)
                cause = cause and TracedCause(cause.summary, [*cause.messages, *context, *self._shown(proof)])
        was_told = any(message.target == last.replica and message.arrival_ns <= last.call_ns for message in context)
        return cause or TracedCause(
            "" if was_told else self._describe_silence(proof, last), [*context, *self._shown(proof)]
        )

    def _shown(self, proof: Sequence[HistoryOperation]) -> list[SentMessage]:
        return [message for operation in proof for message in proof_messages.shown_for(self._traffic, operation)]

    def _requests(self, operations: Iterable[HistoryOperation]) -> list[SentMessage]:
        return [message for operation in operations for message in proof_messages.sent_during(self._traffic, operation)]

    def _describe_silence(self, proof: Sequence[HistoryOperation], last: HistoryOperation) -> str:
        """Return a sentence if the proof involves several nodes, and its last operation was answered from local state."""
        if last.return_ns is None or len({operation.replica for operation in proof}) < 2 or last.is_final:
            return ""
        if "responder" in self._traffic.responses.fields_of(last.process, last.return_ns):
            return ""
        for message in self._traffic.between(0, last.return_ns):
            if message.target == last.replica and last.call_ns <= message.arrival_ns <= last.return_ns:
                return ""
        return (
            f"{last.replica} answered p{last.process}'s {last.f} from its own state: it received no message in between."
        )


def _unspread(finding: Finding) -> Omission | None:
    """Return the omission of a finding whose nodes must pass each update on. A register's node may ask others instead."""
    return finding.omission if finding.checker in (EventualSet.name, EventualCounter.name) else None
