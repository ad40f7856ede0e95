"""`python -m rashomon.faults.proxy`: the server process, with the API and its proxies on one event loop."""

from __future__ import annotations

import argparse
import asyncio
import codecs
import os
import random
import resource
import signal
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from rashomon.faults.proxy.api import Api
from rashomon.faults.proxy.errors import ApiError
from rashomon.faults.proxy.http_server import HttpServer
from rashomon.faults.proxy.table import ProxyTable

EXIT_BAD_INPUT = 3


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m rashomon.faults.proxy", description="A server for Toxiproxy's HTTP API."
    )
    parser.add_argument(
        "--host", "-host", default="127.0.0.1", help="the address on which the API listens (default: %(default)s)"
    )
    parser.add_argument(
        "--port", "-port", type=int, default=8474, help="the API's port; 0 picks a free port (default: %(default)s)"
    )
    parser.add_argument(
        "--seed", "-seed", type=int, help="the random seed for jitter, toxicity and slice sizes (default: random)"
    )
    parser.add_argument(
        "--config", "-config", type=Path, metavar="FILE", help="a JSON file with the proxies to create at startup"
    )
    parser.add_argument("--exit-with-stdin", action="store_true", help="exit when standard input ends")
    options = parser.parse_args(arguments)
    seed = random.SystemRandom().randrange(2**32) if options.seed is None else options.seed
    try:
        asyncio.run(_serve(options.host, options.port, seed, options.config, options.exit_with_stdin))
    except (OSError, OverflowError) as error:
        reason = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error)
        print(
            f"cannot listen on {options.host}:{options.port}: {reason.lower()}; choose another with --host and --port",
            file=sys.stderr,
        )
        return EXIT_BAD_INPUT
    return 0


async def _serve(host: str, port: int, seed: int, config: Path | None, exit_with_stdin: bool) -> None:
    """Serve until SIGTERM or SIGINT, or until standard input ends if `exit_with_stdin`.

    Raises `OSError` if the API can't listen on its address.
    """
    _allow_many_sockets()
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, stop.set)
    table = ProxyTable(seed)
    api = Api(table)
    http_server = HttpServer(api.handle)
    if config:
        await _load_config(api, config)
    address, real_port = await http_server.start(host, port)
    if exit_with_stdin:
        threading.Thread(target=_wait_for_end_of_stdin, args=(loop, stop), daemon=True).start()
    print(f"listening on http://{address}:{real_port} (seed {seed})", file=sys.stderr, flush=True)
    try:
        await stop.wait()
    finally:
        table.close()
        await http_server.stop()


async def _load_config(api: Api, config: Path) -> None:
    """Create the proxies that a file lists. Like Toxiproxy, the server reports a failure and continues, because its
    clients can still create proxies through the API.
    """
    try:
        await api.populate(config.read_bytes().removeprefix(codecs.BOM_UTF8))
    except (OSError, ApiError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        print(f"cannot create the proxies of {config}: {reason}", file=sys.stderr, flush=True)


def _allow_many_sockets() -> None:
    """Raise the soft limit on open files (usually 1,024) to the hard limit, because each proxied connection needs two
    sockets.
    """
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def _wait_for_end_of_stdin(loop: asyncio.AbstractEventLoop, stop: asyncio.Event) -> None:
    # In a thread, because standard input may be a plain file, which an event loop can't watch.
    with suppress(OSError):
        while os.read(sys.stdin.fileno() if sys.stdin else -1, 4096):
            pass
    with suppress(RuntimeError):  # the loop has ended meanwhile
        loop.call_soon_threadsafe(stop.set)


if __name__ == "__main__":
    sys.exit(main())
