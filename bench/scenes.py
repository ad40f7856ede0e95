"""Measures how many generated scenes per second are played and checked on a running database.

    python bench/scenes.py postgresql://postgres@127.0.0.1/postgres
    python bench/scenes.py URL --compare "other-player URL 10"     # side by side with another player
    python bench/scenes.py URL --level "repeatable read" --model snapshot-isolation --seconds 240 --rounds 1

The other player must run for `--seconds` too, and print `N scenes`. Ignored inserts are left out unless `--all-statements` is
given, because they show a write skew in PostgreSQL. The exit code is 1 if a scene has a violation.
"""

from __future__ import annotations

import argparse
import re
import shlex
import statistics
import subprocess
import sys

from rashomon.checking.history.scenes import SceneReport
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.scenes.generation import IGNORED_INSERT
from rashomon.harness.scenes.search import SceneSearch, find_venue
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.database import DatabaseSystem


def play(arguments: argparse.Namespace, seed: int) -> SceneReport:
    database = make_system(arguments.url)
    assert isinstance(database, DatabaseSystem)
    database.has_links = False
    with make_cluster("local", 1, database) as cluster:
        cluster.begin_run("scenes", seed)
        venue = find_venue(cluster)
        assert venue is not None, "the URL must be that of PostgreSQL or MySQL"
        search = SceneSearch(venue._replace(level=arguments.level), arguments.model, seed)
        search.kinds = [kind for kind in search.kinds if arguments.all_statements or kind != IGNORED_INSERT]
        return search.run(arguments.seconds)


def scenes_of(command: str) -> int:
    output = subprocess.run(shlex.split(command), capture_output=True, text=True, check=True).stdout
    return int(re.findall(r"(\d+) scenes", output)[-1])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url")
    parser.add_argument("--level", default="serializable")
    parser.add_argument("--model", default="serializable", choices=["serializable", "snapshot-isolation"])
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first round")
    parser.add_argument("--all-statements", action="store_true")
    parser.add_argument("--compare", metavar="COMMAND", help="another player")
    arguments = parser.parse_args()
    ratios = []
    for seed in range(arguments.seed, arguments.seed + arguments.rounds):
        report = play(arguments, seed)
        rate = report.scenes / report.seconds
        print(f"{report.sentence} {rate:.0f} scenes/s, {report.conclusive:,} with two or more commits", flush=True)
        for proof in report.proofs:
            print(proof.headline, proof.recurrence, proof.script, sep="\n")
        if report.proofs or report.doubt:
            return 1
        if arguments.compare:
            other_rate = scenes_of(arguments.compare) / arguments.seconds
            ratios.append(rate / other_rate)
            print(f"The other player: {other_rate:.0f} scenes/s", flush=True)
    if ratios:
        print(f"Median ratio: {statistics.median(ratios):.2f}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
