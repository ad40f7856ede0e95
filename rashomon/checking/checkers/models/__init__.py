"""The built-in models. A model is the sequential specification of a service: it says how the service would behave with
a single copy and one client at a time. `models.model` defines the interface.

A model without specialized algorithms consists of one file, such as `auction.py`, and one line in `MODELS`. A larger
model is a package, and declares its parts in a `ModelTraits` record (`traits.py`). All such packages use the same file
names:

    model.py          the sequential specification, and the model's traits
    algorithms.py     which algorithms check a history, and in which order, unless `fast.py` or `search.py` says that
    fast.py           the O(n log n) algorithm for histories with unique values
    search.py         a search that is specialized for the model
    explain.py        reduces a violation to a small proof, and describes it
    single_pass.py    the checker with the model's name, which counts anomalies in one pass

A service that promises less than linearizability, such as an eventually consistent set, has a `RuleModel`
(`rule_model.py`) instead, which checks a whole history by its own rules.

`shared/` contains the code that several models use.

The models share no code with the state machines in `rashomon.node.machines`, so that a bug in either is exposed by the
other.
"""

from __future__ import annotations

from rashomon.checking.checkers.models.traits import DEFAULT_TRAITS, ModelTraits, traits_of
from rashomon.node.registry import Registry

MODELS = Registry(
    "model",
    {
        "register": "rashomon.checking.checkers.models.register:Register",
        "kv": "rashomon.checking.checkers.models.kv:KeyValue",
        "write-once": "rashomon.checking.checkers.models.write_once:WriteOnce",
        "counter": "rashomon.checking.checkers.models.counter:Counter",
        "set": "rashomon.checking.checkers.models.set:Set",
        "queue": "rashomon.checking.checkers.models.queue:Queue",
        "stack": "rashomon.checking.checkers.models.stack:Stack",
        "lock": "rashomon.checking.checkers.models.lock:Lock",
        "log": "rashomon.checking.checkers.models.log:Log",
        "auction": "rashomon.checking.checkers.models.auction:Auction",
        "mailbox": "rashomon.checking.checkers.models.mailbox:Mailbox",
        "transactions": "rashomon.checking.checkers.models.transactions:Transactions",
        "revisions": "rashomon.checking.checkers.models.revisions:Revisions",
        "eventual-set": "rashomon.checking.checkers.models.eventual_set:EventualSet",
        "eventual-counter": "rashomon.checking.checkers.models.eventual_counter:EventualCounter",
        "records": "rashomon.checking.checkers.models.records:Records",
        "bank": "rashomon.checking.checkers.models.bank:BankAccounts",
        "echo": "rashomon.checking.checkers.models.echo:Echo",
        "unique-ids": "rashomon.checking.checkers.models.unique_ids:UniqueIds",
        "kafka": "rashomon.checking.checkers.models.kafka:Kafka",
    },
    groups=("rashomon.models",),
)
"""The built-in models by name. Any other model is specified as `package.module:Class`."""


def traits_by_name(name: str) -> ModelTraits:
    """Return the traits of the built-in model with this name, or the default traits if there is no such model."""
    return traits_of(MODELS[name]) if name in MODELS.paths else DEFAULT_TRAITS
