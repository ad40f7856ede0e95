"""The built-in workloads. The docstring of each workload class says what the clients do and which bugs that can find."""

from __future__ import annotations

from rashomon.harness.spec import RunSpec
from rashomon.harness.workloads.workload import Workload
from rashomon.node.registry import Registry

WORKLOADS = Registry(
    "workload",
    {
        "auction": "rashomon.harness.workloads.auction:Auction",
        "bank": "rashomon.harness.workloads.bank:Bank",
        "causal": "rashomon.harness.workloads.causal:Causal",
        "counter": "rashomon.harness.workloads.counter:Counter",
        "list-append": "rashomon.harness.workloads.transactions:ListAppend",
        "lock": "rashomon.harness.workloads.lock:Lock",
        "log": "rashomon.harness.workloads.log:Log",
        "mailbox": "rashomon.harness.workloads.mailbox:Mailbox",
        "queue": "rashomon.harness.workloads.queue:Queue",
        "register": "rashomon.harness.workloads.register:Register",
        "rw-register": "rashomon.harness.workloads.transactions:RwRegister",
        "set": "rashomon.harness.workloads.set:Set",
        "write-once": "rashomon.harness.workloads.write_once:WriteOnce",
    },
    groups=("rashomon.workloads",),
)
"""The built-in workloads by name. A campaign names any other workload as `package.module:Class`."""


def make_workload(spec: RunSpec) -> Workload:
    """Create the workload of a run. Raises `UnknownName`, or pydantic's `ValidationError` for bad options.

    A spec lists every option, unless it was stored before the option existed. Such a run keeps its old behavior.
    """
    workload_class: type[Workload] = WORKLOADS[spec.workload.name]
    options = {**getattr(workload_class.Options, "values_in_older_runs", {}), **spec.workload.options}
    return workload_class(workload_class.Options.model_validate(options), spec.clients.concurrency, spec.seed)
