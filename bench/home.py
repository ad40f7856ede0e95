"""Measures the home page of `rashomon serve` with many runs.

    python bench/home.py
    python bench/home.py --runs 10000

The results directory consists of copies of two simulated runs, in 20 campaigns and with different seeds and times. The
server runs in a separate process. The baseline is what a page without a cache would have to do for each request: read
the summary of every run. If Chromium is installed, the benchmark also measures the time until the browser has drawn the
page, next to the time for a plain listing of the campaigns. All figures are wall-clock times.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import requests

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.harness.report.summary import read_listed_run
from rashomon.harness.runs.run import NoProgress, run
from tests.support.browser import Browser, find_browser
from tests.support.ports import free_port

CAMPAIGNS = 20
REPETITIONS = 9
SEARCHES = ("paxos", "lost write", "seed 17", "campaign-3 violation", "nothing like this")
SEARCH_IN_BROWSER = """new Promise((done) => {
  const field = document.querySelector("[name=q]");
  const began = performance.now();
  const drawn = () => requestAnimationFrame(() => setTimeout(() => done((performance.now() - began) / 1000)));
  new MutationObserver(drawn).observe(document.querySelector("main"), { childList: true });
  field.value = %s;
  field.dispatchEvent(new Event("input", { bubbles: true }));
})"""


def write_results(scratch: Path, count: int) -> Path:
    cases = load_campaign(find_campaign(Path("lost-write")), Overrides(cluster="simulated"))
    samples = [run(case, scratch / f"sample-{n}", NoProgress(), threading.Event()) for n, case in enumerate(cases)]
    for number in range(count):
        sample, seed = samples[number % len(samples)], number % 97
        started = datetime.now(UTC) - timedelta(minutes=10 * (count - number))
        directory = scratch / "results" / f"campaign-{number // 2 % CAMPAIGNS}" / f"{started:%Y%m%dT%H%M%S}-seed-{seed}"
        shutil.copytree(sample.directory, directory, ignore=shutil.ignore_patterns("report.html", "trace.jsonl"))
        changes = {"seed": seed, "case": sample.case.replace("seed 1", f"seed {seed}"), "started": started.isoformat()}
        (directory / "results.json").write_text(json.dumps(sample.as_json() | changes))
        for path in (directory / "results.json", directory):
            os.utime(path, (started.timestamp(),) * 2)
    return scratch / "results"


@contextmanager
def serving(results: Path) -> Iterator[str]:
    """Start `rashomon serve`, and yield its URL."""
    port = free_port()
    program = "from rashomon.cli.main import main; main()"
    command = [sys.executable, "-u", "-c", program, "serve", str(results), "--port", str(port)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout is not None and server.stdout.readline()
            yield f"http://127.0.0.1:{port}/"
        finally:
            server.terminate()


def seconds_of(action: Callable[[], object]) -> float:
    began = time.perf_counter()
    action()
    return time.perf_counter() - began


def load_until(url: str, text: str, scan: str = "yes") -> None:
    """Request a page until it contains `text`."""
    while True:
        response = requests.get(url, headers={"X-Rashomon-Scan": scan}, timeout=60)
        response.raise_for_status()
        if text in response.text:
            return


def seconds_to_draw(browser: Browser, url: str) -> list[float]:
    """Open a page repeatedly, and return the times from the start of the navigation until the page was drawn."""
    times = []
    for _ in range(REPETITIONS):
        browser.open(url)
        times.append(browser.evaluate("performance.now()") / 1000)
    return times


def measure(scratch: Path, results: Path) -> Iterator[tuple[str, list[float]]]:
    """Yield the name and the times of each measurement."""
    any_row, complete = 'class="entry ', 'class="tiles"'
    with serving(results) as url:
        first_rows = seconds_of(partial(load_until, url, any_row))
        yield "no cache: first rows", [first_rows]
        yield "no cache: all rows", [first_rows + seconds_of(partial(load_until, url, complete))]
        load_until(url, complete)
    restarts = []
    for _ in range(3):
        with serving(results) as url:
            restarts.append(seconds_of(partial(load_until, url, complete)))
    yield "warm cache: first request to a new server", restarts
    with serving(results) as url:
        load_until(url, complete)
        yield "warm cache: later requests", [seconds_of(partial(load_until, url, complete)) for _ in range(REPETITIONS)]
        yield "search", [seconds_of(partial(load_until, f"{url}?q={q}", complete, "no")) for q in SEARCHES * 3]
        if executable := find_browser():
            with Browser(executable, scratch / "browser") as browser:
                yield "in Chromium: plain directory listing drawn", seconds_to_draw(browser, f"{url}?files")
                yield "in Chromium: home page drawn", seconds_to_draw(browser, url)
                searches = [browser.evaluate(SEARCH_IN_BROWSER % json.dumps(q)) for q in SEARCHES * 3]
                yield "in Chromium: key press to drawn search result", searches


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=2000, help="the number of runs (default: 2000)")
    count = parser.parse_args().runs
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        results = write_results(Path(scratch), count)
        baseline = seconds_of(lambda: [read_listed_run(directory) for directory in results.glob("*/*")])
        print(f"{f'{count:,} runs':<48}{'median':>10}{'slowest':>11}{'of baseline':>13}")
        print(f"{'baseline: read every summary':<48}{baseline * 1000:>7.0f} ms")
        for name, times in measure(Path(scratch), results):
            median = statistics.median(times)
            print(
                f"{name:<48}{median * 1000:>7.0f} ms{max(times) * 1000:>8.0f} ms{median / baseline:>13.2f}", flush=True
            )


if __name__ == "__main__":
    main()
