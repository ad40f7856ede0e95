"""The `auction` model."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.model import State
from rashomon.checking.checkers.models.shared.signatures import ModelWithSignatures
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, is_array, show


class _AuctionHouse(NamedTuple):
    """The state of the `auction` model: all registered people and all auctions."""

    people: frozenset[str]
    auctions: frozenset[tuple[str, tuple[str, str, str | None, int]]]
    """Pairs of an auction's name and its data: the owner, `open` or `closed`, the highest bidder, and the highest bid."""


def _is_name(value: Any) -> bool:
    return isinstance(value, str)


def _is_list_of(*types: type) -> Callable[[Any], bool]:
    """Return a predicate for arrays whose items have exactly the given types, in order."""
    return lambda value: is_array(value) and tuple(map(type, value)) == types


class Auction(ModelWithSignatures):
    """An auction house in which people register, open auctions, bid on them and close them.

    If there was no bid, `close` returns `[null, 0]`.

    The reasons for a rejection are `not registered`, `there is one already`, `no such auction`, `closed`, `too low` and
    `not yours`. A rejected operation changes nothing, but it must return the correct reason.
    """

    name = "auction"
    functions = {
        "register": "registers the person given as the value; returns true, or false if already registered",
        "open": "opens an auction; the value is [person, auction]; returns true, or the reason for the rejection",
        "bid": "places a bid; the value is [person, auction, amount]; returns true, or the reason for the rejection",
        "close": "closes an auction; the value is [person, auction]; returns [winner, amount], or the reason for the rejection",
        "look": "looks up the auction given as the value; returns [open or closed, highest bidder, amount], or null",
    }
    changes = ("register", "open", "bid", "close")
    observations = ("look",)
    value_types = {
        "register": (_is_name, "register takes a name"),
        "look": (_is_name, "look takes a name"),
        "open": (_is_list_of(str, str), "open takes [person, auction], both names"),
        "close": (_is_list_of(str, str), "close takes [person, auction], both names"),
        "bid": (_is_list_of(str, str, int), "bid takes [person, auction, amount], two names and a whole number"),
    }

    def initial(self) -> State:
        return _AuctionHouse(frozenset(), frozenset())

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, _AuctionHouse)
        expected, after = _execute(state, operation.f, operation.value)
        if operation.type == "info" or canonical(operation.result) == canonical(expected):
            return [after]
        return f"the result should have been {show(expected)}"

    def pure(self, operation: HistoryOperation) -> bool:
        is_rejected = isinstance(operation.result, str) or operation.result is False
        return operation.f == "look" or (operation.type == "ok" and is_rejected)


def _execute(house: _AuctionHouse, f: str, value: Any) -> tuple[Any, _AuctionHouse]:
    """Return the correct result of an operation, and the state after it."""
    auctions = dict(house.auctions)
    if f == "register":
        return (value not in house.people), house._replace(people=house.people | {value})
    if f == "look":
        auction = auctions.get(value)
        return (None if auction is None else list(auction[1:])), house
    person, name = value[0], value[1]
    if person not in house.people:
        return "not registered", house
    auction = auctions.get(name)
    if f == "open":
        if auction is not None:
            return "there is one already", house
        return True, _with_auction(house, name, (person, "open", None, 0))
    if auction is None:
        return "no such auction", house
    owner, status, highest_bidder, amount = auction
    if status == "closed":
        return "closed", house
    if f == "bid":
        if value[2] <= amount:
            return "too low", house
        return True, _with_auction(house, name, (owner, status, person, value[2]))
    if owner != person:
        return "not yours", house
    return [highest_bidder, amount], _with_auction(house, name, (owner, "closed", highest_bidder, amount))


def _with_auction(house: _AuctionHouse, name: str, auction: tuple[str, str, str | None, int]) -> _AuctionHouse:
    others = frozenset(entry for entry in house.auctions if entry[0] != name)
    return house._replace(auctions=others | {(name, auction)})
