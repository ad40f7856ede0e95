"""The clients of Maelstrom's workloads. Each translates operations into requests, and responses into outcomes."""

from __future__ import annotations

from rashomon.node.registry import Registry

CLIENTS = Registry(
    "Maelstrom workload",
    {
        "broadcast": "rashomon.simulation.maelstrom.clients.simple:BroadcastClient",
        "echo": "rashomon.simulation.maelstrom.clients.simple:EchoClient",
        "g-counter": "rashomon.simulation.maelstrom.clients.simple:CounterClient",
        "g-set": "rashomon.simulation.maelstrom.clients.simple:GrowOnlySetClient",
        "kafka": "rashomon.simulation.maelstrom.clients.kafka:KafkaClient",
        "lin-kv": "rashomon.simulation.maelstrom.clients.key_value:KeyValueClient",
        "pn-counter": "rashomon.simulation.maelstrom.clients.simple:CounterClient",
        "txn-list-append": "rashomon.simulation.maelstrom.clients.transactions:ListAppendClient",
        "txn-rw-register": "rashomon.simulation.maelstrom.clients.transactions:TransactionClient",
        "unique-ids": "rashomon.simulation.maelstrom.clients.simple:UniqueIdsClient",
    },
)
"""Maps the name of each workload that a Maelstrom node can run to its `MaelstromClient` class."""
