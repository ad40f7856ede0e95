"""Real replicas that crash or stop responding for good are a violation, and every output file reports it."""

from __future__ import annotations

import json
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from inline_snapshot import snapshot

from tests.support.manual import example
from tests.support.snapshots import wording

pytestmark = pytest.mark.slow

PROTOCOLS = """
    from pathlib import Path

    from rashomon.node.protocols.multi_paxos import MultiPaxos


    class Crashes(MultiPaxos):
        got = 0

        def on_request(self, request):
            self.got += 1
            assert self.got < 20, "index out of bounds"
            super().on_request(request)


    class Stuck(MultiPaxos):
        got = 0

        def on_request(self, request):
            self.got += 1
            stuck = Path(__file__).with_name("stuck")  # for all replicas: another one may come to lead
            if self.got == 20:
                stuck.touch()
            if not stuck.exists():
                super().on_request(request)
"""
PROGRAM = """
    import os
    import sys
    from http.server import ThreadingHTTPServer

    from dictionary import Dictionary, Server


    class Exits(Dictionary):
        def command(self, place):
            return [sys.executable, __file__, str(place.port)]


    class Impatient(Server):
        writes = 0

        def do_PUT(self):
            Impatient.writes += 1
            if Impatient.writes == 10:
                print("panic: too many writes", flush=True)
                os._exit(2)
            super().do_PUT()


    if __name__ == "__main__":
        ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Impatient).serve_forever()
"""


def run_campaign(
    directory: Path, module: str, system: str, **entry: object
) -> tuple[int, str, dict[str, Any], ElementTree.Element]:
    """Run a system of this module on a local cluster. Returns exit code, output, results and JUnit's test suite."""
    (directory / "mine.py").write_text(textwrap.dedent(module), "utf-8")
    campaign = {
        "systems": f"mine:{system}",
        "replicas": 3,
        "duration_seconds": 4,
        "recovery_seconds": 8,
        "clients": {"concurrency": 10, "rate_per_second": 100},
        **entry,
    }
    (directory / "mine.yaml").write_text(json.dumps(campaign), "utf-8")
    command = [sys.executable, "-m", "rashomon", "run", "mine.yaml"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=200, check=False)
    (results,) = directory.glob("results/mine/*/results.json")
    suite = ElementTree.parse(directory / "results/mine/junit.xml").getroot()[0]
    return done.returncode, done.stdout + done.stderr, json.loads(results.read_text("utf-8")), suite


@pytest.mark.long
@pytest.mark.parametrize(
    ("system", "anomaly", "sentence"),
    [
        ("Crashes", "replica crashed", snapshot("AssertionError: index out of bounds")),
        ("Stuck", "no progress", snapshot("No operation succeeded within 8 s after everything was healed")),
    ],
)
def test_replicas_that_crash_or_never_respond_again_are_a_violation(
    tmp_path: Path, system: str, anomaly: str, sentence: str
) -> None:
    code, output, results, suite = run_campaign(tmp_path, PROTOCOLS, system)
    assert code == 1, output
    assert snapshot("violation (expected: valid)") in wording(output) and f"{anomaly}: " in output
    assert (results["verdict"], results["as_expected"]) == ("violation", False)
    findings = [finding for check in results["checks"] for finding in check["findings"]]
    assert {finding["anomaly"] for finding in findings} == {anomaly}
    assert sentence in wording(findings[0]["sentence"])
    assert suite.get("failures") == "1"
    report = next(tmp_path.glob("results/mine/*/report.html"))
    assert anomaly in report.read_text("utf-8")


@pytest.mark.long
def test_a_program_that_knows_nothing_of_rashomon_may_crash_too(tmp_path: Path) -> None:
    dictionary = example("how-to/write-a-client.md", "dictionary.py")
    (tmp_path / "dictionary.py").write_text(dictionary, "utf-8")
    code, output, results, _ = run_campaign(
        tmp_path, PROGRAM, "Exits", workloads={"register": {"cas": 0}}, replicas=1, minimum_operations=1
    )
    assert code == 1, output
    assert results["verdict"] == "violation"
    sentences = [finding["sentence"] for check in results["checks"] for finding in check["findings"]]
    assert snapshot("n1 crashed: exit code 2; last output: panic: too many writes") in wording("\n".join(sentences))
