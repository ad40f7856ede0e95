"""The state machine of a data group: values, locks, in-doubt transactions, decisions, and the results of clients'
requests.

The group's own log replicates all of this state, so a new leader has it immediately. The log contains these commands:

- `read`: execute a read-only transaction whose keys are all in this group.
- `run`: execute any transaction whose keys are all in this group.
- `refuse`: permanently reject a transaction that has waited too long for locks.
- `begin`, `decide`, `forget`: the steps of two-phase commit in the home group, which decides a multi-group transaction.
- `lock`, `finish`: the steps of two-phase commit in each other participating group.
- `give`, `take`: move a range of keys to another group.

Every command is idempotent: a delayed or duplicated command has no further effect and returns the same result. For this
purpose the group stores each client's last request and its outcome. The client table moves along with a range of keys,
and every group that took part in a transaction stores its outcome.

The first element of a result is its status. `ok`, `fail` and `info` are outcomes for the client. `moved` means that
another group owns the keys, `blocked` that another transaction holds a lock, and `begun` that the transaction is not
decided yet.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, ClassVar

from rashomon.node.machine import Executed, Machine, Operation
from rashomon.node.protocols.partitioned.placement import share_of

Step = list[Any]
"""A step of a transaction: function, key and value."""
Result = list[Any]
"""The result of a command: a status such as `ok` or `blocked`, followed by its details."""
Change = list[Any]
"""One state change: the suffix of an `_apply_...` method's name, followed by the method's arguments."""
Response = tuple[Result, list[Change]]
"""The result of a command, and the state changes that it causes."""

_FINALITY = {"moved": 0, "fail": 1, "ok": 2, "info": 3}
"""The rank of each outcome of a request. A stored outcome is replaced only by an outcome of a higher rank.

`info` means that the client has already sent a later request, whose outcome must never be replaced.
"""

TRANSACTION = "transaction"
"""The name of the state machine operation that executes the steps of a transaction."""

Fields = dict[str, Any]
"""A part of the replicated state, as a JSON object."""


class GroupState(Machine):
    name = "group of partitioned data"
    functions = dict.fromkeys(
        ("read", "run", "refuse", "begin", "decide", "forget", "lock", "finish", "give", "take"),
        "a command of a data group",
    )
    queries = frozenset({"read"})

    group: ClassVar[str]
    service: ClassVar[type[Machine]]
    first_shares: ClassVar[Sequence[int]]

    def __init__(self) -> None:
        self.changes = 0
        """A counter of state changes, which lets the replica detect them. It is not part of the replicated state."""
        self.restore(None)

    def problem(self, operation: Operation) -> str | None:
        return None if operation["f"] in self.functions else f"a group has no command {operation['f']!r}"

    def execute(self, operation: Operation) -> Executed:
        result, changes = getattr(self, f"_{operation['f']}")(**operation["value"])
        return Executed(result, changes or None)

    def apply_effect(self, effect: Any) -> None:
        self.changes += 1
        for name, *arguments in effect or ():
            getattr(self, f"_apply_{name}")(*arguments)

    def snapshot(self) -> Any:
        return {
            "values": self.data.snapshot(),
            "shares": list(self.shares),
            "clients": dict(self.clients),
            "locked": dict(self.locked),
            "begun": dict(self.begun),
            "leaving": self.leaving,
            "given": self.given,
            "taken": self.taken,
        }

    def restore(self, snapshot: Any) -> None:
        state = snapshot or {}
        self.changes += 1
        self.data = self.service()
        self.data.restore(state.get("values"))
        self.shares: list[int] = list(state.get("shares", self.first_shares))
        """The shares (hash slots) of the key space that this group owns."""
        self.clients: dict[str, list[Any]] = dict(state.get("clients", {}))
        """The sequence number and the outcome of each client's last request."""
        self.locked: dict[str, Fields] = dict(state.get("locked", {}))
        """The transactions that this group has voted yes on, each with its locks, its result and its pending effect."""
        self.begun: dict[str, Fields] = dict(state.get("begun", {}))
        """The transactions that this group coordinates. Each is kept until all participants have acknowledged the
        decision.
        """
        self.leaving: list[int] = state.get("leaving", [])
        """The shares (hash slots) that will move to another group once their locks are released. New transactions on
        them wait.
        """
        self.given: Fields = state.get("given", {"number": 0})
        """The last range of keys that this group gave to another group, kept in case its data must be sent again."""
        self.taken: int = state.get("taken", 0)
        """The number of the last range move that transferred keys to this group."""

    # ---- queries

    def known(self, client: str, sequence: int) -> Result | None:
        """Return the stored outcome of a request, or None if this group has no outcome for it yet."""
        last, outcome = self.clients.get(client, (-1, []))
        if sequence < last:
            # The outcome is not `fail`, because the request may have been executed when it first arrived.
            return ["info", "an earlier request than the last one of this client: its result is forgotten"]
        return outcome if sequence == last else None

    def blocker(self, steps: Iterable[Step]) -> str | None:
        """Return the transaction or range move that blocks these steps with a lock, or None if they can proceed."""
        keys, writes = _keys(steps)
        for transaction in sorted(self.locked):  # sorted, because restoring a snapshot may change the dict's order
            held = self.locked[transaction]
            if not keys.isdisjoint(held["writes"]) or not writes.isdisjoint(held["keys"]):
                return transaction
        if self.leaving and any(share_of(key) in self.leaving for key in keys):
            return "the move of its range"
        return None

    def elsewhere(self, steps: Iterable[Step]) -> str | None:
        """Return an error message if a key in these steps belongs to another group, or None if this group owns all keys."""
        for _, key, _ in steps:
            if share_of(key) not in self.shares:
                return f"{key} belongs to another group than {self.group}"
        return None

    def is_in_doubt(self, shares: Collection[int]) -> bool:
        """Return whether an undecided transaction holds a lock on a key in these shares (hash slots)."""
        return any(share_of(key) in shares for held in self.locked.values() for key in held["keys"])

    def _execute(self, steps: Sequence[Step]) -> Executed:
        return self.data.execute({"f": TRANSACTION, "key": "", "value": list(steps)})

    # ---- single-group transactions

    def _read(self, steps: Sequence[Step]) -> Response:
        if reason := self.elsewhere(steps):
            return ["moved", reason], []
        if blocker := self.blocker(steps):
            return ["blocked", blocker], []
        return ["ok", self._execute(steps).result], []

    def _run(self, client: str, sequence: int, steps: Sequence[Step]) -> Response:
        if known := self.known(client, sequence):
            return known, []
        if reason := self.elsewhere(steps):
            return ["moved", reason], [["remember", client, sequence, ["moved", reason]]]
        if blocker := self.blocker(steps):
            return ["blocked", blocker], []
        result, effect = self._execute(steps)
        outcome = ["ok", result]
        return outcome, [["change", effect], ["remember", client, sequence, outcome]]

    def _refuse(self, client: str, sequence: int, reason: str) -> Response:
        if known := self.known(client, sequence):
            return known, []
        outcome = ["fail", reason]
        return outcome, [["remember", client, sequence, outcome]]

    # ---- multi-group transactions: the home group

    def _begin(self, client: str, sequence: int, steps: Sequence[Step], parts: Mapping[str, Sequence[int]]) -> Response:
        """Begin a multi-group transaction and lock this group's keys. `parts` maps each group to the indexes of its steps."""
        transaction = name_of(client, sequence, self.group)
        if transaction in self.begun:
            decision = self.begun[transaction]["decision"]
            return decision[1] if decision else ["begun"], []
        if known := self.known(client, sequence):
            return known, []
        own = [steps[index] for index in parts.get(self.group, ())]
        if reason := self.elsewhere(own):
            return ["moved", reason], [["remember", client, sequence, ["moved", reason]]]
        if blocker := self.blocker(own):
            return ["blocked", blocker], []
        begun = {"client": client, "sequence": sequence, "steps": steps, "parts": parts, "decision": None}
        changes: list[Change] = [["begin", transaction, begun]]
        if own:
            changes.append(["lock", transaction, self._locks(own)])
        return ["begun"], changes

    def _decide(self, transaction: str, commit: bool, outcome: Result) -> Response:
        """Record the decision on a transaction. If the log contains several decisions, the first decision wins."""
        begun = self.begun.get(transaction)
        if begun is None:
            return ["forgotten"], []
        if begun["decision"] is not None:
            return ["decided", *begun["decision"]], []
        if not commit:  # another group may have executed the same request in the meantime
            known = self.known(begun["client"], begun["sequence"])
            outcome = known if known and known[0] == "ok" else outcome
        decision = [commit, outcome]
        finished = self._finish(transaction, begun["client"], begun["sequence"], commit, outcome)[1]
        return ["decided", *decision], [["decide", transaction, decision], *finished]

    def _forget(self, transactions: Sequence[str]) -> Response:
        return ["forgotten"], [["forget", name] for name in transactions if name in self.begun]

    # ---- multi-group transactions: all participants

    def _lock(self, transaction: str, client: str, sequence: int, steps: Sequence[Step]) -> Response:
        """Vote on a transaction. After a yes vote, the locks are held until the decision arrives, however long that takes."""
        if transaction in self.locked:
            return ["yes", self.locked[transaction]["result"]], []
        known = self.known(client, sequence)
        if known and known[0] != "moved":
            return ["no", known], []
        if reason := self.elsewhere(steps):
            return ["no", ["fail", reason]], []
        if blocker := self.blocker(steps):
            return ["blocked", blocker], []
        locks = self._locks(steps)
        return ["yes", locks["result"]], [["lock", transaction, locks]]

    def _locks(self, steps: Sequence[Step]) -> Fields:
        keys, writes = _keys(steps)
        result, effect = self._execute(steps)
        return {"keys": sorted(keys), "writes": sorted(writes), "result": result, "effect": effect}

    def _finish(self, transaction: str, client: str, sequence: int, commit: bool, outcome: Result) -> Response:
        changes: list[Change] = []
        if transaction in self.locked:
            if commit:
                changes.append(["change", self.locked[transaction]["effect"]])
            changes.append(["unlock", transaction])
        elif (self.known(client, sequence) or ["moved"])[0] != "moved":
            return ["finished"], []
        # Store the outcome after an abort too, so that a delayed `lock` command for this transaction takes no locks.
        return ["finished"], [*changes, ["remember", client, sequence, outcome]]

    # ---- range moves

    def _give(self, number: int, shares: Sequence[int]) -> Response:
        """Hand over a range of keys. The result contains the values and the client table, which the new owner needs."""
        if number <= self.given["number"]:
            return (["given", self.given] if number == self.given["number"] else ["old"]), []
        if self.is_in_doubt(shares):
            return ["blocked", "transactions in doubt"], [] if self.leaving == shares else [["leave", list(shares)]]
        values = {key: value for key, value in self.data.snapshot().items() if share_of(key) in shares}
        given = {"number": number, "shares": list(shares), "values": values, "clients": dict(self.clients)}
        return ["given", given], [["give", given]]

    def _take(
        self, number: int, shares: Sequence[int], values: Mapping[str, Any], clients: Mapping[str, Any]
    ) -> Response:
        return ["taken"], [] if number <= self.taken else [["take", number, shares, values, clients]]

    # ---- changes

    def _apply_change(self, effect: Any) -> None:
        self.data.apply_effect(effect)

    def _apply_remember(self, client: str, sequence: int, outcome: Result) -> None:
        known = self.known(client, sequence)
        if known is None or _FINALITY[outcome[0]] > _FINALITY[known[0]]:
            self.clients[client] = [sequence, outcome]

    def _apply_begin(self, transaction: str, begun: Fields) -> None:
        self.begun[transaction] = begun

    def _apply_decide(self, transaction: str, decision: list[Any]) -> None:
        self.begun[transaction] = {**self.begun[transaction], "decision": decision}

    def _apply_forget(self, transaction: str) -> None:
        del self.begun[transaction]

    def _apply_lock(self, transaction: str, locks: Fields) -> None:
        self.locked[transaction] = locks

    def _apply_unlock(self, transaction: str) -> None:
        del self.locked[transaction]

    def _apply_leave(self, shares: list[int]) -> None:
        self.leaving = shares

    def _apply_give(self, given: Fields) -> None:
        self.given = given
        self.leaving = []
        self.shares = [share for share in self.shares if share not in given["shares"]]
        rest = {key: value for key, value in self.data.snapshot().items() if key not in given["values"]}
        self.data.restore(rest)

    def _apply_take(
        self, number: int, shares: Sequence[int], values: Mapping[str, Any], clients: Mapping[str, Any]
    ) -> None:
        self.taken = number
        self.shares = sorted({*self.shares, *shares})
        self.data.restore({**self.data.snapshot(), **values})
        for client, (sequence, outcome) in clients.items():
            if outcome[0] != "moved":  # only the old group had to reject this request
                self._apply_remember(client, sequence, outcome)


def name_of(client: str, sequence: int, group: str) -> str:
    """Return the id of the transaction for a request. It includes the home group, since a retry may start in another
    group.
    """
    return f"{client}/{sequence} of {group}"


def make_group_state(
    group: str, service: type[Machine], shares: Collection[int], base: type[GroupState] = GroupState
) -> type[GroupState]:
    """Return the state machine class for a group that initially owns these shares (hash slots)."""
    fields = {"group": group, "service": service, "first_shares": tuple(shares), "__module__": __name__}
    return type(base.__name__, (base,), fields)


def _keys(steps: Iterable[Step]) -> tuple[set[str], set[str]]:
    """Return the set of all keys in the steps, and the set of keys that the steps write."""
    steps = list(steps)
    return {key for _, key, _ in steps}, {key for f, key, _ in steps if f != "r"}
