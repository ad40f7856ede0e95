"""Runs one replica, with its journal in the current directory."""

import argparse
import asyncio
from pathlib import Path

from . import api
from .acceptor import Acceptor
from .config import Config, parse_bugs
from .journal import Journal
from .learner import Learner
from .machine import Machine
from .network import Network
from .replica import Replica
from .router import Router


def parse_arguments() -> Config:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bug", type=parse_bugs, default="none", help="the name of a bug, or a JSON array of names")
    parser.add_argument("name", help="the host name of this replica")
    parser.add_argument("replicas", nargs="+", help="the host names of all replicas")
    arguments = parser.parse_args()
    return Config(arguments.name, arguments.replicas, arguments.bug)


async def run(config: Config) -> None:
    journal = Journal(Path("journal"), config.bugs)
    records = journal.recover()
    print(f"recovered {len(records)} records")
    acceptor = Acceptor(journal, records)
    learner = Learner(journal, records, Machine(config.bugs))
    network = Network(config)
    replica = Replica(config, network, acceptor, learner)
    async with asyncio.TaskGroup() as tasks:
        router = Router(replica, tasks)
        tasks.create_task(network.run(router.receive))
        tasks.create_task(replica.run())
        tasks.create_task(api.serve(router))


if __name__ == "__main__":
    asyncio.run(run(parse_arguments()))
