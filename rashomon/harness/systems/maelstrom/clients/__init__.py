"""The clients of Maelstrom's workloads. Each translates operations into requests, and responses into outcomes."""

from __future__ import annotations

from rashomon.node.registry import Registry

CLIENTS = Registry(
    "Maelstrom workload",
    {
        "broadcast": "rashomon.harness.systems.maelstrom.clients.sets:BroadcastClient",
        "echo": "rashomon.harness.systems.maelstrom.clients.echo:EchoClient",
        "g-counter": "rashomon.harness.systems.maelstrom.clients.counters:CounterClient",
        "g-set": "rashomon.harness.systems.maelstrom.clients.sets:GrowOnlySetClient",
        "kafka": "rashomon.harness.systems.maelstrom.clients.kafka:KafkaClient",
        "lin-kv": "rashomon.harness.systems.maelstrom.clients.key_value:KeyValueClient",
        "pn-counter": "rashomon.harness.systems.maelstrom.clients.counters:CounterClient",
        "txn-list-append": "rashomon.harness.systems.maelstrom.clients.transactions:ListAppendClient",
        "txn-rw-register": "rashomon.harness.systems.maelstrom.clients.transactions:TransactionClient",
        "unique-ids": "rashomon.harness.systems.maelstrom.clients.unique_ids:UniqueIdsClient",
    },
)
"""Maps the name of each workload that a Maelstrom node can run to its `MaelstromClient` class."""
