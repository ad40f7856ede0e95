"""The errors for a program that breaks the protocol or exceeds a limit. Each says what is wrong and how to fix it."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.simulation.simulator.world import ProtocolBug

_MAX_QUOTED_BYTES = 300
_MAX_LISTED_NAMES = 6
_FLUSH_ADVICE = "flush after every message, as with `print(..., flush=True)` in Python or `fflush(stdout)` in C"
_INIT_ADVICE = (
    "a peer's message can arrive directly after `init`, so store the `node_id` of `init` before you handle any other "
    "message, and do not handle `init` in a thread of its own"
)


class ProgramMistake(ProtocolBug):
    """A program has broken the protocol or exceeded a limit, so that the run cannot continue."""


def printable(text: str) -> str:
    """Return a program's text with its control characters escaped, so that it is safe to print."""
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)


def quote(line: bytes) -> str:
    """Return the start of a program's line, as printable text."""
    start = printable(line[:_MAX_QUOTED_BYTES].decode("utf-8", "replace"))
    return f"{start} ..." if len(line) > _MAX_QUOTED_BYTES else start


def _with_line(sentence: str, line: bytes) -> ProgramMistake:
    return ProgramMistake(f"{sentence}. The line was: {quote(line)}")


def not_a_message(node: str, line: bytes) -> ProgramMistake:
    return _with_line(f"{node} printed a line to stdout that is not a message: print logs to stderr instead", line)


def byte_order_mark(node: str, line: bytes) -> ProgramMistake:
    return _with_line(f"{node} printed a byte order mark to stdout: write UTF-8 without a BOM", line)


def not_swapped(node: str, line: bytes, client: str) -> ProgramMistake:
    return _with_line(f"{node} sent the response for {client} to itself: swap the request's `src` and `dest`", line)


def invalid_json(node: str, line: bytes, problem: str) -> ProgramMistake:
    return _with_line(
        f"{node} printed a line that is not valid JSON ({problem}): print each message as one JSON object on a line of "
        "its own, from one thread at a time, and print logs to stderr",
        line,
    )


def invalid_envelope(node: str, line: bytes, problem: str) -> ProgramMistake:
    return _with_line(
        f'{node} printed JSON in which {problem}: a message looks like {{"src": "{node}", "dest": "c0", "body": '
        '{"type": "echo_ok", ...}}, and logs belong on stderr',
        line,
    )


def sent_before_init(node: str, line: bytes) -> ProgramMistake:
    return _with_line(f"{node} sent a message without a `src` before it had sent `init_ok`: {_INIT_ADVICE}", line)


def unknown_destination(
    node: str, line: bytes, destination: str, nodes: Sequence[str], services: Sequence[str]
) -> ProgramMistake:
    if not destination:
        return _with_line(
            f"{node} sent a message with an empty `dest`. If it responded to a message with an empty `src`, that sender had "
            f"not finished `init`: {_INIT_ADVICE}",
            line,
        )
    names = ", ".join(nodes) if len(nodes) <= _MAX_LISTED_NAMES else f"{nodes[0]} to {nodes[-1]}"
    return _with_line(
        f"{node} sent a message to {destination!r:.60}, which does not exist: `dest` must be a node ({names}), a "
        f"service ({', '.join(services)}), or a client that has sent a request",
        line,
    )


def missing_in_reply_to(node: str, line: bytes, client: str) -> ProgramMistake:
    return _with_line(
        f"{node} sent {client} a response without `in_reply_to`: copy the request's `msg_id` into that field of the body",
        line,
    )


def wrong_in_reply_to(node: str, line: bytes, client: str) -> ProgramMistake:
    return _with_line(
        f"{node} sent {client} a response whose `in_reply_to` is not the `msg_id` of any request from {client}: copy the "
        "request's `msg_id` into that field as a number, and send the response to the request's `src`",
        line,
    )


def stale_in_reply_to(node: str, line: bytes, request_type: str, setup_type: str) -> ProgramMistake:
    return _with_line(
        f"{node} responded to `{request_type}` with the `in_reply_to` of the earlier `{setup_type}` request: copy each "
        "request's own `msg_id` into that field",
        line,
    )


def malformed_response(node: str, line: bytes, request_type: str, problem: str) -> ProgramMistake:
    return _with_line(f"{node} sent a malformed response to `{request_type}`: {problem}", line)


def failed_setup(node: str, line: bytes, request_type: str) -> ProgramMistake:
    return _with_line(f"{node} must respond to `{request_type}` with the type `{request_type}_ok`", line)


def no_response(node: str, request: bytes, request_type: str, seconds: float, log: str) -> ProgramMistake:
    last_output = f" Its last output on stderr was: {quote(log.encode())}" if log else ""
    return ProgramMistake(
        f"{node} did not respond to `{request_type}` within {seconds:g} s: read stdin line by line, print a response of "
        f"the type `{request_type}_ok` to stdout, and flush it. The request was: {quote(request)}{last_output}"
    )


def not_flushed(node: str, line: bytes) -> ProgramMistake:
    return _with_line(
        f"{node} did not flush stdout, so its response arrived only when it exited: {_FLUSH_ADVICE}", line
    )


def missing_newline(node: str, line: bytes) -> ProgramMistake:
    return _with_line(f"{node} printed output without a newline: end every message with `\\n`, and flush stdout", line)


def line_too_long(node: str, line: bytes, max_bytes: int) -> ProgramMistake:
    return _with_line(
        f"{node} printed a line that exceeds the limit of {max_bytes // 2**20} MB: end every message with a newline, "
        "and send less data in each message",
        line,
    )


def flood(node: str, line: bytes, limit: str, seconds: float) -> ProgramMistake:
    return _with_line(
        f"{node} flooded the network, exceeding the limit of {limit} per second over {seconds:g} s: look for a loop "
        "that sends without waiting, or for nodes that forward the same message to each other forever",
        line,
    )


def input_not_read(node: str, max_bytes: int) -> ProgramMistake:
    return ProgramMistake(
        f"{node} does not read its input, and the messages that wait for it exceed the limit of {max_bytes // 2**20} MB: "
        "keep reading stdin while a handler waits, or send fewer messages"
    )


def unknown_source(node: str, line: bytes, source: str, service: str) -> ProgramMistake:
    return _with_line(
        f"{node} sent {service} a request from {source!r:.60}, so the response has nowhere to go: set `src` to the "
        "`node_id` of the `init` message, and wait for `init` before sending anything",
        line,
    )
