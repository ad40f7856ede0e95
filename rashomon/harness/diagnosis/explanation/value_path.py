"""Explains a finding about real replicas or servers by the path of the value that its last operation has missed.

    n2 acknowledged the write of 1000025 at 3.694 s: 200 {"ok": true}
    1000025 reached n1 at 3.684 s. n3 received 1000025 only at 6.726 s, after partition #1.
    n3 returned 1000020 at 3.713 s, and heard from no other replica during that read.

`MissingUpdate` words the second line, as it does for programs. `diagnosis/causes.py` chooses the cause.
"""

from __future__ import annotations

import math
from dataclasses import replace

from rashomon.harness.checkers.result import MessageExplanation
from rashomon.harness.diagnosis.causes import find_cause
from rashomon.harness.diagnosis.explanation.missing_update import name_replicas
from rashomon.harness.diagnosis.explanation.path_cause import RESTART, FoundCause
from rashomon.harness.diagnosis.explanation.path_rules import confirm_restart
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.stored_value import describe_stored_value
from rashomon.harness.diagnosis.explanation.traffic import SentMessage, seconds
from rashomon.harness.diagnosis.explanation.write_path import WritePath
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import show
from rashomon.harness.text import join_names

_MAX_LISTED = 3


def explain_missed_write(path: WritePath) -> MessageExplanation:
    cause = find_cause(path) or FoundCause("")
    if cause.kind == RESTART:
        cause = confirm_restart(path, cause)
    route, messages = _describe_route(path)
    changes = _describe_changes(path) if cause.line is None else cause.line
    files = describe_stored_value(path) if path.is_lost or cause.kind == RESTART else ""
    events = " ".join(filter(None, [_describe_disks(path), changes, files]))
    facts = [_describe_write(path), route, events, _describe_read(path)]
    if later := path.current_read:
        facts[-1] += (
            f" That was temporary: {later.replica} returned the write or a newer value at {seconds(end_ns(later))}."
        )
    shown = [*(path.value.for_results(message, path.run.excerpts) for message in messages), *cause.messages]
    shown.sort(key=lambda message: message.time)
    replicas = list(dict.fromkeys([path.origin, path.takeover.replica if path.takeover else path.source]))
    lines = list(filter(None, facts))
    return MessageExplanation("", shown, [], cause.phrase, lines, cause_kind=cause.kind, cause_replicas=replicas)


def _describe_write(path: WritePath) -> str:
    write, witness, entry = path.missed.write, path.missed.witness, path.value.entry
    name = f"the {write.f} of {path.missed.tracer}"
    if witness is not write:
        shown = f"a {witness.f} showed it at {seconds(path.proved_ns)}"
        return f"{entry} got {name} at {seconds(write.call_ns)}, and {shown}."
    action = f"forwarded {name} to {path.origin}, and acknowledged it" if path.forward else f"acknowledged {name}"
    response = path.run.clients.served(write).response
    return f"{entry} {action} at {seconds(path.proved_ns)}{f': {response}' if response else '.'}"


def _describe_route(path: WritePath) -> tuple[str, list[SentMessage]]:
    """Return a line about the nodes that the write has reached, and the messages that show it."""
    node = path.takeover.replica if path.takeover else path.source
    holders = path.holders_at_read
    others = [other for other in holders if other not in (node, path.origin)]
    first_arrivals = [path.value.arrivals(other, holders[other])[-1] for other in others]
    times = [f"{other} at {seconds(holders[other])}" for other in others[:_MAX_LISTED]]
    times += [f"{len(others) - _MAX_LISTED} more"] if len(others) > _MAX_LISTED else []
    sentences = [f"{path.missed.tracer} reached {join_names(times)}."] if others else []
    messages = [*filter(None, [path.forward]), *first_arrivals]
    mentions = [
        message for message in path.value.mentions if message.target == node and message.arrival_ns <= path.read_end_ns
    ]
    update = path.update(node)
    if path.takeover and not path.lacks(node, path.read_end_ns):
        update = replace(update, read_ns=min(path.takeover.noticed_ns, path.read_end_ns), is_before_read=True)
    elif node not in path.since_by_holder:  # it may have fetched the value for a later read
        reads = path.run.values.reads_of(path.missed.tracer, math.inf)
        update = replace(update, is_before_read=any(read.replica == node for read in reads))
    if mentions and node not in holders:
        first = mentions[0]
        sentences.append(
            f"{node} saw {path.missed.tracer} only in a forwarded request or a response, first at "
            f"{seconds(first.arrival_ns)}."
        )
        messages.append(first)
    elif traced := update.follow_element(path.missed.tracer, path.value):
        sentences.append(traced.summary)
        messages += traced.messages
    return " ".join(sentences), list(dict.fromkeys(messages))


def _describe_read(path: WritePath) -> str:
    opening = f"{path.reader} {_describe_result(path.read)} at {seconds(path.read_end_ns)}"
    if path.consulted:
        return f"{opening}, after it had sent the key to {name_replicas(path.consulted)}."
    if not (path.peers[1:] or path.heard):
        return f"{opening}."
    return f"{opening}, and heard from {name_replicas(path.heard) or 'no other replica'} during that {path.read_name}."


def _describe_changes(path: WritePath) -> str:
    """Describe the stops of the nodes that had the write, and the leader that lacked it."""
    takeover = path.takeover
    stops = path.describe_stops(path.holders(takeover.noticed_ns if takeover else path.read_end_ns))
    leader = f"{takeover.replica} had become the leader by {seconds(takeover.noticed_ns)}." if takeover else ""
    return f"{stops} {leader}".strip()


def _describe_disks(path: WritePath) -> str:
    """Name the nodes that got the write while their disks were failing, and restarted afterwards."""
    timeline = path.timeline
    fault_by_node = {
        node: fault.title
        for node, since_ns in path.holders_at_read.items()
        if node in path.keepers(path.read_end_ns)
        if timeline.restart(node, since_ns, path.read_end_ns) and (fault := timeline.disk_failure(node, since_ns))
    }
    if not fault_by_node:
        return ""
    faults = ", ".join(dict.fromkeys(fault_by_node.values()))
    return f"{name_replicas(fault_by_node)} could not write to disk when the write arrived ({faults})."


def _describe_result(operation: HistoryOperation) -> str:
    if operation.f == "cas":
        return f"{'accepted' if operation.result else 'rejected'} a cas from {show(operation.value[0])}"
    if operation.value is not None:
        return f"answered `{operation.f} {show(operation.value)}` with {show(operation.result)}"
    if isinstance(operation.result, list | tuple):
        return "returned a result without it"
    return f"returned {show(operation.result)}"
