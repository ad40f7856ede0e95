"""Adds a `MessageExplanation` to the findings of a run, from a trace of programs or from recorded traffic.

This module also finds the messages that carry an element of a set, without knowing the program's message format.

Elements are small integers, and so are sequence numbers, terms and counts. A field of a message type is an *element field* only
if every integer that it ever holds is an element that its sender had been told before. A counter soon fails that test.

A program can also send elements as ranges, as a bitmap or compressed. Some node then reads an element that it has not
received in any element field, and `is_readable` is false.

This module also finds the two common mistakes with a key-value service: trusting a stale read, and a `write` where a `cas`
is needed.

The protocol defines the messages of services, so their meaning is known, unlike that of the messages between nodes.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import zip_longest
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.eventual_counter.model import EventualCounter
from rashomon.checking.checkers.models.eventual_set.model import EventualSet
from rashomon.checking.checkers.result import (
    CheckResult,
    Finding,
    MessageExplanation,
    Omission,
    TracedMessage,
    is_lasting_damage,
)
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.checking.history.maelstrom_messages import SERVICE_NAMES, ErrorCode, error_code
from rashomon.checking.history.message_bodies import ENVELOPE_FIELDS, describe_json, words_in
from rashomon.checking.history.operations import HistoryOperation, grouped, indexed, pair_events
from rashomon.checking.history.trace import Step
from rashomon.checking.history.values import canonical, is_array, plain_text
from rashomon.harness.diagnosis.explanation import proof_messages
from rashomon.harness.diagnosis.explanation.missing_update import MissingUpdate, undelivered_before
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns, written_values
from rashomon.harness.diagnosis.explanation.recorded_findings import (
    RecordedCluster,
    RecordingExplainer,
    is_about_a_value,
)
from rashomon.harness.diagnosis.explanation.traffic import SentMessage, TracedCause, Traffic, seconds
from rashomon.harness.diagnosis.facts import map_findings

_MAX_FINDINGS = 10
_MAX_OPERATIONS = 12
_INCOMPLETE = "The trace lacks messages behind this finding. It keeps only the end of a long run, so try a shorter run."

NarrateProof = Callable[[Finding, Sequence[TracedMessage], Sequence[RecordedInjection]], list[str]]
"""Describes the operations of a finding, its messages and the relevant faults as lines of text."""

_Field = tuple[str, ...]
"""The type of a message, followed by the object keys that lead to a value."""

_INTEGER = re.compile(r"0|[1-9][0-9]{0,17}")
_ANY_KEY, _KEYS = "*", "(keys)"

_SEQUENTIAL_STORE, _EVENTUAL_STORE = "seq-kv", "lww-kv"
_RECENT_VALUES = 128  # well above the number of old states that this store keeps
_CHANGES = ("write_ok", "cas_ok")


def explain_findings(
    checks: Sequence[CheckResult], history: Sequence[Event], steps: Iterable[Step], narrate: NarrateProof
) -> list[CheckResult]:
    """Return the checks with explanations for their first findings. `steps` are read only if there is such a finding."""
    if not (findings := _explainable(checks)[:_MAX_FINDINGS]):
        return list(checks)
    explainer = _FindingExplainer(Traffic(steps, find_injections(history)), history, findings, narrate)
    return _with_explanations(checks, findings, explainer.explained)


def explain_with_recording(
    checks: Sequence[CheckResult], history: Sequence[Event], run: RecordedCluster, explains_all: bool = False
) -> list[CheckResult]:
    """Like `explain_findings`, for real replicas and for servers in virtual time."""
    findings = _alternate_anomalies(filter(is_about_a_value, _explainable(checks)))
    findings = findings if explains_all else findings[:_MAX_FINDINGS]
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
        return omission.value if is_array(self._operations[omission.read].result) else None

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
        traffic = self._traffic
        stores = self._stores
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


class ElementFields:
    """Follows the `wanted` elements through the messages of a run. Implements `missing_update.Carriers`."""

    def __init__(self, traffic: Traffic, operations: Sequence[HistoryOperation], wanted: Iterable[int]) -> None:
        self._traffic = traffic
        self._nodes = traffic.nodes
        self._wanted = set(wanted)
        self._mentions: dict[int, list[tuple[SentMessage, _Field]]] = defaultdict(list)
        self._received: dict[tuple[str, _Field], set[int]] = defaultdict(set)
        adds = [operation for operation in operations if type(operation.value) is int]
        self._untraced = {add.value for add in adds if add.call_ns <= traffic.complete_from_ns}
        self._fields = self._find_fields(traffic.messages, adds)
        self._types = {field[0] for field in self._fields}
        self.is_readable = self._explains_reads(operations, adds)
        """Whether the element fields show how each node got every element that it read."""

    def carriers(self, element: int) -> list[SentMessage]:
        """Return the messages that have a wanted element in an element field, in the order in which they were sent."""
        return list(dict.fromkeys(message for message, field in self._mentions[element] if field in self._fields))

    def may_have_received(self, node: str, first_ns: float, last_ns: float) -> bool:
        return any(
            message.target == node and message.arrival_ns <= last_ns and self._may_hide_elements(message)
            for message in self._traffic.between(first_ns, last_ns)
        )

    def may_have_sent(self, node: str, first_ns: float, last_ns: float) -> bool:
        sent = self._traffic.between(first_ns, last_ns)
        return any(message.source == node and self._may_hide_elements(message) for message in sent)

    def _may_hide_elements(self, message: SentMessage) -> bool:
        """Return whether a message has data, although its type has no element field."""
        return message.type not in self._types and any(
            value and not (isinstance(value, str) and value in self._nodes)
            for name, value in message.body.items()
            if name not in ENVELOPE_FIELDS
        )

    def _find_fields(self, messages: Sequence[SentMessage], adds: Sequence[HistoryOperation]) -> set[_Field]:
        told: dict[str | None, set[int]] = defaultdict(self._untraced.copy)
        later_adds = sorted(adds, key=lambda add: -add.call_ns)
        is_element_field: dict[_Field, bool] = {}
        for message in messages:
            while later_adds and later_adds[-1].call_ns <= message.time_ns:
                add = later_adds.pop()
                told[add.replica].add(add.value)
            for field, integers in _integers_by_field(message, self._nodes).items():
                known = integers & told[message.source]
                is_element_field[field] = is_element_field.get(field, True) and len(known) == len(integers)
                for element in known & self._wanted:
                    self._mentions[element].append((message, field))
                if message.delivery.arrival_ns is not None:
                    told[message.target] |= known
                    self._received[message.target, field] |= known
        return {field for field, holds_elements in is_element_field.items() if holds_elements}

    def _explains_reads(self, operations: Sequence[HistoryOperation], adds: Sequence[HistoryOperation]) -> bool:
        origins = {add.value: add.replica for add in adds if add.value not in self._untraced}
        last_reads = {read.replica: read.result for read in operations if is_array(read.result)}
        unexplained = {
            node: {value for value in values if type(value) is int and origins.get(value, node) != node}
            for node, values in last_reads.items()
        }
        for (node, field), elements in self._received.items():
            if field in self._fields and node in unexplained:
                unexplained[node] -= elements
        return not any(unexplained.values())


def _integers_by_field(message: SentMessage, nodes: Collection[str]) -> dict[_Field, set[int]]:
    """Return the integers in each field. Programs also write an integer as `5.0`, as `"5"`, or as the key of an object."""
    integers: dict[_Field, set[int]] = defaultdict(set)
    pending: list[tuple[_Field, Any]] = [((message.type,), message.body)]
    while pending:
        field, value = pending.pop()
        if type(value) is dict:
            for name, part in value.items():
                if is_integer := _INTEGER.fullmatch(name):
                    integers[(*field, _KEYS)].add(int(name))
                if name not in ENVELOPE_FIELDS:
                    pending.append(((*field, _ANY_KEY if is_integer or name in nodes else name), part))
        elif type(value) is list and set(map(type, value)) == {int}:
            integers[field].update(value)
        elif type(value) is list:
            pending.extend((field, part) for part in value)
        elif _is_integer(value):
            integers[field].add(int(value))
    return integers


def _is_integer(value: Any) -> bool:
    if type(value) is str:
        return _INTEGER.fullmatch(value) is not None
    return type(value) is int or (type(value) is float and value.is_integer())


class _StoreAccess(NamedTuple):
    """A read or a successful change of one key."""

    request: SentMessage
    response: SentMessage
    may_be_void: bool = False
    """Whether this is a change that the service may have executed on an old state, in which it changed nothing."""

    @property
    def node(self) -> str:
        return self.request.source

    @property
    def is_read(self) -> bool:
        return self.request.type == "read"

    @property
    def value(self) -> Any:
        """The value that was read or written. None if the key did not exist."""
        if self.is_read:
            return self.response.body.get("value")
        return self.request.body.get("to" if self.request.type == "cas" else "value")

    @property
    def key_name(self) -> str:
        return describe_json(self.request.body.get("key"))

    def has_value_of(self, other: _StoreAccess) -> bool:
        return canonical(self.value) == canonical(other.value)

    def has_more_than(self, other: _StoreAccess, words: Collection[str]) -> bool:
        """Return whether the value contains one of these words that the other value lacks."""
        return bool(set(words_in(self.value)).intersection(words).difference(words_in(other.value)))


class _Overwrite(NamedTuple):
    """A node's `read` and `write` of a key, with the change `lost` in between."""

    read: _StoreAccess
    lost: _StoreAccess
    write: _StoreAccess

    @property
    def is_race(self) -> bool:
        """Whether the writes are from different nodes. A node can know its own last write without reading it."""
        return self.lost.node != self.write.node


class StoreAccesses:
    """The accesses to each key of each service, in the order in which the service executed them."""

    def __init__(self, traffic: Traffic, clients_overwrite: bool) -> None:
        self._clients_overwrite = clients_overwrite
        self._by_key: dict[Hashable, list[_StoreAccess]] = defaultdict(list)
        self._keys: dict[SentMessage, Hashable] = {}
        responses = [message for message in traffic.messages if message.source in SERVICE_NAMES]
        # A change whose request had no `msg_id`, or is not in the trace, may have affected any key.
        unmatched = {
            change.source: change.number for change in responses if change.type in _CHANGES and not change.request
        }
        recent: dict[Hashable, deque[Hashable]] = defaultdict(lambda: deque(maxlen=_RECENT_VALUES))
        for response in responses:
            request = response.request
            if request and response.number > unmatched.get(response.source, -1) and _is_access(request, response):
                key = self._keys[request] = response.source, canonical(request.body.get("key"))
                access = _StoreAccess(request, response)
                if response.source == _SEQUENTIAL_STORE and not access.is_read:
                    value = canonical(access.value)
                    if request.type == "cas" and recent[key] and value == canonical(request.body.get("from")):
                        continue
                    access = access._replace(may_be_void=request.type == "write" and value in recent[key])
                    recent[key].append(value)
                self._by_key[key].append(access)

    def stale_read(
        self, messages: Sequence[SentMessage], values: Collection[str], lacking: bool = False
    ) -> TracedCause | None:
        """Describe a key's last access among `messages`, if it is a read that missed an acknowledged change.

        With `lacking`, the change must have one of `values` that the read lacks.
        """
        for key, request in self._last_requests(messages).items():
            change = None
            for access in self._by_key[key]:
                if not access.is_read:
                    change = None if access.may_be_void else access
                elif access.request is request and change and not change.has_value_of(access):
                    if lacking and not change.has_more_than(access, values):
                        break
                    return _describe_stale_read(change, access, values)
        return None

    def overwrite_of(self, messages: Sequence[SentMessage], values: Collection[str]) -> TracedCause | None:
        """Describe an overwrite of a change among `messages`. It must remove one of `values`, or be among `messages` too."""
        overwrites = [overwrite for overwrite in self._overwrites(messages) if overwrite.lost.request in messages]
        relevant = [overwrite for overwrite in overwrites if overwrite.lost.has_more_than(overwrite.write, values)]
        relevant += [overwrite for overwrite in overwrites if overwrite.is_race and overwrite.write.request in messages]
        return _describe_overwrite(relevant[0], values) if relevant else None

    def overwrite_before(self, messages: Sequence[SentMessage]) -> TracedCause | None:
        """Describe the first overwrite that undid a change of a key that `messages` read."""
        reads = [message for message in messages if message.type == "read"]
        for overwrite in self._overwrites(reads):
            before = overwrite.read.value or None  # a missing key counts as 0
            is_change = before not in (overwrite.lost.value or None, overwrite.write.value or None)
            if is_change and overwrite.is_race and overwrite.write.response.time_ns <= reads[-1].time_ns:
                return _describe_overwrite(overwrite, ())
        return None

    def _last_requests(self, messages: Sequence[SentMessage]) -> dict[Hashable, SentMessage]:
        return {self._keys[message]: message for message in messages if message in self._keys}

    def _overwrites(self, messages: Sequence[SentMessage]) -> Iterator[_Overwrite]:
        """Yield each `write` that replaced a value without having read it, on the keys of `messages`."""
        if self._clients_overwrite:  # a node that passes on a client's write is right to overwrite
            return
        for key in self._last_requests(messages):
            reads: dict[str, list[_StoreAccess]] = defaultdict(list)
            change = None
            for access in self._by_key[key]:
                if access.is_read:
                    reads[access.node].append(access)
                    continue
                if (
                    change
                    and access.request.type == "write"
                    and not access.may_be_void
                    and (read := _outdated_read(reads[access.node], change, access))
                ):
                    yield _Overwrite(read, change, access)
                change = None if access.may_be_void else access


def _outdated_read(reads: Sequence[_StoreAccess], change: _StoreAccess, write: _StoreAccess) -> _StoreAccess | None:
    """Return the last of a node's reads before its write, unless one of them had returned the value of `change`."""
    last = None
    for read in reversed(reads):
        if read.response.arrival_ns <= write.request.time_ns:
            if read.has_value_of(change):
                return None
            last = last or read
            if read.response.number < change.response.number:
                break
    return last


def _describe_stale_read(change: _StoreAccess, read: _StoreAccess, focus: Collection[str]) -> TracedCause:
    service = read.request.target
    returned = "no value" if read.response.type == "error" else describe_json(read.value, focus)
    summary = (
        f"{service} returned {returned} for the key {read.key_name} to {read.node} at {seconds(read.response.time_ns)}, "
        f"although it had acknowledged {change.node}'s change to {describe_json(change.value, focus)} at "
        f"{seconds(change.response.time_ns)}. Reads from {service} can be stale."
    )
    if service == "seq-kv":
        summary += " To read the latest state, first write a new, unique value to any key."
    return TracedCause(summary, [*change.request.exchange, *read.request.exchange])


def _is_access(request: SentMessage, response: SentMessage) -> bool:
    if request.type == "read" and response.type == "error":
        return error_code(response.body) == ErrorCode.KEY_DOES_NOT_EXIST
    return response.type in ("read_ok", *_CHANGES)


def _describe_overwrite(overwrite: _Overwrite, focus: Collection[str]) -> TracedCause:
    _, lost, write = overwrite
    has_atomic_cas = write.request.target != _EVENTUAL_STORE
    advice = "use `cas`, and retry if it fails" if has_atomic_cas else "give each node its own key"
    summary = (
        f"{write.node} overwrote the key {write.key_name} in {write.request.target} at {seconds(write.response.time_ns)}, "
        f"without having read the value {describe_json(lost.value, focus)} that {lost.node} stored at "
        f"{seconds(lost.response.time_ns)}. A `read` followed by a `write` is not atomic: {advice}."
    )
    return TracedCause(summary, [message for access in overwrite for message in access.request.exchange])
