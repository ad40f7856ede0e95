"""The isolation levels, in one table: what each forbids.

Levels are no ladder. Each of `LEVELS` comes in three strengths, by the order that transactions have to keep besides:

    serializable                    none: a transaction may see an old state
    strong-session-serializable     that of each process: it sees what it did before
    strict-serializable             that of time: everybody sees what had returned before

Read uncommitted and read committed allow stale reads in all three strengths: there the order constrains only the writes, and
forbids reads from the future.

So a history may fit two models of which neither is stronger, such as `serializable` and `strong-snapshot-isolation`.

What a level forbids is told by cycles of arrows (Adya, "Weak consistency", 1999; Cerone and Gotsman, "Analysing snapshot
isolation", 2018). Reads by a condition are not judged, so that repeatable read equals serializable here.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, Literal, NamedTuple

WW: Final = 0
WR: Final = 1
RW: Final = 2
SESSION: Final = 3
TIME: Final = 4
ONWARD: Final = 5
"""The kinds of arrows. `rashomon.harness.checkers.isolation.arrows` explains them."""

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
"""What is wrong without a cycle."""


class Shape(NamedTuple):
    """Which cycles are meant, as a small machine that walks along their arrows."""

    next_state: tuple[tuple[int, ...], ...]
    """By state and kind of arrow (ww, wr, rw, session, time, onward) the next state; -1: the arrow must not come here."""
    last_state: int
    """In which state the cycle closes. It begins in state 0."""


WRITES_ONLY: Final = Shape(((0, -1, -1, 0, 0, 0),), 0)
WITHOUT_RW: Final = Shape(((0, 0, -1, 0, 0, 0),), 0)
ONE_RW: Final = Shape(((0, 0, 1, 0, 0, 0), (1, 1, -1, 1, 1, 1)), 1)
NO_RW_AFTER_RW: Final = Shape(((0, 0, 1, 0, 0, 0), (0, 0, -1, 0, 0, 1)), 0)
ANY: Final = Shape(((0, 0, 0, 0, 0, 0),), 0)


class Level(NamedTuple):
    """What a level forbids besides all that weaker levels forbid."""

    name: str
    promise: str
    cycles: Shape
    contradictions: tuple[Contradiction, ...] = ()
    also: str = ""
    """What databases call it."""


LEVELS: Final = (
    Level(
        "read-uncommitted",
        "all keys are written in one order of the transactions, and only written values are read",
        WRITES_ONLY,
        ("element twice", "value from nowhere"),
    ),
    Level(
        "read-committed",
        "a transaction reads only committed values and its own writes",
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
        "who sees a transaction sees all that it wrote",
        WITHOUT_RW,
        ("read changed",),
    ),
    Level("causal", "who sees a transaction sees also what that one saw", WITHOUT_RW),
    Level("parallel-snapshot-isolation", "no update of a key is lost", ONE_RW),
    Level(
        "snapshot-isolation",
        "each transaction sees the state of one moment, and no update is lost",
        NO_RW_AFTER_RW,
        also="PostgreSQL's REPEATABLE READ, Oracle's SERIALIZABLE",
    ),
    Level("serializable", "all is as if transactions ran one after the other", ANY),
)
"""From weak to strong. Each keeps also the promises of those before it."""
READ_ATOMIC: Final = 2
CAUSAL: Final = 3
"""Levels that forbid more than cycles: who saw a transaction must not miss what it wrote. See `visibility`."""
ORDERS: Final = ("", "strong-session-", "strong-")
"""From weak to strong."""
ORDER_KINDS: Final = ((), (SESSION,), (SESSION, TIME))
"""The arrows that count for each order."""


class IsolationModel(NamedTuple):
    """An isolation level with the order that it keeps, both by their place in the tables."""

    level: int
    order: int

    @property
    def name(self) -> str:
        name = ORDERS[self.order] + LEVELS[self.level].name
        return "strict-serializable" if name == "strong-serializable" else name

    def implies(self, other: IsolationModel) -> bool:
        """Whether each history that fits this model fits the other one."""
        return self.level >= other.level and self.order >= other.order


MODELS: Final = tuple(IsolationModel(level, order) for level in range(len(LEVELS)) for order in range(len(ORDERS)))
MODEL_OF: Final = {
    **{model.name: model for model in MODELS},
    "strong-serializable": MODELS[-1],
    "repeatable-read": IsolationModel(len(LEVELS) - 1, 0),
    "monotonic-atomic-view": IsolationModel(1, 0),
    "cursor-stability": IsolationModel(1, 0),
}
"""The model that a history must fit, for each name that can be demanded."""
SUFFICIENT_MODEL_OF: Final = {
    "monotonic-atomic-view": MODEL_OF["read-atomic"],
    "cursor-stability": MODEL_OF["parallel-snapshot-isolation"],
}
"""Levels of Elle that are not checked directly. Each lies between read committed and this model."""


def implied_verdict(verdicts: Mapping[IsolationModel, bool | None], model: IsolationModel) -> bool | None:
    """Return whether a history fits the model, if that follows from its verdicts for other models; else None."""
    for other, fits in verdicts.items():
        if fits is not None and (other.implies(model) if fits else model.implies(other)):
            return fits
    return None


def strongest(models: Iterable[IsolationModel]) -> list[IsolationModel]:
    """Return those that no other one implies."""
    models = list(models)
    return [one for one in models if not any(other != one and other.implies(one) for other in models)]


def weakest(models: Iterable[IsolationModel]) -> list[IsolationModel]:
    """Return those that imply no other one."""
    models = list(models)
    return [one for one in models if not any(other != one and one.implies(other) for other in models)]


def describe_models() -> Iterator[tuple[str, str, None]]:
    """Yield name and description of the levels, for `rashomon list models`."""
    yield (
        "isolation",
        "transactions: at least read-committed and no lost write; names the strongest level that they fit",
        None,
    )
    for level in LEVELS:
        yield level.name, f"transactions: {level.promise}", None
    yield "repeatable-read", "transactions: taken as serializable, as in Elle", None
    for name, model in SUFFICIENT_MODEL_OF.items():
        yield name, f"transactions: valid if {model.name} holds, a violation if read-committed does not", None
    seeing = "from read-atomic up, they also see them"
    yield (
        "strong-session-...",
        f"one of these levels, and transactions follow the earlier ones of their process; {seeing}",
        None,
    )
    yield (
        "strong-..., strict-serializable",
        f"one of these levels, and transactions follow all that returned before they began; {seeing}",
        None,
    )
