"""The settings of one test, as Maelstrom's command line gives them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple


class ClientCount(NamedTuple):
    """The value of `--concurrency`: a number of clients, either in total (`10`) or for each node (`2n`)."""

    clients: int
    is_per_node: bool

    def total(self, nodes: int) -> int:
        return self.clients * nodes if self.is_per_node else self.clients


@dataclass(frozen=True)
class MaelstromSettings:
    """What to test. Each field is the option of the same name, and None stands for an option that was not given."""

    workload: str
    nodes: tuple[str, ...]
    """The names of the nodes, from `--node-count`, or else from `--nodes-file`, `--nodes` and `--node`."""
    time_limit: float
    rate: float
    concurrency: ClientCount
    latency: float
    latency_dist: str
    topology: str
    nemesis: tuple[str, ...]
    nemesis_interval: float
    availability: float | None
    consistency_models: tuple[str, ...] | None
    key_count: int | None
    max_txn_length: int | None
    max_writes_per_key: int | None
    quiet_seconds: float | None
    clock: str


class NodeProgram(NamedTuple):
    """The program that each node runs."""

    path: str
    arguments: tuple[str, ...]
