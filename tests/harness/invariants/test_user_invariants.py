"""A user's protocol brings its own invariants, and a bug in them is never blamed on the protocol or the harness."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import Invariants, Protocol
from rashomon.harness.invariants.declaration import InvariantsBug, invariants_of
from rashomon.harness.invariants.raft import RaftInvariants
from rashomon.harness.invariants.recorded_actions import check_recorded_actions
from rashomon.node.action_log import ActionLog
from rashomon.node.protocol import Message, Outcome, Record, Request
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.raft import Raft
from rashomon.simulation.explore.simulate_and_check import findings_of
from rashomon.simulation.simulator.run import SimulationResult, simulate
from tests.support import manual
from tests.support.simulations import digest, simulated_spec
from tests.support.snapshots import message_matches
from tests.support.tiers import first_is_fast


class UserRaft(Raft):
    """Each test sets its `invariants_class`."""


SPEC = simulated_spec(system={"name": f"{__name__}:UserRaft"}, duration_seconds=0.3)


def simulate_with(declared: object) -> SimulationResult:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(UserRaft, "invariants_class", declared)
        return simulate(SPEC, trace=True)


class OneVote(Invariants):
    def setup(self) -> None:
        self.votes: dict[tuple[str, int], str] = {}

    def on_record(self, replica: str, record: Record) -> None:
        if record["type"] == "term" and record["voted"]:
            first = self.votes.setdefault((replica, record["term"]), record["voted"])
            if first != record["voted"]:
                self.violated("one vote in a term", f"{replica} votes for {first} and {record['voted']}", replica)


class NoReplies(Invariants):
    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        self.violated("nobody replies", f"{replica} replies", replica)


@pytest.mark.slow
def test_invariants_that_hold_report_nothing() -> None:
    assert simulate_with(OneVote).invariant_violations == []


@pytest.mark.slow
@pytest.mark.parametrize("declared", first_is_fast([NoReplies, f"{__name__}:NoReplies"]), ids=["class", "path"])
def test_a_violation_is_reported_once(declared: object) -> None:
    (violation,) = simulate_with(declared).invariant_violations
    assert (violation.invariant, violation.sentence) == ("nobody replies", f"{violation.replicas[0]} replies")


def test_a_subclass_inherits_the_invariants() -> None:
    assert invariants_of(UserRaft) is RaftInvariants


@pytest.mark.parametrize("name", sorted(PROTOCOLS.paths))
def test_the_declarations_of_built_in_protocols_are_valid(name: str) -> None:
    assert issubclass(invariants_of(PROTOCOLS[name]), Invariants)


@pytest.mark.slow
def test_invariants_cannot_change_the_run() -> None:
    class Destructive(Invariants):
        received_messages = frozenset({"appended"})

        def on_receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
            message.clear()

        def on_request(self, replica: str, request: Request) -> None:
            request.operation["key"] = "other"

    assert digest(simulate_with(Destructive)) == digest(simulate_with(None))


@pytest.mark.long
@pytest.mark.parametrize("error", [KeyError("term"), AssertionError(), SystemExit(1)], ids=repr)
@pytest.mark.parametrize(
    "method", ["setup", "on_start", "on_record", "on_message", "on_receive", "on_request", "on_reply", "executed"]
)
def test_an_exception_is_a_bug_in_the_invariants(method: str, error: BaseException) -> None:
    def fail(*arguments: Any) -> None:
        raise error

    types = {"appended"}
    buggy = type("Buggy", (Invariants,), {method: fail, "messages": types, "received_messages": types})
    expected = (
        rf"invariants of UserRaft: Buggy.{method} raised {type(error).__name__}.*test_user_invariants.py, line \d+"
    )
    with pytest.raises(InvariantsBug, match=expected):
        simulate_with(buggy)


class ExtendsRaft(RaftInvariants):
    def on_record(self, replica: str, record: Record) -> None:
        super().on_record(replica, record)
        record["missing"]


class PassesList(Invariants):
    def on_request(self, replica: str, request: Request) -> None:
        self.violated("a rule", "a sentence", [replica])  # type: ignore[arg-type]


class MessagesAsString(Invariants):
    messages = "vote"  # type: ignore[assignment]


class NoMessages(Invariants):
    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None: ...


class Yields(Invariants):
    def on_record(self, replica: str, record: Record) -> Iterator[str]:  # type: ignore[override]
        yield "a violation"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("declared", "explanation"),
    [
        (ExtendsRaft, "KeyError"),
        (PassesList, "are strings"),
        (MessagesAsString, snapshot("must be a set")),
        (NoMessages, snapshot("never be called")),
        (Yields, "never run"),
        (type("Misspelled", (Invariants,), {"on_answer": print, "__module__": __name__}), "Misspelled.on_answer"),
        (Protocol, snapshot("must be a subclass")),
        ("OneVote", snapshot("must be a subclass")),
        ("no_such_module:OneVote", "cannot import"),
    ],
)
def test_other_bugs_are_bugs_in_the_invariants(declared: object, explanation: str) -> None:
    with pytest.raises(InvariantsBug, check=message_matches(explanation)):
        simulate_with(declared)


def test_invariants_under_a_similar_attribute_are_not_ignored() -> None:
    with pytest.raises(InvariantsBug, match="`invariants_class`"):
        invariants_of(type("Mine", (UserRaft,), {"invariants": OneVote}))


@pytest.mark.slow
def test_shrinking_does_not_treat_a_bug_in_the_invariants_as_a_run_without_findings(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(UserRaft, "invariants_class", PassesList)
    with pytest.raises(InvariantsBug):
        findings_of(SPEC, stop_at_violation=True)


def test_recorded_actions_are_checked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = {"n1": tmp_path / "n1"}
    log = ActionLog(files["n1"])
    for candidate in ("n2", "n3"):
        log.append({"type": "term", "term": 1, "voted": candidate})
        log.flush()
    log.close()
    monkeypatch.setattr(UserRaft, "invariants_class", OneVote)
    (violation,) = check_recorded_actions(SPEC, UserRaft, files, 2**63).violations
    assert violation.invariant == "one vote in a term"
    assert violation.sentence == snapshot("n1 votes for n2 and n3")
    monkeypatch.setattr(UserRaft, "invariants_class", ExtendsRaft)
    with pytest.raises(InvariantsBug):
        check_recorded_actions(SPEC, UserRaft, files, 2**63)


# ---- the example of docs/how-to/write-an-extension.md, through the commands

RULE = "a read sees all acknowledged writes"
BUG = "a bug in the invariants of CheckedCopies: CopiesInvariants.on_message raised KeyError: 'cuont' (checked.py, line"
LOCAL = "cluster: local\nduration_seconds: 2\nchecks: {checkers: [invariants]}"


@pytest.fixture
def example(tmp_path: Path) -> Path:
    protocol, invariants = (
        manual.example("how-to/write-an-extension.md", title) for title in ("copies.py", "checked.py")
    )
    campaign = manual.example("how-to/write-an-extension.md", "copies.yaml").replace(
        "copies:Copies", "checked:CheckedCopies"
    )
    (tmp_path / "copies.py").write_text(protocol, "utf-8")
    (tmp_path / "checked.py").write_text(invariants, "utf-8")
    (tmp_path / "copies.yaml").write_text(f"{campaign}duration_seconds: 4\n", "utf-8")
    return tmp_path


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text("utf-8")
    assert old in text
    path.write_text(text.replace(old, new), "utf-8")


def rashomon(command: str, directory: Path, exit_code: int) -> str:
    arguments = [sys.executable, "-m", "rashomon", *command.split()]
    done = subprocess.run(arguments, cwd=directory, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == exit_code, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


@pytest.mark.long
def test_the_example_finds_the_bug_of_the_protocol(example: Path) -> None:
    edit(example / "copies.yaml", "replicas: 3", "replicas: 3\nchecks: {checkers: [invariants]}")
    assert RULE in rashomon("run copies.yaml", example, 1)
    assert RULE in rashomon("replay results/latest", example, 1)
    shrunk = rashomon("shrink results/latest", example, 0)
    assert "INVARIANT VIOLATED: see below" in shrunk
    assert f'This violates the invariant "{RULE}".' in shrunk
    assert RULE in rashomon("explore copies.yaml --runs 4 --jobs 2", example, 1)


@pytest.mark.long
def test_the_example_accepts_the_fixed_protocol(example: Path) -> None:
    edit(example / "copies.py", "in self.machine.queries:", 'in self.machine.queries and self.io.id == "n1":')
    rashomon("explore copies.yaml --runs 10 --jobs 1", example, 0)


@pytest.mark.long
def test_a_restart_by_the_liveness_test_is_explained(example: Path) -> None:
    edit(example / "copies.yaml", "faults: partition", "faults: none")
    edit(example / "copies.yaml", "checked:CheckedCopies", "copies:Copies\nseeds: [1]")  # with this seed, n1 is not hit
    edit(example / "copies.py", "in self.machine.queries:", 'in self.machine.queries and self.io.id == "n1":')
    edit(example / "copies.py", 'progresses_with = "all"', 'progresses_with = "majority"')
    # Like a protocol that keeps no log: its position says nothing about its state.
    edit(example / "copies.py", "len(self.writes), self.machine.digest()", "0, self.machine.digest()")
    output = " ".join(rashomon("run copies.yaml", example, 1).split())
    assert "had a different state after a restart than before it" in output
    assert "This restart was not a fault of the campaign." in output
    assert 'set `progresses_with = "all"`' in output


@pytest.mark.long
def test_all_commands_report_a_bug_in_the_example(example: Path) -> None:
    edit(example / "checked.py", '"count"', '"cuont"')
    for command in ("run copies.yaml", "explore copies.yaml --runs 4 --jobs 2"):
        output = rashomon(command, example, 4)
        assert BUG in output
        assert "Traceback" not in output


@pytest.mark.long
@pytest.mark.parametrize(
    ("key", "exit_code", "expected"), [("count", 1, RULE), ("cuont", 4, BUG)], ids=["violation", "bug"]
)
def test_the_example_on_local_processes(example: Path, key: str, exit_code: int, expected: str) -> None:
    edit(example / "checked.py", '"count"', f'"{key}"')
    edit(example / "copies.yaml", "duration_seconds: 4\n", "")
    edit(example / "copies.yaml", "cluster: simulated", LOCAL)
    edit(example / "copies.yaml", "faults: partition", "faults: none")
    edit(example / "checked.py", "< len(self.acknowledged)", "<= len(self.acknowledged)")  # needs no lucky timing
    assert expected in rashomon("run copies.yaml", example, exit_code)
