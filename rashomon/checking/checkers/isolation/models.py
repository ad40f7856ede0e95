"""Defines the isolation levels and the anomalies that each level forbids.

Each entry in `LEVELS` has three variants, which differ in the additional order that transactions must respect:

    serializable                    none: a transaction may see a stale state
    strong-session-serializable     session order: a transaction sees the earlier transactions of its process
    strict-serializable             real-time order: a transaction sees all transactions that returned before it began

Read uncommitted and read committed allow stale reads in all three variants. For them, the additional order only
constrains the writes and forbids reads from the future.

The models are therefore only partially ordered. For example, a history can satisfy both `serializable` and
`strong-snapshot-isolation`, and neither of these implies the other.

A level is defined by the cycles that it forbids in the dependency graph (Adya, "Weak consistency", 1999; Cerone and
Gotsman, "Analysing snapshot isolation", 2018). Predicate reads are not checked, so repeatable read is the same as
serializable here.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, Literal, NamedTuple

NAME: Final = "isolation"
"""The name of the checker in results."""
WW: Final = 0
WR: Final = 1
RW: Final = 2
SESSION: Final = 3
TIME: Final = 4
ONWARD: Final = 5
"""The kind of an edge that leaves a helper node. The `edges` module explains this and the other kinds of edges above."""

Contradiction = Literal[
    "element twice",
    "value from nowhere",
    "aborted read",
    "intermediate read",
    "future read",
    "lists differ",
    "appends out of order",
    "own write missed",
    "read changed",
]
"""The names of the isolation anomalies that are not dependency cycles."""


class Shape(NamedTuple):
    """A class of dependency cycles, defined by a small finite automaton that reads the kinds of the edges along a cycle."""

    next_state: tuple[tuple[int, ...], ...]
    """The transition table, indexed by state and edge kind (ww, wr, rw, session, time, onward). -1 rejects the edge."""
    last_state: int
    """The state in which the automaton must be after it has read all edges of the cycle, starting from state 0."""


WRITES_ONLY: Final = Shape(((0, -1, -1, 0, 0, 0),), 0)
WITHOUT_RW: Final = Shape(((0, 0, -1, 0, 0, 0),), 0)
ONE_RW: Final = Shape(((0, 0, 1, 0, 0, 0), (1, 1, -1, 1, 1, 1)), 1)
NO_RW_AFTER_RW: Final = Shape(((0, 0, 1, 0, 0, 0), (0, 0, -1, 0, 0, 1)), 0)
ANY: Final = Shape(((0, 0, 0, 0, 0, 0),), 0)


class Level(NamedTuple):
    """An isolation level, with the cycles and other anomalies that it forbids in addition to those of weaker levels."""

    name: str
    promise: str
    cycles: Shape
    contradictions: tuple[Contradiction, ...] = ()
    database_names: str = ""
    """The names that databases use for this level, if they differ."""


LEVELS: Final = (
    Level(
        "read-uncommitted",
        "writes to all keys follow a single order of transactions (no G0), and only written values are read",
        WRITES_ONLY,
        ("element twice", "value from nowhere"),
    ),
    Level(
        "read-committed",
        "a transaction reads only committed values and its own writes (no G1)",
        WITHOUT_RW,
        (
            "aborted read",
            "intermediate read",
            "future read",
            "lists differ",
            "appends out of order",
            "own write missed",
        ),
    ),
    Level(
        "read-atomic",
        "a transaction that sees one write of another transaction sees all of its writes",
        WITHOUT_RW,
        ("read changed",),
    ),
    Level("causal", "a transaction that sees another transaction also sees everything that the other saw", WITHOUT_RW),
    Level(
        "parallel-snapshot-isolation", "no lost updates, but transactions may see writes in different orders", ONE_RW
    ),
    Level(
        "snapshot-isolation",
        "each transaction reads from a consistent snapshot, and there are no lost updates",
        NO_RW_AFTER_RW,
        database_names="PostgreSQL's REPEATABLE READ, Oracle's SERIALIZABLE",
    ),
    Level("serializable", "the results are the same as if the transactions ran one at a time", ANY),
)
"""The isolation levels from weakest to strongest. Each level includes the guarantees of the levels before it."""
READ_ATOMIC: Final = 2
CAUSAL: Final = 3
"""The index of `causal` in `LEVELS`. This level and read atomic need the `visibility` check in addition to a cycle check."""
ORDERS: Final = ("", "strong-session-", "strong-")
"""The name prefixes of the three variants of a level: no additional order, session order, and real-time order."""
ORDER_KINDS: Final = ((), (SESSION,), (SESSION, TIME))
"""For each variant in `ORDERS`, the additional kinds of edges that its dependency graph includes."""


class IsolationModel(NamedTuple):
    """An isolation level and its variant, as indexes into `LEVELS` and `ORDERS`."""

    level: int
    order: int

    @property
    def name(self) -> str:
        name = ORDERS[self.order] + LEVELS[self.level].name
        return "strict-serializable" if name == "strong-serializable" else name

    def implies(self, other: IsolationModel) -> bool:
        """Return whether every history that satisfies this model also satisfies `other`."""
        return self.level >= other.level and self.order >= other.order


MODELS: Final = tuple(IsolationModel(level, order) for level in range(len(LEVELS)) for order in range(len(ORDERS)))
MODEL_OF: Final = {
    **{model.name: model for model in MODELS},
    "strong-serializable": MODELS[-1],
    "repeatable-read": IsolationModel(len(LEVELS) - 1, 0),
    "monotonic-atomic-view": IsolationModel(1, 0),
    "cursor-stability": IsolationModel(1, 0),
}
"""Maps each level name that a user can require to the model that a history must then satisfy."""
SUFFICIENT_MODEL_OF: Final = {
    "monotonic-atomic-view": MODEL_OF["read-atomic"],
    "cursor-stability": MODEL_OF["parallel-snapshot-isolation"],
}
"""Maps each Elle level that is not checked directly to a stronger model that is checked instead.

Each of these Elle levels implies read committed.
"""


def implied_verdict(verdicts: Mapping[IsolationModel, bool | None], model: IsolationModel) -> bool | None:
    """Return whether a history satisfies `model`, if that follows from its verdicts for other models, and otherwise None."""
    for other, fits in verdicts.items():
        if fits is not None and (other.implies(model) if fits else model.implies(other)):
            return fits
    return None


def strongest(models: Iterable[IsolationModel]) -> list[IsolationModel]:
    """Return the models that no other model in the collection implies."""
    models = list(models)
    return [model for model in models if not any(other != model and other.implies(model) for other in models)]


def weakest(models: Iterable[IsolationModel]) -> list[IsolationModel]:
    """Return the models that imply no other model in the collection."""
    models = list(models)
    return [model for model in models if not any(other != model and model.implies(other) for other in models)]


def describe_models() -> Iterator[tuple[str, str, None]]:
    """Yield the name and description of each isolation level, for `rashomon list models`."""
    yield (
        "isolation",
        "transactions: requires read-committed and no lost writes, and reports the strongest level that holds",
        None,
    )
    for level in LEVELS:
        yield level.name, f"transactions: {level.promise}", None
    yield "repeatable-read", "transactions: treated as serializable, as in Elle", None
    for name, model in SUFFICIENT_MODEL_OF.items():
        yield name, f"transactions: valid if {model.name} holds, a violation if read-committed does not", None
    visibility = "at read-atomic and stronger levels, it must also see their writes"
    yield (
        "strong-session-...",
        f"any level above, and a transaction is ordered after the earlier transactions of its process; {visibility}",
        None,
    )
    yield (
        "strong-..., strict-serializable",
        f"any level above, and a transaction is ordered after all transactions that returned before it began; {visibility}",
        None,
    )
