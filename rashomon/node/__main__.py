"""`python -m rashomon.node` runs one replica as a separate process.

    RASHOMON_TOKEN=secret python -m rashomon.node --id n1 --port 20001 --control-port 20002 --data DIR

All replicas of a cluster need the same token. Instead, `RASHOMON_TOKEN_FILE` can name a file that they share, in which the
first of them generates a token. The replica logs to standard error. If it exits with an error, its last line says why.
The exit codes are:

- 0: SIGTERM, SIGINT, `/control/shutdown`, or the end of standard input
- 2 or 3: invalid arguments, or an unusable port, directory or token
- 4: The journal or the saved settings are corrupt.
- 5: A handler of the protocol raised an exception.
- 6: The journal could not be written.
- 7: The journal is corrupt, and the replica itself synced it in that state. This is detected only with
  `--record-syncs`.
"""

from __future__ import annotations

import argparse
import fcntl
import logging
import os
import secrets
import signal
import sys
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path

from rashomon.node.protocol import replica_number

TOKEN_VARIABLE = "RASHOMON_TOKEN"
TOKEN_FILE_VARIABLE = "RASHOMON_TOKEN_FILE"
PUBLIC_THREADS = 256
CONTROL_THREADS = 32

log = logging.getLogger("rashomon.node")


class BadArguments(Exception):
    """A command-line argument or an environment variable is invalid."""


def main(arguments: list[str] | None = None) -> int:
    options = _parser().parse_args(arguments)
    _log_to_stderr(options.id)
    stop = threading.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(signal_number, lambda *_: stop.set())
    if options.exit_with_stdin:
        threading.Thread(target=_exit_with_stdin, name="stdin", daemon=True).start()
    return _run(options, stop)


def _run(options: argparse.Namespace, stop: threading.Event) -> int:
    # These imports are slow, so they come after the setup that lets a signal or the end of stdin stop the process.
    from rashomon.node.app import control_app, public_app
    from rashomon.node.journal import JournalCorrupt, is_damaged
    from rashomon.node.replica import BadProvision, Provision, ProvisionCorrupt, Replica
    from rashomon.node.runtime import EXIT_BAD_INPUT, EXIT_CORRUPT, EXIT_SELF_CORRUPTED
    from rashomon.node.server import CannotListen, Server, listen
    from rashomon.node.synced import content_as_synced, record_syncs

    try:
        token = _token()
        directory = _lock_directory(options.data)
        if options.record_syncs:
            record_syncs(directory)
        public_listener = listen(options.host, options.port)
        control_listener = listen(options.host, options.control_port)
        replica = Replica(options.id, directory, token)
        replica.resume()
        if replica.running is None and options.serve:
            peers = {name: _peer_url(options, name) for name in options.serve if name != options.id}
            replica.provision(
                Provision(
                    run="by hand", protocol="multi-paxos", machine="kv", seed=0, replicas=options.serve, peers=peers
                )
            )
    except (BadArguments, CannotListen, BadProvision) as error:
        log.error("%s", error)
        return EXIT_BAD_INPUT
    except JournalCorrupt as error:
        synced = content_as_synced(directory / "journal") if options.record_syncs else None
        if synced is None or not is_damaged(synced):
            log.error("%s", error)
            return EXIT_CORRUPT
        log.error("%s; the replica itself synced the journal in this damaged state", error)
        return EXIT_SELF_CORRUPTED
    except ProvisionCorrupt as error:
        log.error("%s", error)
        return EXIT_CORRUPT
    except OSError as error:
        log.error("cannot use the directory %s: %s", options.data, error)
        return EXIT_BAD_INPUT
    servers = [
        Server(public_app(replica), public_listener, PUBLIC_THREADS, "public"),
        Server(control_app(replica, stop.set), control_listener, CONTROL_THREADS, "control"),
    ]
    log.info("listening on %s:%d, control port %d", options.host, options.port, options.control_port)
    stop.wait()
    log.info("stopping")
    replica.stop()
    for server in servers:
        server.close()
    return 0


def _peer_url(options: argparse.Namespace, peer: str) -> str:
    """Return the URL at which this replica reaches a peer of `--serve`."""
    template: str = options.peer_url or f"http://n{{target}}:{options.port}"
    return template.replace("{source}", str(replica_number(options.id))).replace("{target}", str(replica_number(peer)))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m rashomon.node", description="Run one replica.")
    parser.add_argument("--id", required=True, type=_replica_name, help="the replica's name, such as n1")
    parser.add_argument("--host", default="127.0.0.1", help="the address to listen on")
    parser.add_argument("--port", required=True, type=int, help="the port for clients and peers")
    parser.add_argument(
        "--control-port", required=True, type=int, help="the port for control requests from the harness"
    )
    parser.add_argument(
        "--data", required=True, type=Path, help="the directory for the journal; created if it is missing"
    )
    parser.add_argument(
        "--serve",
        type=lambda text: tuple(map(_replica_name, text.split(","))),
        metavar="n1,n2,n3",
        help="serve a key-value store together with these replicas, until the harness configures this replica for a "
        "run",
    )
    parser.add_argument(
        "--peer-url",
        metavar="URL",
        help="the address of each peer of --serve, in which {source} and {target} stand for the numbers of this replica "
        "and of the peer, such as http://toxiproxy:210{source}{target} (default: the peer's name and --port)",
    )
    parser.add_argument("--exit-with-stdin", action="store_true", help="exit at once when stdin is closed")
    parser.add_argument(
        "--record-syncs", action="store_true", help="record which data is synced, so that a power loss can be emulated"
    )
    return parser


def _replica_name(text: str) -> str:
    try:
        if text == f"n{replica_number(text)}":
            return text
    except ValueError:
        pass
    raise argparse.ArgumentTypeError(f"{text!r} is not a valid replica name: use a name such as n1")


def _token() -> str:
    token = os.environ.get(TOKEN_VARIABLE, "")
    if not token and (file := os.environ.get(TOKEN_FILE_VARIABLE)):
        token = _shared_token(Path(file))
    if not token:
        raise BadArguments(f"{TOKEN_VARIABLE} is not set: set it to the secret token that protects the control port")
    if not (token.isascii() and token.isprintable()):
        raise BadArguments(f"{TOKEN_VARIABLE} must consist of printable ASCII characters: it is sent in a header")
    return token


def _shared_token(path: Path) -> str:
    """Return the token in a file, and generate it if no other replica has done so yet."""
    try:
        with tempfile.NamedTemporaryFile("w", encoding="ascii", dir=path.parent) as draft, suppress(FileExistsError):
            draft.write(secrets.token_hex(16))
            draft.flush()
            os.fsync(draft)
            path.hardlink_to(draft.name)  # unlike a rename, this never replaces the token of another replica
        return path.read_text("utf-8", errors="replace").strip()
    except OSError as error:
        raise BadArguments(f"cannot keep a token in {path} ({error.strerror}): set {TOKEN_VARIABLE}") from error


def _lock_directory(directory: Path) -> Path:
    """Create the directory if it is missing, and lock it until this process ends."""
    try:
        directory.mkdir(parents=True, exist_ok=True)
        lock = os.open(directory / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise BadArguments(
            f"the directory {directory} is in use by a running replica: choose another directory"
        ) from error
    except OSError as error:
        raise BadArguments(f"cannot write to the directory {directory}: {error.strerror}") from error
    return directory


def _exit_with_stdin() -> None:
    while os.read(0, 4096):
        pass
    os._exit(0)


def _log_to_stderr(id: str) -> None:
    formatter = logging.Formatter(f"%(asctime)s.%(msecs)03dZ {id} %(message)s", "%Y-%m-%dT%H:%M:%S")
    formatter.converter = time.gmtime
    handler = logging.StreamHandler()
    handler.setFormatter(formatter)
    logging.basicConfig(level=logging.INFO, handlers=[handler])


if __name__ == "__main__":
    sys.exit(main())
