"""Programs that break the protocol or a limit, or crash. Each must end its run with one clear sentence."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.common.errors import BadInput
from rashomon.harness.report.run_directory import read_results
from rashomon.simulation.simulator.programs.messages import decode_body, parse_line
from rashomon.simulation.simulator.programs.mistakes import ProgramMistake
from tests.simulation.simulator.programs.support import both_clocks, run_node, write_program


@pytest.mark.long
@pytest.mark.parametrize(
    ("mode", "sentence", "line"),
    [
        ("print", "n0 printed a line to stdout that is not a message", r"got \x1b[31man echo"),
        ("python-dict", "n0 printed a line that is not valid JSON", "{'src': 'n0'}"),
        ("body-only", "n0 printed JSON in which `src` is missing", '{"type": "echo_ok"}'),
        ("before-init", "before it had sent `init_ok`: a peer's message can arrive directly after", '"src": null'),
        ("no-src", "n0 printed JSON in which `src` is not a string", '"src": null'),
        ("empty-dest", "that sender had not finished `init`", '"dest": ""'),
        ("no-in-reply-to", "a response without `in_reply_to`", '"type": "echo_ok"'),
        ("text-in-reply-to", "`in_reply_to` is not the `msg_id` of any request", '"in_reply_to": "'),
        ("constant-in-reply-to", "the `in_reply_to` of the earlier `init` request", '"in_reply_to": 1'),
        ("wrong-shape", "malformed response to `echo`: `echo_ok` must have the field `echo`", '"type": "echo_ok"'),
        ("unknown-destination", "n0 sent a message to 'n7', which does not exist", '"dest": "n7"'),
        ("not-swapped", "n0 sent the response for c0 to itself", '"dest": "n0"'),
        ("no-init", "n0 did not respond to `init` within 1 s", '"node_id":"n0"'),
        ("hang", "n0 did not respond to `init` within 1 s", "I am n0"),
        ("ignore", "n0 did not respond to `echo` within 1 s", '"type":"echo"'),
        ("unflushed", "n0 did not flush stdout", "init_ok"),
        ("only-init-flushed", "n0 did not flush stdout", "echo_ok"),
        ("no-newline", "n0 printed output without a newline", "init_ok"),
        ("flood", "n0 flooded the network, exceeding the limit of 1,000 messages", "noise"),
        ("deaf", "n0 does not read its input", "limit of 64 MB"),
        ("endless-line", "n0 printed a line that exceeds the limit of 16 MB", "xxx ..."),
    ],
)
@both_clocks
def test_a_mistake_is_named_with_its_line(tmp_path: Path, clock: str, mode: str, sentence: str, line: str) -> None:
    waits_for_init = mode in ("no-init", "hang", "ignore", "unflushed", "only-init-flushed", "no-newline")
    options = {"init_timeout_seconds": 1 if waits_for_init else 60, "max_messages_per_second": 1000, "clock": clock}
    clients = {"concurrency": 1, "timeout_seconds": 60}
    with pytest.raises(ProgramMistake) as raised:
        run_node(tmp_path, mode, options, replicas=1, duration_seconds=600, clients=clients)
    message = str(raised.value)
    assert sentence in message and line in message and message.isprintable() and len(message) < 800
    result = read_results(tmp_path / "run", [])
    assert (result.verdict, result.error) == ("unknown", message)
    assert result.system.options["clock"] == clock
    assert "I am n0" in (tmp_path / "run" / "logs" / "n0.log").read_text()


@pytest.mark.long
@pytest.mark.parametrize(
    ("mode", "expected"),
    [("crash", "KeyError: 'no such thing'"), ("exit", "must keep running until its stdin is closed")],
)
@both_clocks
def test_a_crash_is_a_violation_that_ends_the_run(tmp_path: Path, clock: str, mode: str, expected: str) -> None:
    result = run_node(tmp_path, mode, {"clock": clock}, replicas=1, duration_seconds=600)
    assert (result.verdict, result.anomalies) == ("violation", ["replica crashed"])
    assert expected in result.reason


@both_clocks
def test_a_crash_at_startup_shows_stderr(tmp_path: Path, clock: str) -> None:
    write_program(tmp_path / "node.py", "#!/bin/sh\necho 'cannot find module' >&2\nexit 7\n")
    result = run_node(tmp_path, options={"clock": clock}, replicas=1)
    assert result.verdict == "violation" and "exit code 7; last output: cannot find module" in result.reason


@pytest.mark.slow
@both_clocks
def test_a_binary_for_another_machine_is_bad_input(tmp_path: Path, clock: str) -> None:
    write_program(tmp_path / "node.py", "\0\0\0\0")
    with pytest.raises(BadInput, match="is not an executable for this machine"):
        run_node(tmp_path, options={"clock": clock})


def test_a_body_is_passed_on_unchanged() -> None:
    body = b'{"type": "big", "value": 123456789012345678901234567890, "ratio": 1.10}'
    assert parse_line("n0", b'{"dest": "n1", "body": %b, "src": "c2", "id": 4}\r' % body) == ("c2", "n1", "big", body)


@pytest.mark.parametrize(
    "body",
    [b"[1]", b"null", b'{"a": NaN}', b'{"type": "\xff"}', b'{"a": 1}}{', b'{"a": ' + b"[" * 100_000, b'{"a":"\xff"}'],
)
def test_a_damaged_body_is_a_mistake(body: bytes) -> None:
    line = b'{"src": "n0", "dest": "c0", "body": %b}' % body
    with pytest.raises(ProgramMistake, match=r"^n0 printed"):
        decode_body("n0", line, parse_line("n0", line)[3])


@pytest.mark.parametrize(
    ("line", "hint"), [(b"\xef\xbb\xbf{}", "without a BOM"), (b'{"Src": "n0"}', "is spelled `Src`")]
)
def test_a_line_that_looks_like_a_message_gets_a_specific_hint(line: bytes, hint: str) -> None:
    with pytest.raises(ProgramMistake, match=hint):
        parse_line("n0", line)


def test_a_deeply_nested_response_is_a_mistake() -> None:
    with pytest.raises(ProgramMistake, match="nested more than 100 levels"):
        decode_body("n0", b"", b'{"id": %b}' % (b"[" * 200 + b"]" * 200))
    assert len(decode_body("n0", b"", b'{"id": [%b[]]}' % (b"[]," * 200))["id"]) == 201
