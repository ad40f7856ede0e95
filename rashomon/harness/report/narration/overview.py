"""Selects the events for a beginner-friendly overview of a short run.

    0.100  client sends to n1: write x 1
    0.102  n1 -> n2 n3: accept
    0.102  n2 n3 persist: accepted
    0.103  n1 replies: ok
    0.200  n1 is killed
    1.182  n2 becomes leader

Messages and journal records are shown only while a write is pending. Heartbeats are never shown.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from rashomon.checking.history.deliveries import Delivery, is_send_between_replicas
from rashomon.checking.history.events import HARNESS, NEMESIS, Event
from rashomon.checking.history.faults import find_injections
from rashomon.harness.report.narration.events import (
    HEALING_STEPS,
    fault_events,
    is_background,
    narrate_steps,
    request_of,
)
from rashomon.harness.report.narration.narrator import Fields, Line, Narrator
from rashomon.node.protocol import Protocol, replica_number


def narrate_overview(
    steps: Sequence[Fields], events: Sequence[Event], statuses: Iterable[Fields], protocol: type[Protocol] | None
) -> list[Line]:
    """Describe a run from its trace, its history and the samples of its replicas' statuses.

    If the run has no trace, as on real replicas, the overview shows no messages.
    """
    narrator = Narrator(protocol, detailed=False)
    lines = [*(_select_steps(steps, protocol, narrator) if steps else _select_operations(events, narrator))]
    # A trace already has the kills, pauses and wipes.
    faults = (fault for fault in find_injections(events) if not (steps and fault.fault in HEALING_STEPS))
    lines += (event.line for event in fault_events(faults, (), None, narrator))
    lines += _select_new_leaders(statuses, narrator)
    return sorted(lines, key=lambda line: line.time_ns)


class _SharedAction(NamedTuple):
    """A message that is sent to several replicas, or a record that several replicas sync, within the same millisecond."""

    description: str
    sender: str | None = None
    """The replica that sent the message, or None if the action is the sync of a record."""

    def line(self, time_ns: int, replicas: Iterable[str], narrator: Narrator) -> Line:
        names = sorted(replicas, key=replica_number)
        if self.sender is None:
            return narrator.persist(time_ns, names, self.description)
        return narrator.broadcast(time_ns, self.sender, self.description, [Delivery(name) for name in names])


def _select_steps(steps: Iterable[Fields], protocol: type[Protocol] | None, narrator: Narrator) -> Iterator[Line]:
    pending_writes: set[tuple[str, str, int]] = set()
    last_unsynced_by_replica: dict[str, str] = {}
    replicas_by_action: dict[_SharedAction, set[str]] = {}
    time_ns = 0
    for step, line in narrate_steps(steps, narrator):
        kind, replica = step["what"], step["replica"]
        shared: tuple[_SharedAction, str] | None = None
        if not (line or pending_writes):
            continue
        if kind == "request" and step["operation"].get("value") is not None:
            pending_writes.add(request_of(step))
        elif kind == "reply":
            pending_writes.discard(request_of(step))
        elif kind == "append":
            last_unsynced_by_replica[replica] = narrator.describe_record(step["record"])
        elif kind == "sync" and replica in last_unsynced_by_replica:
            shared = _SharedAction(last_unsynced_by_replica.pop(replica)), replica
        elif is_send_between_replicas(step) and not is_background(step["message"], protocol):
            shared = _SharedAction(narrator.describe_message(step["message"]), replica), step["peer"]
        if line or step["time"] // 1_000_000 != time_ns // 1_000_000:
            yield from (action.line(time_ns, replicas, narrator) for action, replicas in replicas_by_action.items())
            replicas_by_action.clear()
        time_ns = step["time"]
        if line:
            yield line
        if shared:
            replicas_by_action.setdefault(shared[0], set()).add(shared[1])
    yield from (action.line(time_ns, replicas, narrator) for action, replicas in replicas_by_action.items())


def _select_operations(events: Sequence[Event], narrator: Narrator) -> Iterator[Line]:
    for event in events:
        if event.get("process") in (NEMESIS, HARNESS):
            continue
        replica = str(event.get("replica"))
        client = str(event.get("process"))
        if event["type"] == "invoke":
            yield narrator.request(event["time"], replica, client, event)
        else:
            yield narrator.reply(event["time"], replica, client, event, event)


def _select_new_leaders(statuses: Iterable[Fields], narrator: Narrator) -> Iterator[Line]:
    """Yield a line whenever a replica becomes the leader. A replica that already leads in its first sample is not
    reported.
    """
    leads: dict[str, bool] = {}
    for sample in statuses:
        replica = sample["replica"]
        is_leader = sample.get("leader") == sample["replica"]
        if is_leader and not leads.get(replica, True):
            yield narrator.new_role(sample["time"], replica, sample.get("role") or "leader", is_exact=True)
        leads[replica] = is_leader
