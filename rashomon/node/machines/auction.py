"""The machine `auction`, in which people register, open auctions, bid and close auctions. Each key is a separate
auction house.

An operation's result depends on earlier operations. For example, a person must register before opening an auction.
Replicas that execute the same operations in different orders therefore reject different operations, and their states
diverge permanently::

    {"f": "register", "key": "h", "value": "ann"}              -> true
    {"f": "open", "key": "h", "value": ["ann", "vase"]}        -> true
    {"f": "bid", "key": "h", "value": ["bob", "vase", 10]}     -> "not registered"
    {"f": "register", "key": "h", "value": "bob"}              -> true
    {"f": "bid", "key": "h", "value": ["bob", "vase", 10]}     -> true
    {"f": "bid", "key": "h", "value": ["ann", "vase", 10]}     -> "too low"
    {"f": "close", "key": "h", "value": ["bob", "vase"]}       -> "not yours"
    {"f": "close", "key": "h", "value": ["ann", "vase"]}       -> ["bob", 10]
    {"f": "look", "key": "h", "value": "vase"}                 -> ["closed", "bob", 10]

A rejection is an ordinary result and changes nothing. An auction without bids closes with `[null, 0]`.
"""

from __future__ import annotations

from typing import Any, ClassVar, NamedTuple

from rashomon.node.machine import Executed
from rashomon.node.machines.keyed import Keyed, is_int64

_ARGUMENT_COUNTS = {"open": 2, "bid": 3, "close": 2}
"""The length of each function's argument list, which holds the person, the auction and, for a bid, the amount."""


class Lot(NamedTuple):
    """The state of one auction: its seller, whether it is open, and the highest bid."""

    seller: str
    is_open: bool
    bidder: str | None
    amount: int


class Auction(Keyed):
    """An auction house for each key. People register, open auctions, bid, and close their own auctions."""

    name = "auction"
    functions = {
        "register": "registers the person in `value`; returns true, or false if the person was already registered",
        "open": "takes [person, auction] and opens the auction; returns true, or the reason for rejecting it",
        "bid": "takes [person, auction, amount] and places a bid; returns true, or the reason for rejecting it",
        "close": "takes [person, auction] and closes the auction; returns [winner, amount], or the reason for rejecting it",
        "look": "takes an auction; returns ['open' or 'closed', highest bidder, amount], or null if it does not exist",
    }
    queries = frozenset({"look"})
    initial: ClassVar[Any] = ([], {})

    def problem_of_value(self, f: str, value: Any) -> str | None:
        parts = _ARGUMENT_COUNTS.get(f)
        if parts is None:
            return None if _is_name(value) else f"{f} takes a name, not {value!r}"
        if not (isinstance(value, list) and len(value) == parts and all(map(_is_name, value[:2]))):
            return f"{f} takes [person, auction{', amount' if parts == 3 else ''}], not {value!r}"
        if parts == 3 and not (is_int64(value[2]) and value[2] > 0):
            return f"a bid is a whole number above 0, not {value[2]!r}"
        return None

    def compute(self, state: Any, f: str, value: Any) -> Executed:
        people, lots = state
        if f == "register":
            return Executed(False, None) if value in people else Executed(True, ["person", value])
        if f == "look":
            return Executed(_look(lots.get(value)), None)
        person, name = value[:2]
        lot = Lot(*lots[name]) if name in lots else None
        if person not in people:
            return Executed("not registered", None)
        if f == "open":
            if lot:
                return Executed("there is one already", None)
            return Executed(True, _put(name, Lot(person, True, None, 0)))
        if lot is None:
            return Executed("no such auction", None)
        if not lot.is_open:
            return Executed("closed", None)
        if f == "bid":
            return _bid(person, name, lot, value[2])
        if person != lot.seller:
            return Executed("not yours", None)
        return Executed([lot.bidder, lot.amount], _put(name, lot._replace(is_open=False)))

    def next_state(self, state: Any, effect: Any) -> Any:
        people, lots = state
        if effect[0] == "person":
            return [[*people, effect[1]], lots]
        return [people, {**lots, effect[1]: effect[2]}]


def _put(name: str, lot: Lot) -> list[Any]:
    """The effect that replaces the auction `name` by `lot`."""
    return ["lot", name, list(lot)]


def _bid(person: str, name: str, lot: Lot, amount: int) -> Executed:
    if amount <= lot.amount:
        return Executed("too low", None)
    return Executed(True, _put(name, lot._replace(bidder=person, amount=amount)))


def _look(lot: Any) -> Any:
    if lot is None:
        return None
    _, is_open, bidder, amount = lot
    return ["open" if is_open else "closed", bidder, amount]


def _is_name(value: Any) -> bool:
    return isinstance(value, str) and bool(value)
