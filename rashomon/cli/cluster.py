"""`rashomon up`, `status`, `heal`, `exec`, `logs` and `down`: manage a cluster that keeps running, for manual experiments."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from rashomon.common.database_url import is_database_url, short_url
from rashomon.common.echo import echo, print_notice
from rashomon.common.errors import BadInput
from rashomon.harness.clusters.detached import commands as detached
from rashomon.harness.clusters.detached import faults as detached_faults
from rashomon.harness.clusters.detached.controller_client import FaultSummary
from rashomon.harness.clusters.detached.status import describe_evidence
from rashomon.node.registry import UnknownName

running_cluster_option = click.option(
    "--cluster",
    type=click.Choice(["local", "docker"]),
    help="`local` for processes on this machine, or `docker` for containers. "
    "Default: docker, or the kind of cluster that is running.",
)


@click.command("up")
@running_cluster_option
@click.option("--replicas", type=click.IntRange(1, 25), metavar="N",
              help="The number of replicas, at most 9 for a protocol in containers. Default: 5, or 3 for an "
              "external system.")  # fmt: skip
@click.option("--record", "recording", type=click.Path(path_type=Path), metavar="FILE",
              help="Record the requests to a Compose project in this new HAR file, which will hold passwords.")  # fmt: skip
@click.option("--port", type=click.IntRange(1, 65535), metavar="PORT",
              help="The local port for --record. Default: the port that the Compose file publishes, "
              "or else a free port.")  # fmt: skip
@click.argument("system", default="multi-paxos")
def up_command(
    cluster: str | None, replicas: int | None, recording: Path | None, port: int | None, system: str
) -> None:
    """Start a cluster and leave it running, so that you can send requests and inject faults by hand.

    SYSTEM is the name of a built-in system (default: multi-paxos) or a system description (a YAML file). Use
    `rashomon exec` and `rashomon logs` to inspect an external system.

    With --record, the command starts a Compose project with its initial data, and prints an address for a browser or a
    test suite. Several users can share that address. Ctrl-C or SIGTERM ends the recording and removes the project.
    `rashomon explore` searches the recording for races.

    Examples:

    \b
    rashomon up primary-backup --cluster local
    rashomon status --cluster local
    rashomon down --cluster local
    # Record what you do in an application.
    rashomon up shop.yaml --record shop.har
    """
    from rashomon.harness.campaign.locate import locate_system  # slow to import
    from rashomon.harness.systems.by_name import make_system
    from rashomon.harness.systems.external_loader import reject_ignored_keys

    if port and not recording:
        raise BadInput("--port is the port of a recording: add --record FILE, or remove --port")
    with (
        detached.noting_failure(short_url(system) if is_database_url(system) else system),
        _deferred_notices() as notify,
    ):
        name = locate_system(system, Path())
        try:
            instance = make_system(name)
        except UnknownName as error:
            raise BadInput(str(error)) from error
        reject_ignored_keys(name)
        kind, size = instance.detached_cluster(cluster, replicas)
        if recording:
            from rashomon.cli.record import record

            record(instance, size, recording, port)
        else:
            echo(*detached.up(kind, size, name, notify))


@click.command("exec", context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@click.argument("replica")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def exec_command(replica: str, command: tuple[str, ...]) -> None:
    """Run COMMAND in the network namespace and the working directory of REPLICA.

    This works for an external system that was started with `rashomon up`. In a Compose project, COMMAND runs in the
    replica's container, so the image must have it.

    Examples (Redis must be installed):

    \b
    rashomon up redis
    rashomon exec n1 redis-cli info replication
    rashomon down
    """
    sys.exit(detached.run_inside(replica, command, print_notice, only_of_others=not sys.stderr.isatty()))


@click.command("logs")
@click.option("--last", is_flag=True,
              help="Show the logs of the last failed or unfinished start, even if a cluster is running.")  # fmt: skip
@click.argument("replica", required=False)
def logs_command(replica: str | None, last: bool) -> None:
    """Print the output of REPLICA, or of all replicas.

    The cluster may come from `rashomon up` or `docker compose up`. This also works if it failed to start, or is still starting.

    Examples:

    \b
    rashomon up raft --cluster local
    rashomon logs n1
    rashomon down
    """
    with _deferred_notices() as notify:
        for name, log in detached.read_logs(replica, last, notify).items():
            if replica is None:
                click.echo(f"==> {name} <==")
            click.echo(log, nl=replica is None and not log.endswith("\n"))


@click.command("status")
@running_cluster_option
@click.option("--address", metavar="REPLICA",
              help="Print only the URL of this replica: a name such as n2, `leader` (waits for a leader that can reach "
              "a majority), or `isolated` (a replica that a fault has cut off from the majority).")  # fmt: skip
def status_command(cluster: str | None, address: str | None) -> None:
    """Show the addresses, roles and health of the replicas, the active faults with their evidence, and the proxy.

    The cluster may come from `rashomon up` or `docker compose up`.

    Examples:

    \b
    rashomon up raft --cluster local
    rashomon status
    curl -X PUT $(rashomon status --address leader)/kv/x -d 1
    rashomon down
    """
    with _deferred_notices() as notify:
        echo(
            *(
                detached.describe(cluster, notify)
                if address is None
                else [detached.find_address(cluster, address, notify)]
            )
        )


@click.command("heal")
@running_cluster_option
@click.argument("number", type=int, required=False)
def heal_command(cluster: str | None, number: int | None) -> None:
    """Heal all faults of `rashomon fault`, or only the fault NUMBER, and verify that their targets work again.

    `rashomon status` lists the active faults with their numbers. Healing restores links, resumes paused replicas and
    restarts killed replicas, unless another fault still affects them.

    Examples:

    \b
    rashomon up raft --cluster local
    rashomon fault kill --target n1
    rashomon fault pause --target n2
    rashomon heal 1
    rashomon heal
    rashomon down
    """
    healed = detached_faults.heal(cluster, number, print_notice)
    for fault in healed:
        print_fault("healed", fault)
    if not healed:
        click.echo("no fault is active, so there is nothing to heal")


@click.command("down")
@running_cluster_option
def down_command(cluster: str | None) -> None:
    """Stop the cluster that was started with `rashomon up`, and remove its containers, networks and data.

    Examples:

    \b
    rashomon down
    rashomon down --cluster local
    """
    echo(*detached.down(cluster, print_notice))


def print_fault(verb: str, fault: FaultSummary) -> None:
    echo(f"{verb} fault {fault['number']}: {fault['name']} {fault['description']}")
    echo(f"  {describe_evidence(fault)}")


@contextmanager
def _deferred_notices() -> Iterator[detached.Say]:
    """Collect notices, and print them after the command's output.

    People look at the end of the output, whereas scripts that read both streams parse its beginning.
    """
    sentences: list[str] = []
    try:
        yield sentences.append
    finally:
        for sentence in sentences:
            print_notice(sentence)
