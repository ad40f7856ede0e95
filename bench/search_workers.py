"""Measures how the runs per minute of `rashomon explore` grow with the number of Dask workers.

    python bench/search_workers.py
    python bench/search_workers.py --workers 1 8

The workers are processes on this machine, so the store must mostly wait: it is `bench/crashstore` under a light load, and its
faults are pauses. The first run is not counted, because a search always executes it alone. Use an idle machine.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml
from distributed import LocalCluster

CAMPAIGN = {
    "systems": str(Path(__file__).with_name("crashstore").resolve() / "store.yaml"),
    "clients": {"concurrency": 6, "rate_per_second": 20},
    "duration_seconds": 12,
    "skip_idle_time": False,
    "faults": ["pause"],
}


def runs_per_minute(workers: int, runs: int, directory: Path) -> float:
    """Run a search whose output goes to `log.txt`."""
    directory.mkdir()
    (directory / "campaign.yaml").write_text(yaml.safe_dump(CAMPAIGN))
    command = [sys.executable, "-m", "rashomon", "explore", "campaign.yaml", "--seed", "1", "--runs", str(runs + 1)]
    with (
        LocalCluster(n_workers=workers, threads_per_worker=1, dashboard_address=None) as cluster,
        (directory / "log.txt").open("w") as log,
    ):
        command += ["--executor", f"dask:{cluster.scheduler_address}"]
        subprocess.run(command, cwd=directory, stdout=log, stderr=log, check=True)
    first_end, *ends = sorted(path.stat().st_mtime for path in directory.glob("results/*/*/results.json"))
    return 60 * len(ends) / (ends[-1] - first_end)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workers", type=int, nargs="+", default=[1, 2, 4])
    parser.add_argument("--runs", type=int, default=3, help="the number of runs for each worker")
    options = parser.parse_args()
    root = Path(tempfile.mkdtemp(prefix="search-workers-"))
    print(f"runs and logs: {root}", flush=True)
    rates = []
    for workers in options.workers:
        rates.append(runs_per_minute(workers, workers * options.runs, root / str(workers)))
        print(f"workers: {workers}, runs per minute: {rates[-1]:.1f}, ratio: {rates[-1] / rates[0]:.2f}", flush=True)


if __name__ == "__main__":
    main()
