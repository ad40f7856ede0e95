"""The table with which `rashomon init` and `rashomon check-client` end: what a search will take for granted, and why.

A row is `measured` if the trial has shown it, `declared` if only the user can have stated it, and otherwise `assumed`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Literal, NamedTuple

import click

from rashomon.common.echo import echo
from rashomon.common.text import join_names, shorten, visible
from rashomon.harness.campaign.defaults import default_workload
from rashomon.harness.clusters.cluster import replica_names
from rashomon.harness.runs.measurement import write_function
from rashomon.harness.spec.accept import accept_line
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.start_lines.lines import ports_by_replica
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Workload
from rashomon.secrets.redact import redact

if TYPE_CHECKING:
    from rashomon.init.trials.restart_trial import HealthyCluster, RestartReport

_MAX_VALUE_CHARACTERS = 48


class ReviewRow(NamedTuple):
    subject: str
    value: str
    basis: Literal["measured", "declared", "assumed"]
    keys: str
    """The keys of the description that change the row."""


def print_review(system: ExternalSystem, report: RestartReport | None, has_promoted: bool) -> None:
    """Print the table for a description. `report` is None if the description has not been tried."""
    rows = [("", "", "basis", "change it with"), *review_rows(system, report, has_promoted)]
    cells = [[visible(shorten(redact(cell), _MAX_VALUE_CHARACTERS)) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    echo(f"Review {system.path.name}:")
    for row in cells:
        click.echo(("  " + "  ".join(map(str.ljust, row, widths))).rstrip())
    if report and report.keeps_data.get("all") is False and not _is_declared_in_memory(system):
        _propose_in_memory(system, report)


def _is_declared_in_memory(system: ExternalSystem) -> bool:
    return any(entry.in_memory for entry in system.description.accept)


def _propose_in_memory(system: ExternalSystem, report: RestartReport) -> None:
    """The line is not written, because a store that should persist its data loses it in the same way."""
    echo(f"A clean restart lost the trial's writes. If the store is meant to be in memory, add to {system.path.name}:")
    click.echo(f"  {accept_line([{'in_memory': True}], 'The data is only in memory.')}")
    if report.keeps_data.get("one") is False:
        echo("So did a restart of n1 alone. If no other replica should have a copy, write `[n1]` instead of `true`.")


def problems_of(report: RestartReport) -> list[str]:
    """Return a sentence for each operation that has not succeeded in the trial, so that a search would test nothing."""
    assert report.healthy
    errors = {"write": report.write_error} if report.write_error else report.healthy.error_by_function
    return [
        visible(f"No `{function}` has succeeded on the healthy cluster ({error}): correct the client or the set-up.")
        for function, error in errors.items()
        if error
    ]


def review_rows(system: ExternalSystem, report: RestartReport | None, has_promoted: bool) -> list[ReviewRow]:
    replicas = replica_names(system.detached_cluster(None, None)[1])
    healthy = report.healthy if report else None
    rows = [_process(system, replica, healthy) for replica in replicas]
    workload: type[Workload] = WORKLOADS[default_workload(system, None).name]
    if workload.is_for_applications:  # its services have the data
        return rows
    rows += _promises(system, workload)
    rows += _storage(system, report)
    if len(replicas) > 1:
        rows += _operator_commands(system, has_promoted)
    if healthy and healthy.error_by_function:
        failing = [function for function, error in healthy.error_by_function.items() if error]
        value = f"no success: {', '.join(failing)}" if failing else ", ".join(sorted(healthy.error_by_function))
        rows.append(ReviewRow("operations", value, "measured", _client_key(system, "operations")))
    if not system.traits.is_attached:
        rows += _times(system, report)
    if healthy and healthy.holders[1:] and report and not report.failure and rows[-1].subject != "failover":
        rows.append(ReviewRow("failover", "no leader was found", "measured", "measured.failover_seconds"))
    return rows


def _client_key(system: ExternalSystem, key: Literal["port", "operations"]) -> str:
    section = next(name for name in ("client", "http", "command", "sql") if getattr(system.description, name))
    return f"{section}.{key}" if hasattr(getattr(system.description, section), key) else section


def _process(system: ExternalSystem, replica: str, healthy: HealthyCluster | None) -> ReviewRow:
    """The role `data` is never measured, because a proxy that stores nothing also returns a new write.

    Likewise, a primary may be a proxy if no other process has returned the write.
    """
    description = system.description
    port_key = "addresses" if system.traits.is_attached else _client_key(system, "port")
    role_keys = [] if description.run else ["routers", "without_clients"]
    is_measured = False
    if system.is_router(replica):
        role, keys = "router", ["routers", port_key]
    elif system.only_coordinates(replica):
        role, keys = "coordinator", ["kinds" if description.kinds else "without_clients"]
    elif healthy and replica in healthy.primaries:
        role, keys = "primary", ["leader_role", port_key]
        if not (is_measured := bool(set(healthy.holders) - {replica})):
            keys = [*role_keys[:1], *keys]
    else:
        role, keys = "data", [*role_keys, port_key]
        if healthy and healthy.holders and replica not in healthy.holders and not description.routers:
            role += f" (did not {'accept' if write_function(system) == 'enqueue' else 'return'} a new write)"
    return ReviewRow(
        replica,
        ", ".join(filter(None, [role, _ports(system, replica, healthy)])),
        "measured" if is_measured else "assumed",
        ", ".join(keys),
    )


def _ports(system: ExternalSystem, replica: str, healthy: HealthyCluster | None) -> str:
    """Return the port that the clients use if the description states it, and otherwise all ports of the replica."""
    description = system.description
    index = int(replica[1:]) - 1
    if description.addresses:
        return description.addresses[index]
    section = description.http or description.command or description.sql
    if section and section.port and not system.only_coordinates(replica):
        return f"port {section.port[index] if isinstance(section.port, list) else section.port}"
    ports = ports_by_replica(description.start).get(replica) or (healthy and healthy.ports_by_replica.get(replica))
    return f"port {', '.join(map(str, ports))}" if ports else ""


def _promises(system: ExternalSystem, workload: type[Workload]) -> Iterator[ReviewRow]:
    description = system.description
    if workload.has_transactions() or system.isolation_settings:
        for setting in description.levels or system.isolation_settings:
            yield ReviewRow(setting, system.isolation_level({"isolation": setting}), "assumed", "levels")
    if "enqueue" in (system.methods or ()):
        yield ReviewRow("delivery", description.delivery, "assumed", "delivery")
    if system.client_kind.only_creates and description.consistency == "linearizable":  # no weaker model can be checked
        yield ReviewRow(
            "consistency", "linearizable, since `write` only creates", "assumed", _client_key(system, "operations")
        )
    elif workload.eventual_checker or workload.eventual_workload or description.consistency != "linearizable":
        value = "sequential, checked as causal" if description.consistency == "sequential" else description.consistency
        is_declared = "consistency" in description.model_fields_set
        yield ReviewRow("consistency", value, "declared" if is_declared else "assumed", "consistency")


def _storage(system: ExternalSystem, report: RestartReport | None) -> Iterator[ReviewRow]:
    keeps_data = report.keeps_data.get("all") if report else None
    if _is_declared_in_memory(system):
        value = "only in memory, but survived a restart" if keeps_data else "only in memory"
        yield ReviewRow("data", value, "declared", "accept")
    elif keeps_data is not None:
        yield ReviewRow("data", "survives a restart" if keeps_data else "lost at a restart", "measured", "accept")


def _operator_commands(system: ExternalSystem, has_promoted: bool) -> Iterator[ReviewRow]:
    description = system.description
    if description.sql:
        statements = "; ".join(description.sql.after_create)
        basis: Literal["declared", "assumed"] = "declared" if statements else "assumed"
        yield ReviewRow("new tables", statements or "need no further statement", basis, "sql.after_create")
    if commands := description.promote:
        value = f"of {'any standby' if isinstance(commands, str) else join_names(list(commands))}, by command"
        yield ReviewRow("promotion", value, "measured" if has_promoted else "declared", "promote")
        if description.rejoin:
            yield ReviewRow("old primary", "rejoins by command", "declared", "rejoin")
        else:
            yield ReviewRow("old primary", "stays down", "assumed", "rejoin")
    elif not system.traits.is_attached:
        yield ReviewRow("promotion", "no command", "assumed", "promote")


def _times(system: ExternalSystem, report: RestartReport | None) -> Iterator[ReviewRow]:
    new = report.measured if report else None
    if (measured := new or system.description.measured) is None:
        yield ReviewRow("times", "left to the search", "assumed", "measured")
        return
    failure = report.failure if report else None
    for row in measured.rows():
        if not (failure and row.key == "restart_seconds"):
            yield ReviewRow(
                row.title, row.text, "measured" if new and not row.is_assumed else "assumed", f"measured.{row.key}"
            )
    if failure:
        keys = "after_each_start, start.restart" if system.description.start else "recover"
        yield ReviewRow("restart", f"fails for {'one replica' if failure.target == 'one' else 'all'}", "measured", keys)
