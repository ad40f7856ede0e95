"""A crash is blamed on a restart only if the replica never ran again, and on a power loss only if its error names the file."""

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding, MessageExplanation, ReplicaExit
from rashomon.checking.history.crash_files import CrashFiles, FileValues, ReplicaValues
from rashomon.common.crash_points import HeldCall
from rashomon.faults.processes import STILL_STARTING
from rashomon.harness.diagnosis.explanation.failed_starts import explain_failed_starts
from tests.support.timed_trace import fault, ns

ERROR = "error: cannot read data/wal.db"
AFTER_KILL = "n1 could not start again after kill #1"
REFUSED = "cannot connect: ConnectionRefusedError: refused"


def death(error=ERROR, status="exit code 1"):
    return f"n1 has exited: {status}; last output: {error}."


def failed_kill(*targets, error=ERROR, name="kill", began=10, **fields):
    """Return a fault whose restart, one second later, has failed."""
    fields = {"healing": "failed", "healing_detail": death(error), **fields}
    return fault(name, began, began + 1, *targets or ["n1"], **fields)


def explained(*faults, error=ERROR, at=20, history=(), status="exit code 1"):
    crash = Finding("liveness", "replica crashed", "", prefix_end=ns(at), replica_exit=ReplicaExit("n1", status, error))
    other = Finding("liveness", "no progress", "")
    (check,) = explain_failed_starts([CheckResult("liveness", "violation", "", [other, crash])], faults, history)
    assert check.findings[0] == other
    return check.findings[1].explanation


def test_a_crash_with_the_error_of_a_failed_restart():
    kind = "failed start: error cannot read"
    assert explained(failed_kill()) == MessageExplanation(
        "", [], [], AFTER_KILL, cause_kind=kind, cause_replicas=["n1"]
    )


@pytest.mark.parametrize(
    ("faults", "at", "is_explained"),
    [
        ([failed_kill()], 11, True),
        ([failed_kill()], 10.5, False),
        ([failed_kill("n2")], 20, False),
        ([failed_kill(healing="verified")], 20, False),
        ([failed_kill(name="restart")], 20, True),
        ([failed_kill(name="partition")], 20, False),
        ([fault("partition", 1, 2), failed_kill()], 20, True),
        ([fault("disk-full", 1, 2, "n2"), failed_kill()], 20, False),
    ],
)
def test_the_crash_must_follow_a_failed_restart_of_its_replica_and_no_other_fault_may_explain_it(
    faults, at, is_explained
):
    assert (explained(*faults, at=at) is not None) == is_explained


@pytest.mark.parametrize(
    ("attempt", "error", "is_same"),
    [
        (death("12:00"), "13:01 / 17", True),
        (death("error: bad record in a/b", "exit code 2"), "error: bad record in c/d", True),
        (death("error: bad record"), "error: no space", False),
        (death("", "ended by SIGSEGV"), "", False),
        ("the replica did not respond", "error: bad record", False),
    ],
)
def test_the_error_must_be_the_same_apart_from_numbers_and_paths(attempt, error, is_same):
    assert (explained(failed_kill(healing_detail=attempt), error=error) is not None) == is_same


# ---- A restart that did not finish


def response(at, error=None, replica="n1", **fields):
    return {
        "process": 0,
        "type": "fail" if error else "ok",
        "time": ns(at),
        "replica": replica,
        "error": error,
        **fields,
    }


STARTING = failed_kill(healing="verified", healing_detail=STILL_STARTING)


@pytest.mark.parametrize(
    ("other", "is_explained"),
    [
        (response(16), False),
        (response(16, "TimeoutError: timed out"), False),
        (response(11), True),
        (response(20), True),
        (response(16, replica="n2"), True),
        (response(16, type="invoke"), True),
        (response(16, process="nemesis"), True),
    ],
)
def test_a_replica_that_was_still_starting_must_have_refused_every_connection_since(other, is_explained):
    assert (explained(STARTING, history=[response(15, REFUSED), other]) is not None) == is_explained


@pytest.mark.parametrize(
    ("later", "is_explained"),
    [(fault("kill", 12, 13, "n1"), False), (fault("kill", 12, 13, "n2"), True), (fault("kill", 20, 21, "n1"), True)],
)
def test_only_the_last_restart_of_the_replica_before_the_crash_counts(later, is_explained):
    faults = [fault("kill", 1, 2, "n1"), fault("kill", 3, 4, "n1"), STARTING, later]
    assert (explained(*faults, history=[response(15, REFUSED)]) is not None) == is_explained


@pytest.mark.parametrize(
    ("fields", "replica", "state", "is_explained"),
    [
        ({}, "n1", "down", True),
        ({}, "n1", "up", False),
        ({}, "n2", "down", False),
        ({"name": "partition"}, "n1", "down", False),
        ({"healing": "verified", "healing_detail": STILL_STARTING}, "n1", "down", False),
    ],
)
def test_without_clients_the_replica_must_have_been_down_after_its_restart(fields, replica, state, is_explained):
    rows = [{"replica": replica, "state": state}]
    restart = failed_kill(**{"healing": "ineffective", "healing_measurements": rows, **fields})
    earlier = [fault("kill", 1, 2, "n1"), fault("kill", 3, 4, "n1")]
    assert (explained(*earlier, restart) is not None) == is_explained


# ---- Power losses

DISCARDED = "n1 could not start after a power loss had discarded its unsynced writes"
AFTER_POWER_LOSS = f"{AFTER_KILL} with a power loss"
HELD = HeldCall("n1", "sync", "sync wal", "write wal")


def lost(file, count=4096, replica="n1", **more):
    return {"replica": replica, "file": file, "lost_bytes": count, **more}


def power_loss(*rows, **fields):
    return failed_kill(description="power fails", measurements=list(rows), **fields)


def survived(*rows, replica="n1", name="kill", healing="verified"):
    return fault(name, 1, 2, replica, healing=healing, measurements=list(rows))


@pytest.mark.parametrize(
    ("earlier", "cause"),
    [
        ([survived()], DISCARDED),
        ([survived(lost("index.db"))], DISCARDED),
        ([], AFTER_POWER_LOSS),
        ([survived(lost("wal.db"))], AFTER_POWER_LOSS),
        ([survived(replica="n2")], AFTER_POWER_LOSS),
        ([survived(name="restart")], AFTER_POWER_LOSS),
        ([survived(healing="unverified")], AFTER_POWER_LOSS),
    ],
)
def test_a_loss_is_blamed_only_if_the_replica_has_survived_a_kill_without_it(earlier, cause):
    assert explained(*earlier, power_loss(lost("data/wal.db"))).cause == cause


@pytest.mark.parametrize(
    ("file", "cause"),
    [("wal.db", "n1 could not start after a power loss had undone an unsynced rename"), ("pid", AFTER_POWER_LOSS)],
)
def test_an_undone_entry_is_blamed_if_the_error_names_it(file, cause):
    assert explained(survived(), power_loss(lost(file, 0, entry=f"rename of new to {file}"))).cause == cause


@pytest.mark.parametrize(
    ("is_recovering", "cause"), [(False, DISCARDED), (True, "n1 could not start again after a crash with a power loss")]
)
def test_a_replica_that_was_killed_again_during_its_recovery_has_not_survived(is_recovering, cause):
    held = HELD._replace(is_recovering=is_recovering)
    assert explained(survived(), power_loss(lost("wal.db"), held=held)).cause == cause


@pytest.mark.parametrize(
    ("file", "error", "is_named"),
    [
        ("data/wal.db", "error: bad wal.db", True),
        ("wal.db", "error: bad oldwal.db", False),
        ("wal.db", "error: bad wal.db.tmp", False),
        ("log", "error: bad log entry", False),
        ("17", "error: bad entry 17", False),
        ("data/log", "error: bad data/log", True),
        ("log", "error: log file is bad", True),
    ],
)
def test_a_file_whose_name_is_a_word_or_a_number_must_look_like_a_path_in_the_error(file, error, is_named):
    assert (explained(survived(), power_loss(lost(file), error=error), error=error).cause == DISCARDED) == is_named


@pytest.mark.parametrize(
    ("file", "cause"),
    [
        ("wal.db", "n1 could not start after a power loss had left a file partly written"),
        ("index.db", AFTER_POWER_LOSS),
    ],
)
def test_a_partly_written_file_is_blamed_if_the_error_names_it(file, cause):
    assert explained(survived(), power_loss(lost(file, left="torn", start=0, end=9))).cause == cause


def test_the_losses_of_the_named_file_follow_the_place_of_the_crash():
    assert explained(power_loss(lost("wal.db"), lost("index.db"), held=HELD)).facts == snapshot(
        [
            "The last crash hit n1 between `write wal` and `sync wal`. n1 lost 4,096 bytes of wal.db that were not synced."
        ]
    )


def test_otherwise_three_data_files_that_lost_bytes_are_listed():
    logs = ReplicaValues([FileValues("out.log", True, frozenset(), frozenset())], True, True)
    ignored = [lost("out.log"), lost("empty", 0), lost("other", replica="n2"), lost(None), lost("odd", "many")]
    files = CrashFiles(frozenset(), {"n1": logs}).to_json()
    assert explained(power_loss(*ignored, *map(lost, "abcde"), recorded_files=files)).facts == snapshot(
        [
            "n1 lost 4,096 bytes of a, 4,096 bytes of b, 4,096 bytes of c that were not synced, and unsynced bytes of 2 more files."
        ]
    )


# ---- The same error on other replicas


def died(at, replica, error=ERROR):
    return {
        "process": "harness",
        "type": "info",
        "f": "died",
        "time": ns(at),
        "replicas": [replica],
        "value": death(error),
    }


@pytest.mark.parametrize(
    ("history", "is_named"),
    [
        ([response(5, replica="n2"), died(11, "n2"), died(12, "n1")], True),
        ([response(12, replica="n3"), died(13, "n2")], True),
        ([response(12, replica="n2"), died(13, "n2")], False),
        ([died(10.5, "n2")], False),
        ([died(13, "n2", "error: no space")], False),
        ([died(13, "n3")], False),
        ([{**died(13, "n2"), "f": "note"}], False),
    ],
)
def test_another_target_is_named_if_it_failed_with_the_same_error_before_it_served_a_client(history, is_named):
    ending = ", and n2 failed with the same error" if is_named else ""
    assert explained(failed_kill("n1", "n2"), history=history).cause == AFTER_KILL + ending


def test_exits_without_an_error_are_not_the_same():
    assert explained(failed_kill("n1", "n2", error=""), error="", history=[died(13, "n2", "")]).cause == AFTER_KILL


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        ("Tue Jan 5 [main] error: bad record 17 in 'wal' {offset: 3}", "error bad record in"),
        ("Caused by: BadRecord: no end", "BadRecord no end"),
        ("panicked at src/log.rs:41: no end", "panicked at no end @ log.rs"),
        (
            "BadRecord: truncated / at Log.read(Log.java:1) / at Node.start(Node.java:2) / ...",
            "BadRecord truncated @ Log.read",
        ),
        ("kv.BadRecord / at a(A.java:1) / at b(B.java:2) / at c(C.java:3) / ...", "kv BadRecord @ a @ b"),
        ("error" + " word" * 30, "error" + " word" * 19),
    ],
)
def test_the_kind_of_cause_has_the_constant_words_and_the_place_of_the_error(error, kind):
    assert explained(failed_kill(error=error), error=error).cause_kind == f"failed start: {kind}"
