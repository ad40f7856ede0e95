"""The output of `rashomon status`: the replicas of a detached cluster, its active faults, and its proxy server."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from rashomon.common.errors import BadInput
from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.detached.controller_client import FaultState, FaultSummary, read_state
from rashomon.harness.clusters.detached.kinds import DetachedKind, DetachedReplica, replica_state
from rashomon.harness.clusters.leaders import current_leader
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.systems.place import Place

LEADER_SECONDS = 30.0
"""How long `rashomon status --address leader` waits for a leader."""


def describe_external(record: ClusterRecord) -> list[str]:
    """Return lines with the state and role of each replica of an external system, the faults, and suggested commands. For
    replicas that Rashomon did not start, the lines show the address instead of the state.
    """
    from rashomon.harness.systems.external_loader import load_external_system  # slow to import

    system = load_external_system(record.facts["system"])
    state = read_state(record)
    system.status_socket_path = record.data / "harness.sock"

    def describe_role(replica: str) -> str:
        status = system.status(Place(replica, replica, 0, 0))
        return ("not responding" if status is None else status["role"] or "responding") + _isolation(replica, state)

    if addresses := record.facts.get("addresses"):
        lines = [f"{replica:<4}{address}  {describe_role(replica)}" for replica, address in addresses.items()]
        return [*lines, *_describe_faults(state, {}), *_describe_proxy(record.facts.get("proxy_server"))]
    if services := record.facts.get("service_names"):
        return _describe_project(record, services, state, describe_role)
    states = {replica: replica_state(record, replica) for replica in record.facts["replicas"]}
    return [
        *(f"{name:<4}{now:<7}{describe_role(name) if now == 'up' else ''}".rstrip() for name, now in states.items()),
        *_describe_faults(state, states),
        "",
        "rashomon exec n1 COMMAND   runs a command in a replica's environment",
        "rashomon logs n1           prints its output",
    ]


def _describe_project(
    record: ClusterRecord, services: Mapping[str, str], faults: FaultState, describe_role: Callable[[str], str]
) -> list[str]:
    """Return the lines for a Compose project. `services` maps the name of each container to its service."""
    from rashomon.harness.clusters.hosts.docker.detached_project import find_containers  # needs the Docker SDK
    from rashomon.harness.clusters.networks.outside import describe_all, read_uses  # slow to import

    uses = read_uses(record.data / "containers", services)
    containers = find_containers(record)
    width = max(map(len, services)) + 2
    lines = []
    states = {name: containers[name].state if name in containers else "down" for name in services}
    for name, service in services.items():
        container = containers.get(name)
        details = []
        if name in record.facts["replicas"]:
            details = [describe_role(name) if states[name] == "up" else "", f"({service})"]
        elif container and container.state == "down":
            details = [f"exit code {container.exit_code}" if container.exit_code else "finished"]
        elif container and container.state == "up" and container.health != "none":
            details = [container.health]
        lines.append(f"{name:<{width}}{states[name]:<7}{' '.join(filter(None, details))}".rstrip())
    return [
        *lines,
        *_describe_faults(faults, states),
        *(f"warning: {warning}" for warning in [*record.facts.get("warnings", ()), *describe_all(uses)]),
        "",
        "rashomon exec NAME COMMAND   runs a command in a container",
        "rashomon logs NAME           prints its output",
    ]


def describe_builtin(
    kind: DetachedKind, record: ClusterRecord | None, replicas: Sequence[DetachedReplica]
) -> list[str]:
    """Return lines with the address, state and role of each built-in replica, the faults, and a request to try."""
    state = read_state(kind.controller_record(record))
    statuses = _statuses(replicas)
    lines = [_line(replica, statuses[replica.name], state) for replica in replicas]
    lines += _describe_faults(state, {replica.name: replica.state for replica in replicas})
    lines += _describe_proxy(kind.proxy_server(record))
    serving = [replica for replica in replicas if (statuses[replica.name] or {}).get("run")]
    if usable := [replica for replica in serving if replica.name not in state["isolated"]]:
        lines.append(f"Try a write: curl -X PUT {usable[0].address}/kv/x -d 1")
    return lines


def describe_evidence(fault: FaultSummary) -> str:
    """Return the latest measurement of a fault, such as `verified: 1 of 1 replicas are down`."""
    return f"verified: {fault['evidence']}" if fault["effective"] else fault["evidence"]


def find_address(kind: DetachedKind, record: ClusterRecord | None, target: str) -> str:
    """Return the URL at which clients reach `target`: a replica's name, `leader` or `isolated`."""
    if target == "leader":
        return _wait_for_leader(kind, record)
    addresses = {replica.name: replica.address for replica in kind.replicas(record)}
    if target == "isolated":
        isolated = read_state(kind.controller_record(record))["isolated"]
        if not isolated:
            raise BadInput("no replica is isolated: isolate one with `rashomon fault partition --target leader`")
        return addresses[isolated[0]]
    if target not in addresses:
        raise BadInput(f"there is no replica {target!r}: use {', '.join(addresses)}, `leader` or `isolated`")
    return addresses[target]


def _wait_for_leader(kind: DetachedKind, record: ClusterRecord | None) -> str:
    """Wait for a leader that is not isolated, and return its URL."""

    def find() -> str:
        replicas = kind.replicas(record)
        state = read_state(kind.controller_record(record))
        leader = current_leader(_statuses(replicas), state["isolated"])
        return next((replica.address for replica in replicas if replica.name == leader), "")

    if not (address := wait_until(find, LEADER_SECONDS, 0.2)):
        raise ClusterError(
            f"no replica that can reach a majority became the leader within {LEADER_SECONDS:g} s: see `rashomon status`"
        )
    return address


def _statuses(replicas: Sequence[DetachedReplica]) -> dict[str, dict[str, Any] | None]:
    statuses = in_parallel(DetachedReplica.status, replicas)
    return {replica.name: status for replica, status in zip(replicas, statuses, strict=True)}


def _line(replica: DetachedReplica, status: Mapping[str, Any] | None, state: FaultState) -> str:
    name = replica.name
    start = f"{name:<4}{replica.address}  {replica.state:<7}"
    if status is None:
        return (start + ("not responding" if replica.state == "up" else "")).rstrip()
    if not status.get("protocol"):
        return start + "responding, but not running a protocol yet"
    role = status["role"] if name in status.get("members", [name]) else "not a member"
    words = [f"{status['protocol']}, {role}{_isolation(name, state)}"]
    if status.get("term") is not None:
        words.append(f"term {status['term']}")
    words += [f"log {status['log_index']}, applied {status['commit_index']}", f"state {status['digest']}"]
    return start + ", ".join(words)


def _isolation(replica: str, state: FaultState) -> str:
    return " (isolated)" if replica in state["isolated"] else ""


def _describe_faults(state: FaultState, replica_states: Mapping[str, str]) -> Iterator[str]:
    if state["faults"]:
        yield from ("", "Active faults (`rashomon heal` heals them):")
    for fault in state["faults"]:
        yield f"{fault['number']:<4}{fault['name']} {fault['description']}"
        yield f"    {describe_evidence(fault)}"
        running = [replica for replica in fault["targets"] if replica_states.get(replica) == "up"]
        if running and fault["stops_targets"]:
            yield f"    no longer in effect on {', '.join(running)}, which has been started or resumed since"


def _describe_proxy(server: str | None) -> list[str]:
    return ["", f"Proxy on every link: {server}"] if server else [""]
