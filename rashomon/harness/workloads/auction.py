"""The `auction` workload. `rashomon.harness.workloads.keyed` describes how keys are chosen."""

from __future__ import annotations

from typing import Any

from pydantic import Field

from rashomon.harness.workloads.keyed import KeyedOptions, KeyedWorkload, choose_by_weight
from rashomon.harness.workloads.odd_values import LARGE
from rashomon.harness.workloads.workload import RETURNS_RESULT, SENDS_KEY, WorkloadTraits
from rashomon.node.machine import Operation
from rashomon.node.option_types import Count

_WEIGHTS = {"register": 2.0, "open": 2.0, "bid": 5.0, "close": 1.0, "look": 2.0}


class AuctionOptions(KeyedOptions):
    operations_per_key: Count = Field(
        default=40, description="The number of operations after which a client moves on to a new auction house (key)."
    )
    auctions: int = Field(default=4, ge=1, le=1_000, description="The maximum number of auctions in one auction house.")
    highest_bid: Count = Field(default=1_000, description="Bids are chosen at random between 1 and this amount.")


class Auction(KeyedWorkload):
    """Clients register as users of an auction house, open auctions, bid, close auctions, and look at the current state.

    Each key is an auction house. Whether an operation is accepted depends on all earlier operations. For example, a bid
    must come from a registered user and must be the highest bid so far. Replicas that execute operations in different
    orders therefore soon accept different operations. With `odd_values`, a few auction houses get only bids of 2^53 or
    more.
    """

    name = "auction"
    summary = (
        "Users register, open auctions, bid and close them; each result depends on the order of all earlier operations."
    )
    key_prefix = "h"
    processes_per_epoch = 1
    machine = "auction"
    operation_needs = {**dict.fromkeys(("register", "open", "bid", "close"), SENDS_KEY), "look": RETURNS_RESULT}
    model = "auction"
    checkers = ("linearizable", "availability", "faults")
    Options = AuctionOptions
    traits = WorkloadTraits(
        more_option_values={
            "processes_per_key": (3, 3, 10),
            "operations_per_key": (5, 40, 300),
            "auctions": (1, 4, 20),
            "highest_bid": (3, 1000),  # with few possible amounts, many bids are equal or differ by one
        }
    )
    options: AuctionOptions

    def plan(self, process: int, number: int) -> Operation:
        rng = self.rng(process, number)
        f = choose_by_weight(rng, _WEIGHTS)
        person = self.text(f"p{process}", process)
        auction = f"a{rng.randrange(self.options.auctions)}"
        key = self.key(process, number)
        min_bid = 1 if self.odd_kind("large bids", key) is None else LARGE
        values: dict[str, Any] = {
            "register": person,
            "look": auction,
            "bid": [person, auction, min_bid + rng.randrange(self.options.highest_bid)],
        }
        return {"f": f, "key": key, "value": values.get(f, [person, auction])}

    def final_variants(self, final_operation: Operation) -> list[Operation]:
        return [{**final_operation, "value": f"a{number}"} for number in range(self.options.auctions)]

    def final_operation(self, key: str) -> Operation:
        return {"f": "look", "key": key, "value": "a0"}
