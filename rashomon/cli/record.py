"""`rashomon up --record`: starts a fresh Compose project, and records the requests to it until Ctrl-C."""

from __future__ import annotations

import errno
import os
import shlex
import socket
import time
from contextlib import ExitStack, closing, suppress
from functools import partial
from http import HTTPStatus
from pathlib import Path

import click

from rashomon.cli.options import interruptible
from rashomon.common.errors import BadInput, RunFailed, announce
from rashomon.common.text import counted, visible
from rashomon.faults.cluster import CLIENT
from rashomon.flows.har.exchanges import LiteralRequest
from rashomon.flows.har.har_writer import HarWriter, ProxiedExchange
from rashomon.flows.har.proxy import RecordingProxy, accepting
from rashomon.flows.har.routes import route_of
from rashomon.harness.clusters.detached.commands import require_none_up
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.clusters.networks.outside import describe_all
from rashomon.harness.systems.compose.system import ComposeSystem
from rashomon.harness.systems.system import System

_LOOPBACK = "127.0.0.1"
_CONNECT_SECONDS = 10.0
_POLL_SECONDS = 0.1


def record(system: System, replicas: int, file: Path, port: int | None) -> None:
    """Record the requests to the first replica in `file`. Without a `port`, `open_listener` chooses one."""
    if not isinstance(system, ComposeSystem) or system.http is None:
        raise BadInput(
            "--record needs a system description with `compose` and `http`: write one with "
            f"`rashomon init docker-compose.yml --recording {shlex.quote(str(file))}`"
        )
    require_none_up("local")
    with ExitStack() as stack:
        writer = stack.enter_context(closing(HarWriter(file)))
        listener = stack.enter_context(open_listener(system, port))
        _say(f"starting {system.path.stem} with its initial data")
        cluster = stack.enter_context(make_cluster("local", replicas, system))
        cluster.begin_run("recording", seed=0)
        connect = cluster.network.connect_from(CLIENT)
        to_replica = partial(connect, (cluster.replicas[0], system.http.first_port), _CONNECT_SECONDS)
        proxy = RecordingProxy(to_replica, system.http.tls, partial(_store, writer))
        with interruptible() as interrupt, closing(proxy), accepting(listener, proxy.serve):
            _announce(system, listener.getsockname()[1], file)
            while not interrupt.is_set() and not writer.failure:
                for warning in describe_all(cluster.network.outside_uses()):
                    announce(warning)
                time.sleep(_POLL_SECONDS)
        _say("removing the project")
    if writer.failure:
        saved = counted(writer.request_count, "request")
        raise RunFailed(f"cannot write to {file} ({writer.failure.strerror}), so the recording ended after {saved}")
    _summarize(system, writer)


def open_listener(system: System, port: int | None) -> socket.socket:
    """Listen on a loopback port. The default is the port that the Compose file publishes, because applications often
    know their own URL, or else any free port.
    """
    wanted = port or (system.published_port() if isinstance(system, ComposeSystem) else None)
    if wanted and not _is_taken(wanted):
        with suppress(OSError):
            return socket.create_server((_LOOPBACK, wanted))
    if port:
        raise BadInput(f"port {port} is in use or needs privileges: choose another --port")
    return socket.create_server((_LOOPBACK, 0))


def _is_taken(port: int) -> bool:
    """Return whether `localhost` may lead to another server. Binding 127.0.0.1 overlooks IPv6, and on macOS wildcards."""
    for family, address in ((socket.AF_INET, ""), (socket.AF_INET6, ""), (socket.AF_INET6, "::1")):
        try:
            with socket.socket(family) as trial:
                trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                trial.bind((address, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False


def _announce(system: ComposeSystem, port: int, file: Path) -> None:
    lines = [f"recording at http://localhost:{port}"]
    if (published := system.published_port()) not in (None, port):
        lines.append(f"  The Compose file publishes port {published} instead. Links to that port bypass the recording.")
    lines += [
        "  Use the application in a private browser window, or run your tests against it. Ctrl-C ends the recording.",
        f"  {file} will hold passwords and cookies, so only you can read it. Use test accounts.",
    ]
    _say(*lines)  # at once, because a script may send a request as soon as it has read the address


def _store(writer: HarWriter, exchange: ProxiedExchange) -> None:
    writer.add(exchange)
    headers = {name.lower(): value for name, value in exchange.headers}
    request = route_of(LiteralRequest(exchange.method, exchange.target, headers, exchange.body))
    if exchange.status == HTTPStatus.SWITCHING_PROTOCOLS:
        _say(f"{request}  opens a WebSocket, whose messages are not recorded")
    elif exchange.may_write:
        _say(f"{request}  {exchange.status or 'no response'}")


def _summarize(system: ComposeSystem, writer: HarWriter) -> None:
    if not writer.request_count:
        _say(f"no request was recorded, so {writer.path} was not written")
        return
    description = shlex.quote(os.path.relpath(system.path))
    requests = counted(writer.request_count, "request")
    _say(f"wrote {writer.path} with {requests}; next:")
    if writer.path.resolve() not in map(Path.resolve, system.recording_files()):
        name = os.path.relpath(writer.path.resolve(), system.path.parent)
        _say(f"  set `recording: {name}` under `http` in {description}")
    _say(f"  rashomon explore {shlex.quote(description)}")


def _say(*lines: str) -> None:
    with suppress(OSError):  # a script may stop reading once it has the address
        click.echo("\n".join(map(visible, lines)))
