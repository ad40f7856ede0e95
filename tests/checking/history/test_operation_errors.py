"""The stored format of an operation's error. The strings here are in stored runs: do not update them to match the code."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rashomon.checking.history.operation_errors import (
    ENDED,
    NO_ROLLBACK,
    OVERRUN,
    REFUSED,
    OperationError,
    connect_failure,
    early_timeout,
    is_connect_failure,
    no_response,
    unexpected_status,
)
from rashomon.harness.systems.executables import clients
from tests.support.tiers import first_is_fast

STORED = {
    "TimeoutError": OperationError("TimeoutError"),
    "TimeoutError: timed out": OperationError("TimeoutError", "timed out"),
    "RuntimeError (client.py:45): status 500": OperationError("RuntimeError", "status 500", "client.py:45"),
    "IndexError (mistake in client.py:14): a: b\nc": OperationError("IndexError", "a: b\nc", "client.py:14", True),
    "error (mistake in copy (1).py:3): short": OperationError("error", "short", "copy (1).py:3", True),
    "cannot connect: TimeoutError: timed out": OperationError("TimeoutError", "timed out", while_connecting=True),
    "no answer within 2 s": OperationError("no answer within 2 s"),
    "": OperationError(""),
}


@pytest.mark.parametrize(("text", "error"), STORED.items())
def test_stored_errors_are_parsed_and_written_unchanged(text: str, error: OperationError) -> None:
    assert OperationError.parse(text) == error
    assert str(error) == text


@pytest.mark.long
@given(
    st.sampled_from(["KeyError", "NotLeader", "E2"]),
    st.text(),
    st.sampled_from(["client.py:14", "the description"]),
    st.booleans(),
    st.booleans(),
)
def test_any_message_survives_a_round_trip(
    name: str, message: str, place: str, is_client_bug: bool, while_connecting: bool
) -> None:
    error = OperationError(name, message, place, is_client_bug, while_connecting)
    assert OperationError.parse(str(error)) == error


def test_exceptions_that_only_carry_another_error_are_left_out() -> None:
    relayed = OperationError.parse("cannot connect: ConnectionError: KeyError (mistake in client.py:3): 'port'")
    assert relayed == OperationError("KeyError", "'port'", "client.py:3", is_mistake=True, while_connecting=True)
    assert OperationError.parse("RuntimeError: status 503: busy") == OperationError("status 503", "busy")
    for request, body in [("GET /leader:0?timeout=5s", "no: such key"), ("POST /notes", "")]:
        error = OperationError.parse(f"NotDone: {unexpected_status(404, request=request)}: {body}".strip(": "))
        assert error == OperationError("status 404", body, request=request)
        assert not error.is_timeout
        assert not error.suggests_missing_replicas


@pytest.mark.parametrize(
    ("written", "stored", "flag"),
    [
        (ENDED, "the process of the clients has ended", "process_ended"),
        (OVERRUN, "the client went on long after its `timeout`", "was_abandoned"),
        (early_timeout(0.002, 2.0), "it came after 0.002 s, though `timeout` is 2 s", "timed_out_early"),
        (
            NO_ROLLBACK,
            "`transaction` has kept what it wrote before an error: let it send ROLLBACK, never COMMIT",
            "lacks_rollback",
        ),
    ],
)
def test_messages_of_the_harness_are_recognized(written: str, stored: str, flag: str) -> None:
    assert written == stored
    flags = ["process_ended", "was_abandoned", "timed_out_early", "lacks_rollback"]
    for text in (stored, f"ConnectionError: {stored}", f"cannot connect: ValueError (mistake in c.py): {stored}"):
        assert [name for name in flags if getattr(OperationError.parse(text), name)] == [flag]


def test_http_statuses_are_recognized() -> None:
    assert (unexpected_status(503), unexpected_status(404, is_role=True)) == ("status 503", "`role` got status 404")
    errors = map(OperationError.parse, ["NotDone: status 503", "RuntimeError: `role` got status 404, so", "OSError"])
    assert [(error.http_status, error.role_status) for error in errors] == [(503, None), (404, 404), (None, None)]


def test_errors_of_the_built_in_client_are_network_errors() -> None:
    assert (REFUSED, no_response(2.0)) == ("connection refused", "no answer within 2 s")
    assert OperationError.parse(REFUSED).is_network_error
    assert OperationError.parse(no_response(2.0)).is_network_error


def test_only_a_new_connection_counts_as_a_connect_failure() -> None:
    text = connect_failure("OSError: no route")
    assert is_connect_failure(text)
    assert not is_connect_failure(None)
    assert not is_connect_failure(f"NotDone: {text}")
    assert OperationError.parse(f"NotDone: {text}").while_connecting


@pytest.mark.slow
@pytest.mark.parametrize("program", first_is_fast(["clients.py", "http_requests.py"]))
def test_the_programs_load_the_format_without_rashomon(program: str) -> None:
    path = Path(clients.__file__).with_name(program)
    code = f"import runpy, sys; sys.path.insert(0, {str(path.parent)!r}); print(runpy.run_path({str(path)!r})['operation_errors'].OperationError('A', 'b', 'c.py:1'))"
    done = subprocess.run([sys.executable, "-I", "-S", "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "A (c.py:1): b\n"
