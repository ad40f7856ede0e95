"""The models: what a service would do if it had one copy and one client at a time. `models.model` is the contract.

They share no code with the state machines of `rashomon.node.machines`, so that a mistake in one shows in the other.
"""

from __future__ import annotations

from rashomon.node.registry import Registry

MODELS = Registry(
    "model",
    {
        "register": "rashomon.harness.checkers.models.register:Register",
        "kv": "rashomon.harness.checkers.models.kv:KeyValue",
        "write-once": "rashomon.harness.checkers.models.write_once:WriteOnce",
        "counter": "rashomon.harness.checkers.models.counter:Counter",
        "set": "rashomon.harness.checkers.models.set:Set",
        "queue": "rashomon.harness.checkers.models.queue:Queue",
        "stack": "rashomon.harness.checkers.models.stack:Stack",
        "lock": "rashomon.harness.checkers.models.lock:Lock",
        "log": "rashomon.harness.checkers.models.log:Log",
        "auction": "rashomon.harness.checkers.models.auction:Auction",
        "mailbox": "rashomon.harness.checkers.models.mailbox:Mailbox",
        "transactions": "rashomon.harness.checkers.models.transactions:Transactions",
        "revisions": "rashomon.harness.checkers.models.revisions:Revisions",
    },
    groups=("rashomon.models",),
)
"""By name. Any other model is named as `package.module:Class`."""
