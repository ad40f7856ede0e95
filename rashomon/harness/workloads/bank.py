"""The workload `bank`: transfers between accounts. What all accounts hold together never changes.

    [["append", "a2_0", -30000171], ["append", "a5_0", 30000171]]       a transfer
    [["r", "a0_0", null], ["r", "a1_0", null], ...]                     a look at all accounts

An account is the list of its movements, and its balance their sum. Every amount is moved only once: so a client that sees
another total than 0 has seen a part of a transfer, and its amount says which one. The checker `bank` looks for that, and needs
no other packages; the checker `isolation` judges the same transactions.

When the accounts have got `writes_per_key` movements, all clients go on with new ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from random import Random
from typing import Any

from pydantic import Field

from rashomon.harness.workloads.transactions import (
    TRANSACTION_OPTION_VALUES,
    Step,
    TransactionOptions,
    TransactionWorkload,
)
from rashomon.harness.workloads.workload import WorkloadTraits


class BankOptions(TransactionOptions):
    keys: int = Field(default=5, ge=2, le=1000, description="how many accounts there are")
    steps: int = Field(default=2, ge=2, le=2, description="the steps of a transfer")


class Bank(TransactionWorkload):
    name = "bank"
    summary = "Transfers between accounts, which hold the same total whenever somebody looks at all of them."
    key_prefix = "a"
    checkers = ("bank", "isolation", "availability", "faults")
    Options = BankOptions
    traits = WorkloadTraits(
        option_values={option: values for option, values in TRANSACTION_OPTION_VALUES.items() if option != "steps"}
    )

    def steps(self, rng: Random, is_read_only: bool) -> list[tuple[str, int]]:
        if is_read_only:
            return [("r", account) for account in range(self.options.keys)]
        # In one order: else two transfers may wait for each other, which some databases notice after a second.
        return [("append", account) for account in sorted(rng.sample(range(self.options.keys), 2))]

    def value(self, unique: int, before: Sequence[Step]) -> Any:
        if before:
            return -before[0][2]
        return unique if unique % 20 < 10 else -unique  # both directions

    def epoch(self, slot: int, number: int) -> int:
        return super().epoch(0, number)  # all accounts are left at the same time

    def read_together(self, keys: Sequence[str]) -> Iterable[Sequence[str]]:
        banks = dict.fromkeys(key.partition("_")[2] for key in keys)
        return [[f"{self.key_prefix}{account}_{bank}" for account in range(self.options.keys)] for bank in banks]
