"""The commands of docs/how-to/use-in-ci.md, on a small store in a Git repository."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT, journal_store
from tests.support.trial import Trial
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

PAGE = (ROOT / "docs/how-to/use-in-ci.md").read_text()
DESCRIPTION = """\
run: exec python3 -S $HERE/store.py
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: ""}
    write: {request: "PUT /{key}", body: "{value}"}
    delete: {request: "DELETE /{key}"}
"""
CAMPAIGN = """\
systems: store.yaml
replicas: 1
workloads: register
faults: {kill: {target: n1, at_seconds: [1.5], for_seconds: 0.2}}
clients: {concurrency: 4, rate_per_second: 300}
duration_seconds: 2
recovery_seconds: 5
"""
FINDING = """\
name: ours
description: 'lost write: reproduced in 2 of 4 runs'
systems: ../../../store.yaml
replicas: 1
workloads:
  register: {single_write: 1}
faults:
  a replica is killed:
  - kill: {at_seconds: [1], for_seconds: 0.2}
duration_seconds: 2
recovery_seconds: 3
seeds: [5, 8]
expect:
  violation: [lost write]
until_violation: true
"""


class Project:
    """A repository with the store, in which commands run as in a user's shell."""

    def __init__(self, directory: Path) -> None:
        require_networks()
        self.root = directory / "project"
        self.root.mkdir()
        self.environment = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "TMPDIR": str(Trial(directory).state),
            "GIT_CONFIG_GLOBAL": os.devnull,
        }
        shutil.copy(journal_store.__file__, self.root / "store.py")
        (self.root / "store.yaml").write_text(DESCRIPTION)
        (self.root / ".gitignore").write_text("results/\n")
        self.shell("git init -q && git config user.name Test && git config user.email test@example.com")

    def shell(self, commands: str, code: int = 0) -> str:
        done = subprocess.run(
            ["sh", "-ec", commands],
            cwd=self.root,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        print(done.stdout, end="")
        assert done.returncode == code, commands
        return done.stdout

    def set(self, name: str, value: float) -> None:
        file = self.root / "store.py"
        file.write_text(re.sub(rf"(?m)^{name} = .*", f"{name} = {value}", file.read_text()))

    def commit(self, subject: str) -> None:
        self.shell(f"git add -A && git commit -q --allow-empty -m '{subject}'")

    def night(self, runs: int, code: int) -> str:
        """Continue the search with only the directory that the workflow caches."""
        for path in self.root.glob("results/*/*"):
            if path.is_dir() and not path.name.endswith("-explore"):
                shutil.rmtree(path)
        return self.shell(f"rashomon explore ours.yaml --runs {runs} --jobs 1", code)

    def explanation(self) -> str:
        """Return the set-up, the steps and the proof with which the search explains its finding."""
        (summary,) = self.root.glob("results/ours/*-explore/summary.md")
        (text,) = re.findall(r"(?s)\*\*Version:.*?\*\*Recurrence:", summary.read_text())
        return text


def test_a_bug_is_found_accepted_and_fixed_and_then_guards_pull_requests(tmp_path):
    project = Project(tmp_path)
    (project.root / "ours.yaml").write_text(CAMPAIGN)
    project.set("FORGETS_WRITES", True)
    (check,) = re.findall(r"run: (rashomon run findings/.*)", PAGE)

    assert "new: finding 1, lost write" in project.night(runs=1, code=1)
    explanation = project.explanation()
    assert "seen before: finding 1, lost write" in project.night(runs=1, code=1)
    assert project.explanation() == explanation

    project.shell("mkdir findings && cp results/ours/*-explore/finding-1.yaml findings/lost-write.yaml")
    entry = "accept: [{finding: findings/lost-write.yaml, reason: Ticket 17.}]"
    (project.root / "store.yaml").write_text(f"{DESCRIPTION}{entry}\n")
    assert "Reason: Ticket 17." in project.night(runs=2, code=0)

    project.set("FORGETS_DELETES", True)
    assert re.findall(r"new: finding \d+, ([^:\n]*)", project.night(runs=2, code=1)) == ["resurrected key"]

    project.set("FORGETS_DELETES", False)
    (project.root / "store.yaml").write_text(DESCRIPTION)
    project.commit("Keep deletes, and no longer accept the loss")
    project.set("FORGETS_WRITES", False)
    project.commit("Keep writes")
    assert re.search(r"(\d+) of \1 conclusive repeats", project.shell(check))

    project.shell("git revert --no-edit HEAD")
    assert "violation (expected: valid): A write was lost" in project.shell(check, code=1)
    assert "<failure" in (project.root / "results/regressions/junit.xml").read_text()


def test_a_killed_search_keeps_the_explanation_of_its_finding(tmp_path):
    project = Project(tmp_path)
    (project.root / "ours.yaml").write_text(CAMPAIGN)
    project.set("FORGETS_WRITES", True)

    def has_finding():
        states = project.root.glob("results/ours/*-explore/explore-real.json")
        return any(json.loads(state.read_text())["findings"] for state in states)

    command = [sys.executable, "-m", "rashomon", "explore", "ours.yaml", "--jobs", "1"]
    with subprocess.Popen(command, cwd=project.root, env=project.environment) as search:
        try:
            wait_for(has_finding, 300)
        finally:
            search.kill()
    project.set("FORGETS_WRITES", False)
    project.night(runs=1, code=1)
    summary = max(project.root.glob("results/ours/*-explore/summary.md")).read_text()
    assert re.search(r"acknowledged the write of \d+", summary) and "kill n1" in summary


def test_the_recipe_for_git_bisect_finds_a_bug_that_shows_in_half_of_its_runs(tmp_path):
    """Commit 8, which Git tests first, does not start. Only the last commit has the finding and the description."""
    project = Project(tmp_path)
    project.set("SHARE_OF_BUGGY_RUNS", 0.5)
    (project.root / "Makefile").write_text("all:\n")
    (project.root / "store.yaml").unlink()
    project.commit("the release")
    project.shell("git tag v1.0")
    source = (project.root / "store.py").read_text()
    for number in range(1, 17):
        (project.root / "store.py").write_text(f"{source}# {number}\n" if number != 8 else "import missing\n")
        project.set("FORGETS_WRITES", number >= 4)
        if number == 16:
            (project.root / "store.yaml").write_text(DESCRIPTION)
            (project.root / "findings").mkdir()
            (project.root / "findings/lost-write.yaml").write_text(FINDING)
        project.commit(f"change {number}")

    (recipe,) = re.findall(r"```shell\n([^`]*git bisect run[^`]*)```", PAGE)
    (project.root / "Makefile").write_text("uncommitted:\n")
    output = project.shell(recipe)

    guilty = project.shell("git rev-parse ':/change 4'").strip()
    assert f"{guilty} is the first bad commit" in output
    bad_commits = [step for step in output.split("running ") if "Exit code 1" in step]
    assert any(step.count("regressions 1/1") > 1 for step in bad_commits), "the bug showed in every run"
    assert project.shell("git status --short && git log -1 --format=%s") == " M Makefile\nchange 16\n"
