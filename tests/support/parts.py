"""Runs the tests of `make test` in three pytest processes, each of which collects only a part of the test files:

    python -m tests.support.parts PYTEST_ARGUMENTS

With xdist, every worker would collect all files and send each result to a controller. For thousands of short tests, that is a
large share of the time. The output has the form of `pytest --quiet`: the progress, the failures, and a line with the totals.
"""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import tempfile
import time
import zlib
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import pytest

PARTS = 3
"""Some tests wait, so there are more parts than two cores."""
_SUMMARY = re.compile(r"^(?:=+ )?(no tests ran|\d+ \w+(?:, \d+ \w+)*) in [\d.]+s", re.MULTILINE)


def part_of(file: Path) -> int:
    """Return the part of a test file, counting from 0."""
    return zlib.crc32(f"{file.parent.name}/{file.name}".encode()) % PARTS


def main(arguments: Sequence[str]) -> int:
    """Run all parts, and return the exit code that one pytest process would have."""
    # Ctrl-C reaches the parts too, and they need time to remove their clusters. Unlike SIG_IGN, a handler is not inherited.
    signal.signal(signal.SIGINT, lambda *_: None)
    with tempfile.TemporaryDirectory() as directory:
        files = [Path(directory, str(part)) for part in range(PARTS)]
        processes = [_start(part, arguments, file) for part, file in enumerate(files)]
        while any(process.poll() is None for process in processes):
            time.sleep(0.5)
            print(f". [{sum(map(_percentage, files)) // PARTS:3}%]", flush=True)
        outputs = [file.read_text("utf-8", "replace") for file in files]
    return report([process.wait() for process in processes], outputs)


def report(codes: Sequence[int], outputs: Sequence[str]) -> int:
    """Print the output of the parts that failed, and the totals of all parts. Return the worst exit code."""
    totals: Counter[str] = Counter()
    failures = []
    for part, (code, output) in enumerate(zip(codes, outputs, strict=True)):
        summaries = _SUMMARY.findall(output)
        if code < 0 or not summaries:
            ending = f"was killed by signal {-code}" if code < 0 else f"exited with {code} before its summary"
            print(f"{output}\nPart {part} {ending}. To see in which test, run pytest with -v --part={part}.")
            totals["error"] += 1
            failures.append(pytest.ExitCode.TESTS_FAILED)
            continue
        for count, outcome in re.findall(r"(\d+) (passed|failed|skipped|error)", summaries[-1]):
            totals[outcome] += int(count)
        if code not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
            print(output)
            failures.append(code)
    if totals["error"] > 1:
        totals["errors"] = totals.pop("error")
    print(", ".join(f"{count} {outcome}" for outcome, count in totals.items()))
    return max(failures, default=pytest.ExitCode.OK if totals else pytest.ExitCode.NO_TESTS_COLLECTED)


def _start(part: int, arguments: Sequence[str], file: Path) -> subprocess.Popen[bytes]:
    own_arguments = [re.sub(r"^(--junit-xml=.*)\.xml$", rf"\1-{part}.xml", argument) for argument in arguments]
    command = [sys.executable, "-m", "pytest", f"--part={part}", "--continue-on-collection-errors", *own_arguments]
    with file.open("wb") as output:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)


def _percentage(file: Path) -> int:
    percentages = re.findall(rb"\[ *(\d+)%\]$", file.read_bytes(), re.MULTILINE)
    return max(map(int, percentages), default=0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
