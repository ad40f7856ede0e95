"""Describes how far the servers of a cluster got in a start that did not finish."""

from __future__ import annotations

from rashomon.harness.history.operations import grouped
from rashomon.harness.text import counted
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.servers.cluster import ServerCluster


def describe_start(cluster: ServerCluster) -> str:
    """Return a sentence with the stage of each replica. Replicas at the same stage are named together."""
    names_by_stage = grouped(cluster.replicas, lambda name: _stage(cluster, name))
    stages = "; ".join(f"{', '.join(names)} {stage}" for stage, names in names_by_stage.items())
    return f"After {cluster.world.loop.now / SECOND:.0f} s of virtual time, {stages}"


def _stage(cluster: ServerCluster, name: str) -> str:
    replica = cluster.host.replicas[name]
    if replica.state == "down":
        return "had exited" if replica.incarnation else "had not been started"
    if cluster.system.poller.has_responded(name):
        return "had responded to the client"
    ports = ", ".join(f"port {port}" for port in cluster.host.listening_ports(name))
    stage = "had not finished `prepare`" if replica.is_preparing else f"listened on {ports or 'no port'}"
    if replica.last_output_ns is None:
        stage += " and had logged nothing"
    else:
        stage += f" and had last logged at {replica.last_output_ns / SECOND:.0f} s"
    if seconds := sum(process.added_delay_ns for process in replica.processes()) // SECOND:
        stage += f", with threads delayed by {counted(seconds, 'second')} for never waiting"
    return stage
