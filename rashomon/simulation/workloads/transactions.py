"""The `txn-list-append` and `txn-rw-register` workloads, variants of `list-append` and `rw-register`.

Keys and values are small integers. Every step is a read or a write with equal probability, so writes are often blind.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from functools import cached_property
from random import Random
from typing import Any, ClassVar

from pydantic import Field, field_validator

from rashomon.harness.workloads.pacing import client_of
from rashomon.harness.workloads.transactions import TransactionOptions, TransactionWorkload
from rashomon.harness.workloads.workload import WorkloadTraits
from rashomon.simulation.workloads.consistency_models import isolation_level

_MAX_TRANSACTION_NUMBER = 10**9
_STRICT = "strict-serializable"


class IntegerTransactionOptions(TransactionOptions):
    skew: float = Field(
        default=1.0,
        ge=0,
        le=5,
        description="How unevenly the keys are used. Each key is used 2^`skew` times as often as the next key.",
    )
    steps: int = Field(
        default=4, ge=1, le=1_000, description="The maximum number of reads and writes in a transaction."
    )
    read_only: float = Field(
        default=0.0,
        ge=0,
        le=0.95,
        description="The fraction of additional transactions that only read, and read many keys.",
    )
    writes_per_key: int = Field(
        default=16,
        ge=1,
        le=100_000,
        description="The average number of writes after which a key is replaced by a new key.",
    )
    consistency_models: list[str] = Field(
        default=[_STRICT],
        description="The isolation levels that the transactions must satisfy, such as `read-committed` or `serializable`. One "
        "of them must imply the others. If the system promises a level, that level is the default.",
    )

    @field_validator("consistency_models", mode="before")
    @classmethod
    def _split_names(cls, given: Any) -> Any:
        return given.replace(",", " ").split() if isinstance(given, str) else given

    @field_validator("consistency_models")
    @classmethod
    def _can_be_checked(cls, models: list[str]) -> list[str]:
        isolation_level(models)
        return models


class IntegerTransactions(TransactionWorkload):
    """Base class of transaction workloads whose keys and values are small integers."""

    write_function: ClassVar[str]
    checkers = ("isolation", "availability", "faults")
    only_if_named = True
    every_function_must_succeed = True
    Options = IntegerTransactionOptions
    options: IntegerTransactionOptions

    @property
    def requires_durability(self) -> bool:
        return self.options.final_keys > 0

    @classmethod
    def checker_options(
        cls, options: IntegerTransactionOptions, system_level: str | None
    ) -> Mapping[str, Mapping[str, Any]]:
        isolation: dict[str, Any] = {"durability": options.final_keys > 0}
        is_stated = "consistency_models" in options.model_fields_set
        if is_stated or not system_level:
            isolation["level"] = isolation_level(options.consistency_models)
            isolation["reason"] = "that level was requested" if is_stated else "that is the workload's default"
        return {"isolation": isolation}

    def steps(self, rng: Random, is_read_only: bool) -> list[tuple[str, int]]:
        if is_read_only:
            return self.read_only_steps(rng)
        slots = self.choose_keys(rng, rng.randint(1, self.options.steps))
        return [("r" if rng.random() < 0.5 else self.write_function, slot) for slot in slots]

    def key_name(self, slot: int, epoch: int) -> str:
        return str(epoch * self.options.keys + slot)

    def parse_key(self, key: str) -> tuple[int, int]:
        epoch, slot = divmod(int(key), self.options.keys)
        return slot, epoch

    def first_value(self, process: int, number: int) -> int:
        return (number * self.clients + client_of(process, self.clients)) * self.options.steps

    def transaction_number(self, value: int) -> int:
        return max(0, value - 1) // self.options.steps // self.clients % _MAX_TRANSACTION_NUMBER

    @cached_property
    def _weights(self) -> Sequence[float]:
        return list(itertools.accumulate(2.0 ** (-self.options.skew * slot) for slot in range(self.options.keys)))


_TRAITS = WorkloadTraits(option_values={"keys": (2, 5, 10), "steps": (2, 4, 4)})


class TxnListAppend(IntegerTransactions):
    """Transactions read lists and append unique integers to them, as in `list-append`, but with integer keys.

    The transactions must satisfy the isolation levels in `consistency_models`. Whatever the level, no acknowledged write may be
    lost, unless `final_keys` is 0.
    """

    name = "txn-list-append"
    summary = "Like list-append, with Maelstrom's keys, values and mix of transactions."
    write_function = "append"
    traits = _TRAITS


class TxnRwRegister(IntegerTransactions):
    """Transactions read registers and write unique integers to them, as in `rw-register`, but with integer keys and many blind
    writes.

    The transactions must satisfy the isolation levels in `consistency_models`. Whatever the level, no acknowledged write may be
    lost, unless `final_keys` is 0.
    """

    name = "txn-rw-register"
    summary = "Like rw-register, with Maelstrom's keys, values and mix of transactions."
    write_function = "w"
    traits = _TRAITS
