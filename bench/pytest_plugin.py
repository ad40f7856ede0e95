"""Measures what the pytest plugin costs in a test run that does not use it.

    python bench/pytest_plugin.py

This runs pytest on one trivial test, alternately with and without the plugin, and compares the CPU time inside
`pytest.main`. Other plugins are not loaded. If Rashomon is installed from a wheel, the plugin is loaded through its entry
point, so that the result includes the time in which pytest reads the list of the package's files.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
from importlib.metadata import entry_points
from pathlib import Path

ROUNDS = 21
PLUGIN = "rashomon.pytest_plugin"
PROGRAM = """
import importlib.metadata, sys, time, pytest
plugin, mode = sys.argv[1:]
ours = [dist for dist in importlib.metadata.distributions() if mode == "entry point" and dist.name == "rashomon"][:1]
importlib.metadata.distributions = lambda: ours
began = time.process_time()
code = pytest.main(["-q", "-p", "no:cacheprovider", *(["-p", plugin] if mode == "-p" else [])])
assert code == 0 and (plugin in sys.modules) == (mode != "without")
print(time.process_time() - began)
"""


def milliseconds(directory: str, mode: str) -> float:
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    command = [sys.executable, "-c", PROGRAM, PLUGIN, mode]
    output = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=True).stdout
    return 1000 * float(output.splitlines()[-1])


def main() -> None:
    mode = "entry point" if entry_points(group="pytest11", name=PLUGIN) else "-p"
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "test_nothing.py").write_text("def test_nothing():\n    pass\n")
        pairs = [(milliseconds(directory, "without"), milliseconds(directory, mode)) for _ in range(ROUNDS)]
    without, with_plugin = (statistics.median(times) for times in zip(*pairs, strict=True))
    cost = statistics.median(loaded - plain for plain, loaded in pairs)
    print(
        f"without the plugin: {without:.0f} ms; with it ({mode}): {with_plugin:.0f} ms; median difference: {cost:.1f} ms"
    )


if __name__ == "__main__":
    main()
