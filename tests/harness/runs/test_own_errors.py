"""Rashomon itself can fail a call on a file. The system is not blamed for the consequences."""

from __future__ import annotations

import pytest

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.run.conditions import CALLS_WORKED, condition_event
from rashomon.harness.campaign.checks import run_checkers
from rashomon.harness.systems.own_errors import INTERRUPTED_CALL, PRIVATE_FILE_ERRORS, describe_own_error


@pytest.mark.parametrize(
    "line",
    [
        "InterruptedError: [Errno 4]",
        "rename: Interrupted system call",
        "interrupted system call",
        "code: EINTR",
        "rename: invalid cross-device link",
        "Cross-device link",
        "code: EXDEV",
        "open: Read-only file system",
        "code: EROFS",
        pytest.param("." * (2**18 - 12) + " EXDEV", id="across two blocks"),
    ],
)
def test_the_error_is_found_anywhere_in_a_log(tmp_path, line):
    errors = [INTERRUPTED_CALL, *PRIVATE_FILE_ERRORS]
    (tmp_path / "n1.log").write_text("java.lang.InterruptedException\n")
    assert describe_own_error(tmp_path, errors) is None
    (tmp_path / "n2.log").write_text(f"started\n{line}\nserving\n")
    assert describe_own_error(tmp_path, errors).startswith("n2 logged")


@pytest.mark.parametrize(
    ("read", "is_interrupted", "verdict"), [(1, True, "valid"), (2, True, "unknown"), (2, False, "violation")]
)
def test_the_error_turns_only_a_violation_into_unknown(read, is_interrupted, verdict):
    history = [
        {"type": "invoke", "process": 0, "f": "write", "value": 1},
        {"type": "ok", "process": 0, "f": "write", "value": 1},
        {"type": "invoke", "process": 0, "f": "read", "value": None},
        {"type": "ok", "process": 0, "f": "read", "value": None, "result": read},
    ]
    if is_interrupted:
        history.append(condition_event(CALLS_WORKED, "n1 logged EINTR"))
    history = [{**event, "index": index, "time": index} for index, event in enumerate(history)]
    results = run_checkers([Linearizable()], history, CheckOptions(model=Register()))
    assert results[0].verdict == verdict
    assert any(result.findings for result in results) == (verdict == "violation")
