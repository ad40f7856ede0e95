"""Runs one replica, with its files in the working directory."""

import argparse
import asyncio
import logging

from .api import Api
from .config import Config, parse_bugs
from .network import serve_peers
from .replica import Replica


async def serve(config: Config) -> None:
    replica = Replica(config)
    peer_server = await serve_peers(replica.handle)
    http_server = await Api(replica).start()
    async with peer_server, http_server:
        await replica.run()


def main() -> None:
    parser = argparse.ArgumentParser(prog="viewstore", description=__doc__)
    parser.add_argument("--bug", type=parse_bugs, default="none", help="the name of a bug, or a JSON array of names")
    parser.add_argument("me", help="the host name of this replica")
    parser.add_argument("replicas", nargs="+", help="the host names of all replicas")
    arguments = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    config = Config(arguments.me, tuple(arguments.replicas), arguments.bug)
    asyncio.run(serve(config))


if __name__ == "__main__":
    main()
