"""The models: what a service would do if it had one copy and one client at a time. `models.model` is the contract.

A model without special algorithms is one file, such as `auction.py`, and one line in `MODELS`. A larger model is a package, and
declares its parts in one record (`traits.py`). These packages use the same file names:

    model.py          the sequential specification, and the record
    algorithms.py     which algorithms decide a history, and in which order
    fast.py           the O(n log n) algorithm for histories with unique values
    search.py         a search that is specialized for the model
    explain.py        how a violation is reduced to a small proof, and the sentences that describe it
    gone.py           how many acknowledged operations are lost, according to the final reads
    single_pass.py    the checker of the same name, which measures anomalies in one pass

`shared/` has the code that several models use.

The models share no code with the state machines of `rashomon.node.machines`, so that a mistake in one shows in the other.
"""

from __future__ import annotations

from rashomon.harness.checkers.models.traits import DEFAULT_TRAITS, ModelTraits, traits_of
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


def traits_by_name(name: str) -> ModelTraits:
    """Return the record of the built-in model with this name, or the defaults."""
    return traits_of(MODELS[name]) if name in MODELS.paths else DEFAULT_TRAITS
