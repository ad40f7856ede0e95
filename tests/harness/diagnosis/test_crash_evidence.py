"""The files that a run keeps for a finding, and what the finding says about them."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding, KeptFiles, MessageExplanation, ReplicaExit
from rashomon.checking.history.faults import RecordedInjection
from rashomon.cli.output.story import print_crash_evidence
from rashomon.cli.output.terminal import console
from rashomon.harness.clusters.disks import restart_files
from rashomon.harness.diagnosis.crash_evidence import with_crash_evidence
from rashomon.harness.systems.place import Programs
from rashomon.secrets.redact import reread_environment

SECOND = 10**9
CRASH = Finding(
    "liveness", "replica crashed", "n1 crashed.", prefix_end=100 * SECOND, replica_exit=ReplicaExit("n1", "")
)


class KilledReplica:
    """Kill number N is at 10 N seconds."""

    def __init__(self, directory):
        self.run = directory
        self.folder = directory / "n1"
        self.folder.mkdir()
        self.programs = Programs({"run": ["sh", "-c", 'echo "$ME"; cat log']}, {"ME": "n1 $x'"}, self.folder)
        self.archive = restart_files.RestartArchive()
        self.faults = []

    def kill(self, content, **partial):
        (self.folder / "log").write_bytes(content)
        number = len(self.faults) + 1
        time = 10 * number * SECOND
        rows = [{"replica": "n1", "file": "log", **partial}]
        self.faults.append(RecordedInjection(number, "kill", time, healed_at=time, targets=["n1"], measurements=rows))
        self.archive.add(number, "n1", self.programs)

    def evidence(self, finding=CRASH):
        check = CheckResult(finding.checker, "violation", "", [finding])
        return with_crash_evidence([check], self.faults, self.archive, self.run)[0].findings[0].crash

    def unpacked(self, kept):
        subprocess.run(["tar", "xzf", kept.archive], cwd=self.run, check=True)
        return self.run / kept.path


@pytest.fixture
def replica(tmp_path):
    return KilledReplica(tmp_path)


def loss(*seconds):
    return Finding("linearizable", "lost write", "gone", operations=[{"call": time * SECOND} for time in seconds])


@pytest.mark.slow
def test_a_failed_start_keeps_the_files_of_its_restart_and_a_working_command(replica):
    (replica.folder / "empty").mkdir()
    (replica.folder / "link").symlink_to("log")
    content = b"a" + bytes(2**21) + b"b" + bytes(2**21)
    replica.kill(b"first")
    replica.kill(content)
    (replica.folder / "log").write_text("repaired")
    (kept,) = replica.evidence().kept
    directory = replica.unpacked(kept)
    assert subprocess.check_output(["sh", "-c", kept.command], cwd=directory) == b"n1 $x'\n" + content
    assert sorted(path.name for path in directory.iterdir()) == ["empty", "log"]
    assert directory.parent.stat().st_mode & 0o077 == (replica.run / kept.archive).stat().st_mode & 0o077 == 0
    assert kept.remarks == snapshot(["Symbolic links are left out: link."])


@pytest.mark.slow
def test_a_loss_keeps_the_first_and_the_last_restart_between_its_write_and_its_read(replica):
    replica.kill(b"a", left="torn", start=4096, end=5000)
    for _ in range(3):
        replica.kill(b"a")
    replica.kill(b"a", left="zeros", start=1, end=2)
    evidence = replica.evidence(loss(15, 45))
    assert [files.path for files in evidence.kept] == ["crashes/2-n1", "crashes/4-n1"]
    assert evidence.states == snapshot(
        ["kill #1 left n1's log cut off in an append, after 4,096 of 5,000 bytes. This state was seen on ext4 and XFS."]
    )


@pytest.mark.slow
@pytest.mark.parametrize(("key", "listed"), [("k2", "delete of k2"), ("k9", "delete of k1, delete of k2 and 1 more")])
def test_a_loss_names_the_entries_that_the_first_power_loss_after_its_write_has_undone(replica, key, listed):
    for names in (["early"], ["k1", "k2", "k3"], ["late"]):
        replica.kill(b"a")
        replica.faults[-1].description = "n1, power fails"
        replica.faults[-1].measurements = [
            {"replica": "n1", "file": name, "entry": f"delete of {name}"} for name in names
        ]
    finding = loss(15, 35)
    finding.operations[0]["key"] = key
    (state,) = replica.evidence(finding).states
    assert state.startswith(f"kill #2 undid n1's {listed}. ")


def test_a_torn_file_that_has_replaced_another_is_not_blamed_on_ext4(replica):
    replica.kill(b"a", left="torn", start=4096, end=5000, is_replacement=True)
    (state,) = replica.evidence().states
    assert "ext4 prevents it" in state
    assert "was seen on" not in state


@pytest.mark.parametrize("finding", [loss(5, 15), CRASH])
def test_an_emptied_file_that_has_replaced_another_needs_xfs(replica, finding):
    replica.kill(b"", lost_bytes=9, is_replacement=True)
    replica.faults[-1].description = "n1, power fails"
    (state,) = replica.evidence(finding).states
    assert "n1's log" in state and "XFS can lose" in state and "ext4 keeps" in state


@pytest.mark.parametrize("finding", [loss(1, 2), replace(CRASH, replica_exit=ReplicaExit("n2", ""))])
def test_a_finding_that_follows_no_kill_keeps_nothing(replica, finding):
    replica.kill(b"a", left="zeros", start=1, end=2)
    assert replica.evidence(finding) is None
    assert not list(replica.run.glob("crashes*"))


@pytest.mark.parametrize("limit", ["MAX_BYTES", "MAX_TOTAL_BYTES"])
def test_files_beyond_a_limit_are_reported_as_missing(replica, monkeypatch, limit):
    monkeypatch.setattr(restart_files, limit, 2**20)
    replica.kill(b"a" * 2**20)
    replica.kill(b"a")
    first, last = replica.evidence(loss(5, 25)).kept
    assert (first.path, last.path) == ("", "crashes/2-n1")
    assert "1 MiB" in first.remarks[0]


@pytest.mark.slow
def test_the_mount_points_in_a_private_tmp_are_not_kept(replica):
    (temporary := replica.run / "n1.tmp").mkdir()
    (temporary / "a file of the user").touch()
    (temporary / "data").write_text("a")
    replica.programs = replace(replica.programs, temporary=temporary)
    replica.kill(b"a")
    (kept,) = replica.evidence().kept
    assert [path.name for path in (replica.unpacked(kept) / "_outside/tmp").iterdir()] == ["data"]


def test_secrets_are_overwritten_without_moving_other_bytes(replica, monkeypatch):
    monkeypatch.setenv("STORE_TOKEN", "hunter2hunter")
    reread_environment()
    variables = {"password": "abc", "HERE": str(Path.home() / "a b")}
    replica.programs = Programs({"run": ["serve hunter2hunter"]}, variables, replica.folder)
    replica.kill(b"\xffhunter2hunter\xfe")
    (kept,) = replica.evidence().kept
    assert (replica.unpacked(kept) / "log").read_bytes() == b"\xff*************\xfe"
    assert kept.command == "export password='***' HERE=~/'a b'\nserve ***"
    assert kept.remarks == snapshot(["Secrets in log are overwritten with `*`, which can break a checksum."])


def test_the_files_of_a_start_line_are_relative_to_its_project_and_its_variables_stay_private(replica):
    replica.programs = replace(replica.programs, project=Path("/private/project"))
    (replica.folder / "private/project").mkdir(parents=True)
    (replica.folder / "private/project/data").touch()
    replica.kill(b"a")
    (kept,) = replica.evidence().kept
    directory = replica.unpacked(kept)
    assert {str(path.relative_to(directory)) for path in directory.rglob("*")} == {"data", "_outside", "_outside/log"}
    assert "export" not in kept.command


def kept_kills(evidence):
    return [int(files.path.removeprefix("crashes/")[0]) for files in evidence.kept] if evidence else []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("finding", "kills"),
    [
        (loss(20, 40), [2, 4]),
        (loss(15, 16, 35), [2, 3]),
        (loss(35), [3]),
        (replace(loss(), operations=[{"call": 15 * SECOND}, {"call": 25 * SECOND, "return": 35 * SECOND}]), [2, 3]),
        (replace(CRASH, prefix_end=25 * SECOND), [2]),
        (replace(CRASH, prefix_end=None), [5]),
    ],
)
def test_the_restarts_are_those_between_the_last_two_operations_or_else_the_last_before(replica, finding, kills):
    for _ in range(5):
        replica.kill(b"a")
    assert kept_kills(replica.evidence(finding)) == kills


def test_files_are_kept_for_the_first_violation_of_each_anomaly_and_cause(replica):
    replica.kill(b"a")
    explained = replace(CRASH, explanation=MessageExplanation("", [], [], cause_kind="failed start: x"))
    unexplained = replace(CRASH, explanation=MessageExplanation("", [], []))
    checks = [
        CheckResult("c", "unknown", "", [CRASH]),
        CheckResult("c", "violation", "", [CRASH, unexplained, explained]),
    ]
    checks = with_crash_evidence(checks, replica.faults, replica.archive, replica.run)
    assert [kept_kills(finding.crash) for check in checks for finding in check.findings] == [[], [1], [], [1]]


@pytest.mark.slow
def test_the_nearest_partly_written_file_on_each_side_of_the_write_is_described(replica):
    for _ in range(4):
        replica.kill(b"a", left="torn", start=1, end=2)
    assert [state[:7] for state in replica.evidence(loss(30, 45)).states] == ["kill #2", "kill #3"]


@pytest.mark.parametrize(
    ("count", "last"), [(4, "kill #1 left"), (5, "The evidence of the faults lists more partly written files.")]
)
def test_four_partly_written_files_are_described(replica, count, last):
    replica.kill(b"a")
    replica.faults[0].measurements = [
        {"replica": "n1", "file": f"log{number}", "left": "torn", "start": 1, "end": 2} for number in range(count)
    ]
    states = replica.evidence().states
    assert (len(states), states[-1].startswith(last)) == (count, True)


def test_files_that_cannot_be_written_leave_a_remark(replica):
    replica.kill(b"a")
    (replica.run / "crashes.tar.gz").mkdir()
    remark = "The files of n1 after fault #1 were not kept: they could not be written (Is a directory)."
    assert replica.evidence().kept == [KeptFiles("n1", 1, remarks=[remark])]


def test_kept_files_name_their_replica_and_their_kill(replica):
    replica.kill(b"a")
    (kept,) = replica.evidence().kept
    assert replace(kept, command="") == KeptFiles("n1", 1, "crashes/1-n1", archive="crashes.tar.gz")


@pytest.mark.slow
def test_the_names_of_a_replica_s_files_are_only_inside_the_archive(replica):
    (replica.folder / "localhost:8000.state").write_text("state")
    replica.kill(b"a")
    (kept,) = replica.evidence().kept
    assert sorted(path.name for path in replica.run.iterdir()) == ["crashes.tar.gz", "n1"]
    assert (replica.unpacked(kept) / "localhost:8000.state").read_text() == "state"


def test_the_path_of_the_files_is_printed_only_if_they_exist(replica, capsys):
    replica.kill(b"1")
    finding = replace(CRASH, crash=replica.evidence())
    for run in (replica.run, replica.run / "copy"):
        print_crash_evidence(console(), finding, run, "")
    assert capsys.readouterr().out == f"files before the restart: {replica.run}/crashes.tar.gz\n"
