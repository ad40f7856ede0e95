"""A finished search of a project with planted secrets, for tests of the analysis. No cluster is started."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

from rashomon.harness.run_result import GuaranteeTest, RunGuarantees, RunResult
from rashomon.harness.runs.directories import save_system
from rashomon.harness.runs.product_version import product_versions
from rashomon.search.analysis.analysis import Analysis, analyze_search
from rashomon.search.analysis.invocation import with_invocation
from rashomon.search.analysis.summary import SearchSummary, summarize_state
from rashomon.search.real.resume import new_state, save_state
from rashomon.search.real.search import Search
from rashomon.search.real.subject import make_subjects
from rashomon.search.real.trials import RunOutcome, Trial
from tests.support.sample_run import SECOND, Fault, SampleRun
from tests.support.search_runs import KILL_ONE, choice_of, damage, violation

MARKUP = '<img src="planted.png" onerror="document.title = 1"></pre><script>document.title = 2</script>'
SECRETS = ("swordfish", "blue-heron", "hunter22", "header-token-7", "open sesame", "hvs9Xq27LmA0pZt4Rk81Bc")
"""From a configuration, `.env`, a start line, a header, an option, and the server itself."""
_FILES = {
    "store.yaml": """
version: echo Store 1.2.3 build 7
start:
  - {run: python3 store.py --config store.conf --tuning tuning.conf --admin-password hunter22, ports: [8001]}
env_file: .env
options: {fast: false, passphrase: open sesame}
http:
  port: 8001
  headers: {X-Auth-Token: header-token-7}
  operations:
    write: {request: "PUT /{key}", body: "{value}"}
    read: {request: "GET /{key}", result: ""}
""",
    "store.py": "print('serving')\n",
    "store.conf": "port 8001\nmasterauth swordfish\n",
    "tuning.conf": "fsync never  # ask Ann\n",
    ".env": "CLUSTER=blue-heron\nWORKERS=4\n",
}
_ERROR = f"ValueError: {MARKUP} {' '.join(SECRETS)}"
_TRACE = f'Traceback (most recent call last):\n  File "store.py", line 9, in load\n{_ERROR}\n'


def summary_of(search: Search) -> SearchSummary:
    """Return the summary of a search, without the remarks of an invocation."""
    summary = summarize_state(search.state, {number: subject.name for number, subject in enumerate(search.subjects)})
    return replace(with_invocation(summary, search, 0, 0), remarks=(), untried=())


class StagedSearch:
    """A search to which tests add runs. Each entry of `options` is one system."""

    def __init__(self, project: Path, *options: dict[str, object]) -> None:
        for name, text in _FILES.items():
            (project / name).write_text(text)
        description = str(project / "store.yaml")
        subjects = make_subjects([{"name": "store", "systems": {description: own}} for own in options or [{}]])
        self.search = Search(subjects, new_state(subjects, 1))
        self.results = project / "results"
        self.directory = self.results / "store" / "20270101T000000-explore"
        self.directory.mkdir(parents=True)

    def add_valid_run(self, subject: int = 0) -> Path:
        run = self._write_run(violation=False)
        held = GuaranteeTest(guarantee="reads are current", faults="crash", outcome="held", detail="7 writes")
        guarantees = RunGuarantees(names=["reads are current"], tests=[held])
        self._record(subject, RunOutcome("valid", "fine", str(run), [], guarantees=guarantees))
        return run

    def add_stale_read(self, subject: int = 0, cause: str = "") -> Path:
        """Add a run whose keys have markup. `cause` is the end of its headline."""
        run = self._write_run(violation=True)
        results = json.loads((run / "results.json").read_text().replace('"k0.', json.dumps(MARKUP)[:-1]))
        for finding in results["checks"][0]["findings"]:
            finding["key"] = MARKUP
            finding["explanation"] = {"summary": "", "messages": [], "lines": [], "cause": cause}
        (run / "results.json").write_text(json.dumps(results))
        self._record(subject, violation(damage("stale read", "crash", cause=cause and "own copy"), folder=str(run)))
        return run

    def add_crash(self) -> Path:
        """Add a run in which n1 logs markup and all secrets, and crashes."""
        run = self._write_run(violation=False)
        sentence = f"n1 crashed.\nAt 1.5 s, n1 crashed: exit code 1; last output: {_ERROR}."
        finding = {"anomaly": "replica crashed", "sentence": sentence, "prefix_end": 2 * SECOND}
        results = json.loads((run / "results.json").read_text())
        results["checks"].insert(0, {"checker": "liveness", "verdict": "violation", "findings": [finding]})
        (run / "results.json").write_text(json.dumps(results))
        (run / "logs" / "n1.log").write_text(f"starting\n{_TRACE}")
        outcome = violation(damage("replica crashed", "crash"), folder=str(run), sentences={0: sentence})
        self._record(0, outcome)
        return run

    def add_run(self, result: RunResult) -> None:
        """Add a run that has been executed, with its own damage."""
        self._record(0, violation(*result.guarantees.damage, folder=str(result.directory)))

    def analyze(self) -> Analysis:
        return analyze_search(self.search, summary_of(self.search), self.directory)

    def _write_run(self, violation: bool) -> Path:
        kill = Fault(1, "kill", "n1", ["n1"], SECOND // 2, SECOND)
        run = self.directory.with_name(f"run-{len(self.search.state.runs) + 1}")
        SampleRun(seconds=2, clients=2, keys=1, violation=violation, faults=[kill]).write(run)
        subject = self.search.subjects[0]
        save_system(subject.cases[0], run / "system")
        results = json.loads((run / "results.json").read_text())
        results["versions"] = product_versions(subject.cases[0])
        (run / "results.json").write_text(json.dumps(results))
        return run

    def _record(self, subject: int, outcome: RunOutcome) -> None:
        options = self.search.subjects[subject].system_options
        choice = choice_of(KILL_ONE, system="store", system_options=options, replicas=1)
        self.search.record(Trial("shape", subject, choice, "a replica is killed"), outcome)
        save_state(self.directory, self.search.state, self.search.subjects)
