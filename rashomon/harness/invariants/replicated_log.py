"""The invariants of every protocol that agrees on a log of requests, which each replica then executes in order."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from rashomon.harness.invariants.invariants import Invariants, InvariantsContext, RequestId
from rashomon.harness.invariants.service import LastRequests
from rashomon.node.codec import copy
from rashomon.node.describe import describe_value
from rashomon.node.machine import Machine, Operation
from rashomon.node.observations import Agreed, is_state_compared
from rashomon.node.protocol import Outcome, Record, Request

CORRECT_REPLIES = "what is acknowledged was executed, with that result"
FRESH = "a read sees everything that was acknowledged before it came"
SNAPSHOT = "a snapshot has the state and the clients' last requests that the log gives"
SERVICE = "the state machine does what its model says"
LOG = "a replay of the log"
"""The name that messages use for the expected state, as in `a replay of the log and n1 had different states`."""

_MAX_PROBE_OPERATIONS = 30  # recent operations, used to compare a restored state machine with the original
Entry = Callable[[str, dict[str, Any], Any, bool], None]
"""A callback that receives a command's name, its arguments, its result, and whether it changed the state."""


class LogInvariants(Invariants):
    """Executes the committed requests once each, in log order, and compares the replicas' replies and states with the
    result.

    Subclasses call `execute` for each committed request, and `finish_index` after the last request at a log index.
    """

    reads_in_log = False
    """Whether reads go through the log like all other requests."""
    index_name = "entry"
    """The word that messages use for a position in the log, such as "entry" or "slot"."""

    def setup(self) -> None:
        self.state = self.machine()
        self.clients = LastRequests()
        self.results: dict[RequestId, tuple[int, Any]] = {}
        """The log index and the result of each executed request, by `(client, sequence)`."""
        self.last_index = 0
        """The last committed log index. `state` is the state after that index."""
        self._snapshot_state = self.machine()
        self._snapshot_clients = LastRequests()
        self._snapshots = 0
        """The number of snapshots that have been compared with the log and matched it."""
        self._last_operations: deque[Operation] = deque(maxlen=_MAX_PROBE_OPERATIONS)
        self._snapshot_index = 0
        """The log index of the last checked snapshot. `_snapshot_state` and `_snapshot_clients` are the expected values
        there.
        """
        self._since_snapshot: deque[tuple[int, str, int, Any, Any]] = deque()
        """The requests executed since the last checked snapshot, as log index, client, sequence, operation and result."""
        self.acknowledged = 0
        """The highest log index whose request has been acknowledged to a client."""
        self._floors: dict[int, tuple[int, str]] = {}
        """The highest acknowledged log index when a read arrived, and the replica that acknowledged it, by request token."""
        self._acknowledged_by = ""

    def execute(self, index: int, client: str, sequence: int, operation: Any) -> None:
        if self.clients.has_executed(client, sequence):
            return
        result = self.state.apply(operation)
        self._compare_with_model(index, operation, result)
        self.clients[client] = [sequence, result]
        self.results[client, sequence] = (index, result)
        self._since_snapshot.append((index, client, sequence, operation, result))
        self._last_operations.append(operation)

    def _compare_with_model(self, index: int, operation: Operation, result: Any, changes_state: bool = True) -> None:
        problem = self.context.model and self.context.model.problem(operation, result, changes_state=changes_state)
        if problem:
            self.violated(
                SERVICE,
                "The state machine returned a result that its model does not allow.\n"
                f"At {self.index_name} {index}, it returned {describe(result)} for {describe(operation)}.\n"
                f"The model's objection: {problem}.",
            )

    def finish_index(self, index: int) -> None:
        self.last_index = index
        if is_state_compared(index):
            for state in self.states_at(index):
                self.context.on_expected_state(LOG, state)

    def check_snapshot(self, replica: str, index: int, machine: Any, clients: Any) -> None:
        """Check a snapshot that ends at a committed log index. It is skipped if a later snapshot has already been checked."""
        if index < self._snapshot_index:
            return
        self._snapshot_index = index
        later = self._since_snapshot
        while later and later[0][0] <= index:
            _, client, sequence, operation, result = later.popleft()
            self._snapshot_state.apply(operation)
            self._snapshot_clients[client] = [sequence, result]
        has_right_state = copy(self._snapshot_state.snapshot()) == machine
        if not has_right_state or copy(self._snapshot_clients) != clients:
            self.violated(
                SNAPSHOT,
                f"{replica} had a snapshot with the wrong {'client table' if has_right_state else 'state'}.\n"
                f"The snapshot after {self.index_name} {index} differs from a replay of the log up to that point.",
                replica,
            )
            return
        self._snapshots += 1
        if self._snapshots.bit_count() == 1:  # only the 1st, 2nd, 4th, 8th, ..., because restoring is slow
            self._read_snapshot(replica, index, machine)

    def _read_snapshot(self, replica: str, index: int, snapshot: Any) -> None:
        """Check that a state machine restored from the snapshot behaves like the state machine that produced the snapshot."""
        restored = self.machine()
        restored.restore(snapshot)
        for operation in self._last_operations:
            expected = self._snapshot_state.execute(operation)
            actual = restored.execute(operation)
            if copy(expected) != copy(actual):
                self.violated(
                    SNAPSHOT,
                    f"A snapshot of {replica} did not restore the original state.\n"
                    f"After {self.index_name} {index}, a replay of the log returns {describe(expected.result)} "
                    f"for {describe(operation)}.\n"
                    f"A state machine restored from the snapshot returns {describe(actual.result)}.",
                    replica,
                )
                return

    def executed(self) -> Collection[RequestId]:
        return self.results

    def states_at(self, index: int) -> Iterable[Agreed]:
        """Return the observations that every replica must report after it has applied the log up to this index."""
        return ()

    def on_request(self, replica: str, request: Request) -> None:
        if not self.reads_in_log and self.machine.is_query(request.operation):
            self._floors[request.token] = (self.acknowledged, self._acknowledged_by)

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        if outcome.type != "ok":
            return
        client, sequence = request.client, request.sequence
        if not self.reads_in_log and self.machine.is_query(request.operation):
            floor, acknowledged_by = self._floors.pop(request.token, (0, ""))
            if position is not None and position < floor and self.trusts_reads():
                self.violated(
                    FRESH,
                    f"{replica} served a stale read.\n"
                    f"{acknowledged_by} had acknowledged {self.index_name} {floor} before the read of {client} arrived.\n"
                    f"{replica} served the read from its state after {self.index_name} {position}.",
                    acknowledged_by,
                    replica,
                )
            elif position == self.last_index:
                result = self.state.execute(request.operation).result
                self._compare_with_model(position, request.operation, result, changes_state=False)
                if result != outcome.result and copy(result) != outcome.result:
                    self.violated(
                        CORRECT_REPLIES,
                        f"{replica} returned a wrong result for a read.\n"
                        f"It returned {describe(outcome.result)} to {client}.\n"
                        f"After {self.index_name} {position}, a replay of the log returns {describe(result)}.",
                        replica,
                    )
            return
        known = self.results.get((client, sequence))
        if known is None:
            sentence = f"{replica} acknowledged request {sequence} of {client} before it was committed."
            self.violated(CORRECT_REPLIES, sentence, replica)
            return
        index, result = known
        if index > self.acknowledged:
            self.acknowledged = index
            self._acknowledged_by = replica
        if result != outcome.result and copy(result) != outcome.result:
            self.violated(CORRECT_REPLIES, describe_wrong_reply(replica, request, outcome, True, result), replica)

    def trusts_reads(self) -> bool:
        """Return whether the assumptions for up-to-date reads, such as bounded clock drift, still hold in this run."""
        return True


def describe_wrong_reply(replica: str, request: Request, outcome: Outcome, was_executed: bool, result: Any) -> str:
    """Describe an `ok` reply to a request that was never executed, or whose execution returned a different `result`."""
    reply = f"It replied {describe(outcome.result)} to request {request.sequence} of {request.client}."
    if not was_executed:
        return f"{replica} acknowledged a request that was never executed.\n{reply}"
    return f"{replica} replied with a wrong result.\n{reply}\nExecuted in log order, the request returns {describe(result)}."


def describe(value: Any, format: str = "") -> str:
    return "nothing" if value is None else describe_value(value, format)


def with_entry_callback(invariants: type[LogInvariants], on_entry: Entry) -> type[LogInvariants]:
    """Return a subclass of `invariants` that calls `on_entry` when a committed command is executed for the first time."""

    class WithEntryCallback(invariants):  # type: ignore[misc, valid-type]
        def execute(self, index: int, client: str, sequence: int, operation: Any) -> None:
            if self.clients.has_executed(client, sequence):
                return
            is_new = self.state.execute(operation).effect is not None
            super().execute(index, client, sequence, operation)
            on_entry(operation["f"], operation["value"], self.results[client, sequence][1], is_new)

    return WithEntryCallback


def group_context(
    outer: InvariantsContext, members: Sequence[str], machine: type[Machine], options: Any
) -> InvariantsContext:
    """Return the context for the invariants of one group. It omits the workload's model and the clocks, which do not
    apply.
    """
    replicas = tuple(members)
    return InvariantsContext(
        outer.protocol, machine, options, replicas, replicas, outer.on_violation, outer.on_expected_state
    )


def records_of(group: str, records: Iterable[Record]) -> list[Record]:
    return [record for record in records if record.get("group") == group]
