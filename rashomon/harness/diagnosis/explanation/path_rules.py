"""The rules that read the cause of a missed write from its path. `diagnosis/causes.py` lists them in their order.

A true statement is not yet a cause. An early acknowledgment is no reason for a stale read if a majority had the write in time,
and a read from an outdated copy is no reason for the loss of a write. Each rule returns None unless its cause made the
difference. In the histories of the comments, `1 to n2` means that the value 1 reached n2.
"""

from __future__ import annotations

import math
import sys

from rashomon.checking.checkers.guarantees import READS_CURRENT, guarantee_of
from rashomon.checking.history.faults import AFTEREFFECT_NS
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.harness.diagnosis.explanation.missing_update import name_replicas
from rashomon.harness.diagnosis.explanation.path_cause import (
    ELECTION,
    NOT_RECEIVED,
    RESTART,
    TOO_FEW_COPIES,
    WRONG_ORDER,
    FoundCause,
)
from rashomon.harness.diagnosis.explanation.repeated_writes import forwarded_twice
from rashomon.harness.diagnosis.explanation.stored_value import StoredValue
from rashomon.harness.diagnosis.explanation.traffic import Stop, seconds
from rashomon.harness.diagnosis.explanation.write_path import JUST_RESUMED_NS, WritePath
from rashomon.harness.diagnosis.fault_kinds import faults_behind, stops_all
from rashomon.harness.diagnosis.fault_timeline import cutting_off, has_no_majority
from rashomon.harness.mappings import only_keys

_END_NS = sys.maxsize
"""A time after the run, but before the infinite arrival time of a lost message."""
_BACKLOG_NS = 500_000_000
_ADD_ROLES = (
    "If the system has a leader, add `leader_role` and a `role` operation to its description to see who took over."
)


def confirm_restart(path: WritePath, restart: FoundCause) -> FoundCause:
    """Return the cause that remains if a rule has blamed a restart."""
    if _may_be_gone_before_restarts(path):
        return FoundCause("")
    cause = _unless_rolled_back(path, restart)
    # An acknowledgment while replicas are being killed may be a wrong reaction to that, whatever they had stored.
    is_during_fault = any(fault.begun_at <= path.proved_ns <= fault.began for fault in path.value.traffic.faults)
    return cause._replace(kind="") if cause.kind == RESTART and is_during_fault else cause


def _may_be_gone_before_restarts(path: WritePath) -> bool:
    """Return whether nothing shows that the write still existed at the restarts, and these have spared a later write."""
    # n1: write a 1, which it drops   n1: write b 2   (n1 restarts)   read a -> null   read b -> 2
    write = path.missed.write
    faults = path.value.traffic.faults
    stops = [
        stop
        for stop in path.timeline.stops
        if stop.node in path.holders_at_read and path.origin_ns <= stop.time_ns <= path.read_end_ns
    ]
    have_all_stopped = {stop.node for stop in stops}.issuperset(path.keepers(path.read_end_ns))
    if not (stops and (path.is_gone or have_all_stopped)) or path.current_read:
        return False
    if any(fault.crash_files and fault.crash_files.replicas_with(write.index) for fault in faults):
        return False
    if reads := path.run.values.reads_of(path.missed.tracer, math.inf):
        # n1: write a 1   read a -> 1   (a partition, in which n1 drops it)   (n1 restarts)
        seen_ns = max(read.call_ns for read in reads)
        if not any(seen_ns < fault.ended_or_never < stops[0].time_ns for fault in faults):
            return False
    return path.run.values.has_later_survivor(write, stops[0].time_ns, stops[-1].time_ns)


def _unless_rolled_back(path: WritePath, restart: FoundCause) -> FoundCause:
    """Keep a restart as the cause only if the write still existed then.

    A replica that has acknowledged a write while it was cut off may give it up as soon as it reaches the others again.
    """
    # (n1 is cut off)   n1: write 1   (the partition ends)   (all restart)   final read -> null
    timeline = path.timeline
    partitions = cutting_off(path.value.traffic.faults, path.origin, path.peers, path.origin_ns, path.proved_ns)
    healed_ns = min((fault.healing_or_never for fault in partitions), default=math.inf)
    stops = [
        stop for node in path.since_by_holder if (stop := timeline.restart(node, path.origin_ns, path.read_end_ns))
    ]
    if not stops or healed_ns > path.read_end_ns or any(_has_discarded(path, stop) for stop in stops):
        return restart
    if any(read.call_ns > healed_ns + AFTEREFFECT_NS for read in path.earlier_reads):
        return restart
    stop_ns = min(stop.time_ns for stop in stops)
    phrase = f"{path.origin} acknowledged the write while it was cut off from the majority"
    if timeline.has_roles:
        takeovers = timeline.takeovers(partitions[0].begun_at, stop_ns)
        is_deposed = any(other.replica != path.origin and other.noticed_ns <= stop_ns for other in takeovers)
        return FoundCause(phrase, kind=TOO_FEW_COPIES) if is_deposed else restart
    if stop_ns < healed_ns:  # it had the write until the restart, but may also have kept it until the partition ended
        return restart._replace(kind="")
    return restart if path.is_majority(path.copies(stop_ns)) else FoundCause(phrase)


def older_write_repeated(path: WritePath) -> FoundCause | None:
    # n2: write 1, forwarded to n1   n1: write 2   (n2 forwards 1 again)   n1: read -> 1
    if path.older is None or path.source not in path.holders_at_read:
        return None
    return forwarded_twice(path.run, path.older, path.missed.write.call_ns, path.read_end_ns)


def too_few_copies(path: WritePath) -> FoundCause | None:
    """The write was acknowledged before a majority had it, and waiting for one would have made a difference."""
    # n1: write 1   (n1 is killed, and n2 takes over)   final read -> null
    if path.may_lag:
        return None
    holders = path.copies(path.proved_ns + path.run.uncertainty_ns)
    others = [node for node in path.peers if node not in holders]
    if not (holders and others) or (len(holders) > 1 and path.is_majority(holders)):
        return None
    if not (_would_majority_have_helped(path) and all(path.lacks(node, path.proved_ns) for node in others)):
        return None
    verb = "acknowledged" if path.missed.witness is path.missed.write else "exposed"
    when = (
        "before any other replica had it" if holders == [path.origin] else f"when only {name_replicas(holders)} had it"
    )
    is_damage = path.is_gone or guarantee_of(path.anomaly) != READS_CURRENT
    kind = "" if is_damage and _only_restart_equal_replicas(path) else TOO_FEW_COPIES
    return FoundCause(f"{path.origin} {verb} the write {when}{_describe_successor(path)}", kind=kind)


def _only_restart_equal_replicas(path: WritePath) -> bool:
    """Return whether each fault stops all replicas, and none has a role. More copies of the write might be lost as well."""
    faults = faults_behind(path.value.traffic.faults, path.missed.write.call_ns, path.read_end_ns)
    return bool(faults) and not path.timeline.has_roles and all(stops_all(fault, path.run.replicas) for fault in faults)


def _describe_successor(path: WritePath) -> str:
    """Return a clause if the origin got the write as a leader, but had been replaced before it acknowledged the write."""
    since = path.timeline.leading_since(path.origin, path.origin_ns)
    takeovers = [] if since is None else path.timeline.takeovers(since, path.proved_ns)
    successors = [takeover.replica for takeover in takeovers if takeover.noticed_ns <= path.proved_ns]
    is_replaced = successors and successors[-1] != path.origin
    return f", and after {successors[-1]} had replaced it as the leader" if is_replaced else ""


def _would_majority_have_helped(path: WritePath) -> bool:
    """Return whether the write still had too few copies when that mattered: at a takeover, at a stale read, or for good."""
    # n1: write 1   1 to n2   n3: read -> null       no: a majority had the write before the read
    is_origin_isolated = path.timeline.is_isolated(path.origin, path.peers, path.origin_ns, path.proved_ns)
    needed_ns = _END_NS if path.is_lost else path.read.call_ns
    copies = path.copies(path.takeover.earliest_ns if path.takeover else needed_ns)
    if len(copies) > 1 and path.is_majority(copies):
        # After a partition, the others reject the delayed messages of a former leader.
        return is_origin_isolated and path.is_lost and not _restarted(path, path.read_end_ns)
    if path.takeover:
        return True
    if path.source in copies:
        return _was_deposed(path) and not path.is_majority(copies)
    if path.is_lost:
        has_stopped = path.value.traffic.first_stop(path.origin, path.origin_ns, _END_NS) is not None
        return (has_stopped or _was_deposed(path)) and (path.is_source_known or not path.is_majority(copies))
    if not path.lacks(path.source, path.read.call_ns):  # a message may have hidden a copy
        return False
    # A majority would not have included a reader that was cut off.
    return is_origin_isolated or not path.timeline.is_isolated(
        path.source, path.peers, path.origin_ns, path.read.call_ns
    )


def _was_deposed(path: WritePath) -> bool:
    """Return whether the origin may have given up the write to another leader, which would have kept a copy."""
    # n1: write 1   n1: final read -> null       no: n1 has led throughout, so it has dropped the write by itself
    timeline = path.timeline
    if all(timeline.restart(node, path.origin_ns, path.read_end_ns) for node in path.peers):
        return False
    return timeline.was_replaced(path.origin, path.missed.write.call_ns, path.read_end_ns, path.run.values.operations)


def _restarted(path: WritePath, last_ns: float) -> list[str]:
    """Return the nodes that got the write and then restarted, both by a time."""
    return [node for node, since in path.holders(last_ns).items() if path.timeline.restart(node, since, last_ns)]


def _may_have_lost(path: WritePath, last_ns: float) -> list[str]:
    """Return the nodes that got the write and then restarted, both by a time, unless they turned out to have kept it."""
    return [node for node in _restarted(path, last_ns) if not path.has_kept(node)]


def never_repaired(path: WritePath) -> FoundCause | None:
    """The write did not reach the source after a fault, although a replica that has it never restarted."""
    # (n3 is cut off)   n1: write 1   (the partition ends)   n3: final read -> null
    if not path.may_lag or len(_restarted(path, path.read_end_ns)) == len(path.holders_at_read):
        return None
    if not (path.read.is_final and path.never_reached_source):
        return None
    leaders = path.timeline.leaders(path.read.call_ns)
    if {path.origin, path.source} <= leaders and (rivals := path.timeline.describe_rivals(leaders, path.read.call_ns)):
        return FoundCause(f"{rivals} in the end, and the write never reached {path.source}")
    fault = path.update(path.source).hindrance()
    when = f", even after {fault.title} had ended" if fault else ""
    return FoundCause(f"the write never reached {path.source}{when}")


def elected_without_write(path: WritePath) -> FoundCause | None:
    # n1: write 1   1 to n2   (n3 takes over)   n3: read -> null
    if (takeover := path.takeover) is None:
        return None
    holders = only_keys(path.holders(takeover.noticed_ns), path.peers)
    restarted = [node for node in _may_have_lost(path, takeover.noticed_ns) if node in holders]
    is_promoted = any(takeover.replica == promotion.new_primary for promotion in path.timeline.promotions)
    phrase = f"{takeover.replica} {'was promoted' if is_promoted else 'took over'} without the write"
    kind = ""
    if restarted:
        phrase += f", after {name_replicas(restarted)} had received it and restarted"
        kind = RESTART
    elif 2 * len(holders) > len(path.peers):
        phrase += ", although a majority had received it"
        kind = ELECTION
    # If the majority got the write only after its acknowledgment, the early acknowledgment may be the whole cause.
    was_replicated = 2 * sum(since <= path.proved_ns for since in holders.values()) > len(path.peers)
    return FoundCause(phrase, kind=kind if was_replicated else "")


def lost_by_all_holders(path: WritePath) -> FoundCause | None:
    """The write is gone. Every node with it has restarted, and none has passed it on to the source, which it could reach."""
    # n1: write 1   1 to n2   (n1 and n2 restart)   n3: final read -> null
    holders = path.holders_at_read
    if not path.is_gone or path.source in path.since_by_holder or not holders.keys() & {*path.heard}:
        return None
    if len(_may_have_lost(path, path.read.call_ns)) < len(holders):
        return None
    if not path.never_reached_source:
        return None
    keepers = name_replicas(path.keepers(path.read_end_ns))
    phrase = f"{keepers} had received the write and restarted, and it never reached {path.source}"
    return FoundCause(phrase, kind=RESTART)


def older_value_kept_in_backlog(path: WritePath) -> FoundCause | None:
    """The source got the write and the value that it returned in one message, long after both were written."""
    # (n3 is cut off)   n1: write 1   n1: write 2   (the partition ends)   1 and 2 to n3   n3: read -> 1
    newer = path.value.arrivals(path.source, path.read_end_ns)
    older = path.older.arrivals(path.source, path.read_end_ns) if path.older else []
    if not (path.older and newer and older) or newer[0].arrival_ns < path.proved_ns + _BACKLOG_NS:
        return None
    if path.value.sighting(newer[0]).segment is not path.older.sighting(older[0]).segment:
        return None
    line = f"The same message brought the older value {path.older.tracer} to {path.source}."
    return FoundCause(f"{path.source} kept an older value when it caught up", line, kind=WRONG_ORDER)


def missing_after_restarts(path: WritePath) -> FoundCause | None:
    """All nodes with the write have restarted since it was last seen. It is gone, or one of them responded without it."""
    # n1: write 1   1 to n2 and n3   (all restart)   n1: read -> null, after a request to n2
    holders = path.holders_at_read
    suspects = [node for node in holders if not path.has_kept(node)]
    responders = [node for node in suspects if node in path.consulted and path.has_responded_without_write(node)]
    is_gone = path.is_gone and len(suspects) == len(holders)
    blamed = [node for node in suspects if is_gone or node in (*responders, path.reader)]
    keepers = [node for node in path.keepers(path.read_end_ns) if node in blamed]
    if not (keepers and (is_gone or responders)):
        return None
    sent = (message.time_ns for message in path.value.messages if message.time_ns <= path.read_end_ns)
    seen_ns = max([path.origin_ns, *sent, *(read.call_ns for read in path.earlier_reads)])
    timeline = path.timeline
    stops = [stop for node in holders if (stop := timeline.restart(node, seen_ns, path.read_end_ns))]
    if len(stops) < len(holders):
        return None
    phrase = f"{name_replicas(keepers)} had received the write, and it was missing after"
    if all(_has_discarded(path, stop) for stop in stops if stop.node in keepers):
        return FoundCause(f"{phrase} a power loss had discarded unsynced writes", kind=RESTART)
    return FoundCause(f"{phrase} a restart", kind=RESTART)


def _has_discarded(path: WritePath, stop: Stop) -> bool:
    """Return whether a power loss removed the write's value from the files of the node that it stopped."""
    stored = StoredValue.at(path, path.timeline.fault_of(stop))
    return stored is not None and stored.is_discarded(stop.node)


def state_without_write_prevailed(path: WritePath) -> FoundCause | None:
    """No takeover was seen after the write, but the state of a replica that had missed it has prevailed."""
    # (n3 is cut off)   n1: write 1   1 to n2   (the partition ends)   n3: final read -> null
    source = path.source
    timeline = path.timeline
    if not (path.is_lost and path.never_reached_source):
        return None
    if any(timeline.restart(node, path.read_end_ns, _END_NS) for node in path.holders_at_read):
        return None  # the read may only have been stale
    if leaders := timeline.describe_rivals((path.origin, source), path.proved_ns):
        return FoundCause(f"{leaders}, and the write never reached {source}")
    holders = path.copies(path.proved_ns)
    if path.may_have_relayed and not path.run.replicates(path.origin):
        holders = [node for node in holders if node != path.origin]
    if timeline.has_roles or source not in path.peers or 2 * len(holders) <= len(path.peers):
        return None
    phrase = f"a majority had received the write, but the cluster continued from {source}'s state without it"
    if restarted := _restarted(path, path.read_end_ns):
        phrase += f", after {name_replicas(restarted)} had restarted"
    return FoundCause(phrase, _ADD_ROLES)


def _outdated_quorum(path: WritePath) -> FoundCause | None:
    """The reader consulted other nodes, but answered before it had heard from any that had the write."""
    # n1: write 1   n3: read -> null, after a response only from n2
    responders = path.run.responders(path.read, path.reader)
    if not all(path.lacks(node, path.read_end_ns) for node in (path.reader, *responders)):
        return None
    failed = name_replicas(path.run.failed_responders(path.read, path.reader))
    if responders:
        phrase = f"{path.reader} answered after hearing only from {name_replicas(responders)}, which the write had not reached"
        phrase += f", apart from an error from {failed}" if failed else ""
    elif failed:
        phrase = f"{path.reader} answered from its own copy after an error from {failed}"
    else:
        phrase = f"{path.reader} answered from its own copy {_describe_outage(path) or 'without hearing from another replica'}"
    return FoundCause(phrase, kind=NOT_RECEIVED)


def not_received(path: WritePath) -> FoundCause | None:
    # n1: write 1   1 to n2   n3: read -> null   1 to n3
    if path.is_lost:
        return None
    source = path.source
    if not path.is_source_known:
        return _outdated_quorum(path) if path.consulted and path.read.value is None else None
    if not path.lacks(source, path.read.call_ns):
        return None
    action = "answered without the write" if path.heard else "answered from its own copy"
    if outage := _describe_outage(path):
        return FoundCause(f"{source} {action} {outage}", kind=NOT_RECEIVED)
    if path.lacks(source, path.read_end_ns):
        phrase = f"{source} {action if not path.heard else 'answered'} before the write had reached it"
        leaders = path.timeline.describe_rivals((path.origin, source), path.proved_ns)
        if leaders and path.timeline.may_lead(source, path.read.call_ns):
            phrase = f"{leaders}, and {phrase}"
        return FoundCause(phrase, kind=NOT_RECEIVED)
    return (
        FoundCause(f"the write reached {source} only during the {path.read_name}")
        if source in path.since_by_holder
        else None
    )


def _describe_outage(path: WritePath) -> str:
    """Return a phrase such as `while it was cut off`, if a fault kept the write from the source."""
    fault = path.update(path.source).hindrance()
    if fault is None or (phrase := (traits := recorded_fault_traits(fault.fault)).outage_phrase) is None:
        return ""
    if traits.category != "link":
        return f"after it {phrase}"
    if not has_no_majority(path.source, fault, path.peers):
        return ""
    return f"{'while' if path.read_end_ns <= (fault.ended or path.read_end_ns) else 'after'} it {phrase}"


def missing_after_receipt(path: WritePath) -> FoundCause | None:
    """The source had received the write before the read."""
    # n1: write 1   1 to n2   (n2 restarts, or not)   n2: read -> null
    source = path.source
    read_ns = path.read.call_ns
    timeline = path.timeline
    if not path.is_source_known or source not in path.holders(read_ns - path.run.uncertainty_ns):
        return None
    holders = path.holders(read_ns)
    arrivals = [message.arrival_ns for message in path.value.arrivals(source, read_ns)]
    own_reads = (read for read in path.earlier_reads if read.replica == source)
    shown = [read.call_ns for read in own_reads if read.f != "cas" and not path.run.receivers_of_key(read, source)]
    last_ns = max([holders[source], *arrivals, *shown])
    if (stop := timeline.restart(source, last_ns, path.read_end_ns)) and not path.has_kept(source):
        others = {node: holders[node] for node in path.keepers(read_ns) if node != source}
        phrase = f"{source} had received the write, restarted, and then lacked it"
        if (stored := StoredValue.at(path, timeline.fault_of(stop))) and stored.is_discarded(source):
            effect = stored.describe_effect(source)
            phrase = f"{source} had received the write, and lacked it after a power loss had {effect}"
        elif path.current_read and source == path.reader:
            phrase = f"{source} restarted, and temporarily answered from an older state"
        return FoundCause(phrase, path.describe_stops(others), kind=RESTART)
    pause = timeline.pause(source, holders[source], holders[source])
    if pause and not path.is_lost and source != path.origin and read_ns <= (pause.ended or read_ns) + JUST_RESUMED_NS:
        line = f"{source} was paused when the write arrived ({pause.title}), and may not have read it."
        return FoundCause(f"{source} answered from its own copy after it was paused", line)
    if cause := _between_leaders(path, holders[source]) or _older_arrived_later(path):
        return cause
    if shown:
        line = f"{source} had shown {path.missed.tracer} in a read that began at {seconds(max(shown))}."
        return FoundCause(f"{source} had the write, and went back to an older state", line)
    if path.read.result is False and path.read.f == "cas":  # a repeated request is rejected in the current state too
        return None
    if path.is_lost:
        # The source may not have applied the write before the others lost it.
        if any(timeline.restart(node, holders[source], _END_NS) for node in holders):
            return None
        return FoundCause(f"{source} had already received the write, but did not keep it")
    return FoundCause(f"{source} had already received the write, but answered from an older state")


def _between_leaders(path: WritePath, arrival_ns: float) -> FoundCause | None:
    """The origin and the source both claimed to lead. The write came from the former leader, or went to it."""
    # (n2 takes over, and n1 still leads)   n1: write 1   1 to n2   n2: read -> null
    source, origin = path.source, path.origin
    source_since = path.timeline.leading_since(source, arrival_ns)
    origin_since = path.timeline.leading_since(origin, path.origin_ns)
    if source == origin or source_since is None or origin_since is None or source_since == origin_since:
        return None
    line = f"{origin} was a leader when it got the write, and {source} was a leader when the write arrived."
    if source_since < origin_since:
        return FoundCause(f"{source} received the write as a former leader, and still lacked it", line)
    return FoundCause(f"{source} had taken over before the write reached it", line)


def _older_arrived_later(path: WritePath) -> FoundCause | None:
    # n1: write 1   n1: write 2   2 to n3   1 to n3   n3: read -> 1
    source, older = path.source, path.older
    if older is None:
        return None
    arrivals = [message.arrival_ns for message in path.value.arrivals(source, path.read_end_ns)]
    newer_ns = max([path.holders_at_read[source], *arrivals])
    copies = older.arrivals(source, path.read.call_ns)
    late = (
        copy
        for copy in copies
        if copy.arrival_ns > newer_ns
        and not (path.run.is_reply(copy, older.write.key) or older.is_with_other_use(copy))
    )
    if (message := next(late, None)) is None:
        return None
    again = " again" if message is not copies[0] or source == older.entry else ""
    line = f"The older value {older.tracer} reached {source}{again} from {message.source} at {seconds(message.arrival_ns)}."
    return FoundCause(
        f"an older value reached {source} after the newer one",
        line,
        [older.for_results(message, path.run.excerpts)],
        WRONG_ORDER,
    )
