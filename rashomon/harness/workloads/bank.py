"""The `bank` workload.

Its transactions look like this:

[["append", "a2_0", -30000171], ["append", "a5_0", 30000171]]       a transfer
[["r", "a0_0", null], ["r", "a1_0", null], ...]                     a read of all accounts
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from random import Random
from typing import Any

from pydantic import Field

from rashomon.harness.mappings import without_keys
from rashomon.harness.workloads.transactions import (
    TRANSACTION_OPTION_VALUES,
    PlannedStep,
    Step,
    TransactionOptions,
    TransactionWorkload,
)
from rashomon.harness.workloads.workload import WorkloadTraits


class BankOptions(TransactionOptions):
    keys: int = Field(default=5, ge=2, le=1000, description="The number of bank accounts.")
    steps: int = Field(default=2, ge=2, le=2, description="The number of writes in a transfer.")


class Bank(TransactionWorkload):
    """Transactions transfer money between accounts or read all accounts. The balances must always add up to zero.

    An account is a list of credits and debits, and its balance is their sum. Every transfer has a unique amount. A
    client that reads a non-zero total has therefore seen only half of a transfer, and the amount identifies that
    transfer. The `bank` checker looks for such reads, and the `isolation` checker analyzes the same transactions for
    other anomalies.

    When each account has received about `writes_per_key` entries, all clients switch to new accounts.
    """

    name = "bank"
    summary = "Transactions transfer money between accounts, and every read of all accounts must see the same total."
    key_prefix = "a"
    checkers = ("bank", "isolation", "availability", "faults")
    Options = BankOptions
    traits = WorkloadTraits(option_values=without_keys(TRANSACTION_OPTION_VALUES, ["steps"]))

    def steps(self, rng: Random, is_read_only: bool) -> list[PlannedStep]:
        if is_read_only:
            return [("r", account) for account in self.slots]
        # Write the accounts in sorted order to avoid deadlocks, which some databases detect only after a second.
        return [("append", account) for account in sorted(rng.sample(self.slots, 2))]

    def value(self, unique: int, before: Sequence[Step]) -> Any:
        if before:
            return -before[0][2]
        return unique if unique % 20 < 10 else -unique  # transfer in both directions

    def epoch(self, slot: int, number: int) -> int:
        return super().epoch(0, number)  # all accounts are replaced at the same time

    def read_together(self, keys: Sequence[str]) -> Iterable[Sequence[str]]:
        banks = dict.fromkeys(key.partition("_")[2] for key in keys)
        return [[f"{self.key_prefix}{account}_{bank}" for account in self.slots] for bank in banks]
