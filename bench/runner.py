"""Measures the time that the runner container adds to a command, once its image is built.

Each command runs on the tutorial's shop, alternately directly and in the runner. `run --only` with a name that matches no
case loads the campaign and ends, so its time is mostly overhead. Needs `scripts/build-images --all`, and an engine on which
Compose projects can run directly.

    python bench/runner.py [--times 5]
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from rashomon.harness.runner.image import BASE
from rashomon.harness.systems.compose.variables import Variables

ROOT = Path(__file__).resolve().parents[1]
NO_CASE = ("run", "break-shop.yaml", "--only", "no such case")


def seconds(shop: Path, choice: str, arguments: tuple[str, ...]) -> float:
    command, began = [sys.executable, "-m", "rashomon.cli.main", *arguments], time.monotonic()
    done = subprocess.run(
        command, cwd=shop, env={**os.environ, "RASHOMON_RUNNER": choice}, capture_output=True, text=True
    )
    if done.returncode != (3 if arguments == NO_CASE else 0):
        raise SystemExit(done.stdout + done.stderr)
    return time.monotonic() - began


def stop_runner(shop: Path) -> None:
    listed = subprocess.check_output(["docker", "ps", "--quiet", "--filter", f"volume={shop}"], text=True).split()
    if listed:
        subprocess.run(["docker", "rm", "--force", *listed], capture_output=True, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--times", type=int, default=5)
    times = parser.parse_args().times
    os.environ[BASE] = Variables(ROOT, {}).substitute(f"${{{BASE}:-}}")
    commands = {
        "run, runner stopped": NO_CASE,
        "run, runner running": NO_CASE,
        "up": ("up", "shop.yaml"),
        "status": ("status",),
        "down": ("down",),
    }
    measured = defaultdict(list)
    with tempfile.TemporaryDirectory() as directory:
        shop = Path(shutil.copytree(ROOT / "docs/tutorial/shop", Path(directory).resolve() / "shop"))
        for choice in ("never", "always"):  # builds the image, and tests the engine
            seconds(shop, choice, NO_CASE)
        for _ in range(times):
            for choice in ("never", "always"):
                for name, arguments in commands.items():
                    if name == "run, runner stopped":
                        stop_runner(shop)
                    measured[name, choice].append(seconds(shop, choice, arguments))
        stop_runner(shop)
    print(f"{'command':<22}{'direct':>9}{'runner':>9}{'added':>9}")
    for name in commands:
        direct, runner = (statistics.median(measured[name, choice]) for choice in ("never", "always"))
        print(f"{name:<22}{direct:>7.2f} s{runner:>7.2f} s{runner - direct:>7.2f} s")


if __name__ == "__main__":
    main()
