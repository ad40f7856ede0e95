"""The built-in state machines, one in each module."""

from __future__ import annotations

from rashomon.node.registry import Registry

MACHINES = Registry(
    "machine",
    {
        "auction": "rashomon.node.machines.auction:Auction",
        "counter": "rashomon.node.machines.counter:Counter",
        "kv": "rashomon.node.machines.kv:KeyValue",
        "lock": "rashomon.node.machines.lock:Lock",
        "log": "rashomon.node.machines.log:Log",
        "mailbox": "rashomon.node.machines.mailbox:Mailbox",
        "queue": "rashomon.node.machines.queue:Queue",
        "set": "rashomon.node.machines.set:Set",
        "transactions": "rashomon.node.machines.transactions:Transactions",
        "write-once": "rashomon.node.machines.write_once:WriteOnce",
    },
    groups=("rashomon.machines",),
)
"""The registry of state machines. A machine that is not registered can be named as `package.module:Class`."""
