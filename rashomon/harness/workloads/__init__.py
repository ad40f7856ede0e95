"""The built-in workloads. The docstring of each workload class says what the clients do and which bugs that can find.

Design decisions:

**A lease counts from the request, on the harness's clock.** The system cannot have started it earlier, so a delay never
produces a second holder. A holder checks its lease and writes in one atomic step, which only the fault `pause-client`
splits (`workloads/lease_clients.py`). Otherwise a busy machine would act as a fault that nobody injected.

**A deleted key has one write, one delete and one client.** A delete is checked as a write of the initial value, and a
repeated value needs a search instead of the near-linear algorithm. On a shared key with many unknown outcomes, that
search could reach its limit (`workloads/register.py`). `checking/history/functions.py` says which functions read, change or
take a value.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from rashomon.harness.spec.run import Named, RunSpec
from rashomon.harness.workloads.workload import ClientPlacement, Workload
from rashomon.node.registry import Registry

HARNESS_WORKLOADS = {
    "auction": "rashomon.harness.workloads.auction:Auction",
    "bank": "rashomon.harness.workloads.bank:Bank",
    "causal": "rashomon.harness.workloads.causal:Causal",
    "counter": "rashomon.harness.workloads.counter:Counter",
    "list-append": "rashomon.harness.workloads.transactions:ListAppend",
    "lock": "rashomon.harness.workloads.lock:Lock",
    "log": "rashomon.harness.workloads.log:Log",
    "mailbox": "rashomon.harness.workloads.mailbox:Mailbox",
    "queue": "rashomon.harness.workloads.queue:Queue",
    "records": "rashomon.harness.workloads.records:RecordsWorkload",
    "register": "rashomon.harness.workloads.register:Register",
    "rw-register": "rashomon.harness.workloads.transactions:RwRegister",
    "set": "rashomon.harness.workloads.set:Set",
    "write-once": "rashomon.harness.workloads.write_once:WriteOnce",
}
"""The workloads of this package. A loop over `WORKLOADS` would also import the optional parts of Rashomon."""
MAELSTROM_WORKLOADS = {
    "broadcast": "rashomon.simulation.workloads.sets:Broadcast",
    "echo": "rashomon.simulation.workloads.stateless:EchoWorkload",
    "g-counter": "rashomon.simulation.workloads.counters:GrowOnlyCounter",
    "g-set": "rashomon.simulation.workloads.sets:GrowOnlySet",
    "kafka": "rashomon.simulation.workloads.kafka:KafkaWorkload",
    "lin-kv": "rashomon.simulation.workloads.key_value:LinearizableKeyValue",
    "pn-counter": "rashomon.simulation.workloads.counters:PnCounter",
    "txn-list-append": "rashomon.simulation.workloads.transactions:TxnListAppend",
    "txn-rw-register": "rashomon.simulation.workloads.transactions:TxnRwRegister",
    "unique-ids": "rashomon.simulation.workloads.stateless:UniqueIdsWorkload",
}
_OPTIONAL_WORKLOADS = {**MAELSTROM_WORKLOADS, "flows": "rashomon.flows.workload:FlowsWorkload"}
"""These run only if a campaign names them."""
_OPTIONAL_WORKLOAD_BY_OPERATION = {
    "echo": "echo",
    "generate": "unique-ids",
    **dict.fromkeys(("send", "poll", "assign", "poll_all"), "kafka"),
}
"""The `operation_needs` of those workloads, so that one is imported only for a client with such an operation."""

WORKLOADS = Registry(
    "workload", dict(sorted((HARNESS_WORKLOADS | _OPTIONAL_WORKLOADS).items())), groups=("rashomon.workloads",)
)
"""The built-in workloads by name. A campaign names any other workload as `package.module:Class`."""


def default_candidates() -> list[str]:
    """Return the built-in workloads that may be chosen or suggested for a system whose campaign does not name them."""
    return [name for name in HARNESS_WORKLOADS if not WORKLOADS[name].only_if_named]


@cache
def workloads_with_operation(function: str) -> list[type[Workload]]:
    """Return the built-in workloads that declare an operation with this name in `operation_needs`."""
    optional = _OPTIONAL_WORKLOAD_BY_OPERATION.get(function)
    names = [name for name in WORKLOADS.paths if name in HARNESS_WORKLOADS or name == optional]
    return [WORKLOADS[name] for name in names if function in WORKLOADS[name].operation_needs]


def has_lock_holders(spec: RunSpec) -> bool:
    """Return whether the clients of a run hold locks with leases, so that a fault can pause a holder."""
    runs_workload = spec.scenario is None and not spec.interactive and not spec.clients.idle
    return runs_workload and WORKLOADS[spec.workload.name].holds_leases(spec.workload.options)


def make_workload(spec: RunSpec) -> Workload:
    """Create the workload of a run. Raises `UnknownName`, or pydantic's `ValidationError` for bad options."""
    workload_class: type[Workload] = WORKLOADS[spec.workload.name]
    workload = workload_class(
        workload_class.Options.model_validate(spec.workload.options), spec.clients.concurrency, spec.seed
    )
    workload.distinctive_values = not spec.cluster_kind.controls_messages
    if replicas := min(spec.pinned_replicas, spec.replicas):
        workload.placement = ClientPlacement(replicas, spec.clients.concurrency - len(spec.clients.readers(replicas)))
    return workload


def stated_options(workload: Named) -> dict[str, Any]:
    """Return the options that a campaign states. A loaded case leaves out some defaults, such as `delete: 0`."""
    defaults = {name: field.default for name, field in WORKLOADS[workload.name].Options.model_fields.items()}
    return {name: workload.options.get(name, defaults.get(name)) for name in workload.stated}
