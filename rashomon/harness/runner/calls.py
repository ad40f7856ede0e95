"""Calls a function in the runner as if it ran in this process, with the same user, directory, variables and terminal.

Arguments and variables travel through the standard input of `docker exec`, so no secret appears in a command line or in
`docker inspect`. That input also closes if this process is killed, which ends the call. `agent.py` is the other end.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
import termios
import threading
import tty
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, TypeVar, TypeVarTuple

from rashomon.faults.cluster import ClusterError
from rashomon.harness.runner.codec import Codec, MalformedData
from rashomon.harness.runner.container import AGENT, Runner
from rashomon.harness.runner.invocation import decode_outcome, encode_call
from rashomon.harness.runner.messages import STDERR, STDIN, STDOUT, CallRequest, MessageKind, User, read_messages, send
from rashomon.harness.systems.death import last_line

_OF_THIS_MACHINE = re.compile(
    r"PATH|TMPDIR|TEMP|TMP|VIRTUAL_ENV|PYTHON(HOME|PYCACHEPREFIX|EXECUTABLE)|__PYVENV_LAUNCHER__|(LD|DYLD|XDG|BUILDX)_.*"
    r"|DOCKER_(HOST|CONTEXT|CONFIG|CERT_PATH|TLS.*)|SSL_CERT_.*|(REQUESTS|CURL)_CA_BUNDLE|SSH_AUTH_SOCK|LC_ALL"
)
"""The variables that are not passed on, because they name programs, files and services that the runner lacks."""
_ATTEMPTS = 3
"""A call does not start if the idle runner stops at the same time."""
_POLL_SECONDS = 0.05
_Value = TypeVar("_Value")
_Arguments = TypeVarTuple("_Arguments")


@dataclass
class _RelayReport:
    """The content of the relay's messages, other than output."""

    has_started: bool = False
    outcome: bytes = b""
    exit_code: int | None = None


def call(
    runner: Runner, function: Callable[[*_Arguments], _Value], *arguments: *_Arguments, reads_input: bool = False
) -> _Value:
    """Call a function in the runner. Returns its result, or raises its exception or `ClusterError`.

    The function must be at the top level of its module. Its annotations determine what can be sent (see `codec.py`), and
    its return type must be a class.
    """
    request = _request(runner, encode_call(function, arguments), reads_input)
    for _ in range(_ATTEMPTS):
        runner.start()
        with tempfile.TemporaryFile() as errors:
            report = _exchange(runner, request, errors, reads_input)
            errors.seek(0)
            problem = last_line(errors.read().decode("utf-8", "replace"))
        if report.has_started:
            break
    if not report.outcome:
        cause = problem or ("it was stopped" if report.exit_code is None else f"exit code {report.exit_code}")
        raise ClusterError(f"the command ended unexpectedly in the runner container {runner.name} ({cause}): repeat it")
    try:
        return decode_outcome(function, report.outcome)
    except MalformedData as error:
        raise ClusterError(
            f"the runner container {runner.name} sent a malformed reply ({error}): remove it with `docker rm --force`, "
            "and repeat the command"
        ) from None


def _request(runner: Runner, encoded_call: bytes, reads_input: bool) -> CallRequest:
    umask = os.umask(0o077)  # the mask can only be read by setting it
    os.umask(umask)
    descriptors = [STDIN, STDOUT, STDERR] if reads_input else [STDOUT, STDERR]
    zone = Path("/etc/localtime")
    return CallRequest(
        call=encoded_call,
        runner=runner.name,
        environment={name: value for name, value in os.environ.items() if not _OF_THIS_MACHINE.fullmatch(name)},
        directory=str(Path.cwd()),
        umask=umask,
        user=User(os.getuid(), os.getgid(), os.getgroups()),
        owners={path: Path(path).stat().st_uid for path in runner.mounts if Path(path).exists()},
        time_zone=zone.read_bytes() if zone.is_file() else b"",
        terminals=[descriptor for descriptor in descriptors if os.isatty(descriptor)],
        size=_terminal_size(),
        has_one_output=os.path.sameopenfile(STDOUT, STDERR),
    )


def _terminal_size() -> tuple[int, int]:
    for descriptor in (STDOUT, STDERR):
        if os.isatty(descriptor):
            return termios.tcgetwinsize(descriptor)
    return (0, 0)


def _exchange(runner: Runner, request: CallRequest, errors: IO[bytes], reads_input: bool) -> _RelayReport:
    """Run the relay in the runner until it ends."""
    process = subprocess.Popen(
        ["docker", "exec", "--interactive", runner.name, *AGENT, "relay"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=errors,
        start_new_session=True,  # Ctrl-C must not end this process
    )
    assert process.stdin and process.stdout
    messages = process.stdin
    size = request.size

    def tell(kind: MessageKind, content: bytes = b"") -> None:
        with suppress(OSError, ValueError):  # the call has ended
            send(messages, kind, content)

    def forward_input() -> None:
        while data := os.read(STDIN, 4096):
            tell(MessageKind.INPUT, data)
        tell(MessageKind.INPUT, b"")

    with ExitStack() as stack:
        stack.enter_context(suppress(BrokenPipeError))
        stack.enter_context(process)
        executor = stack.enter_context(ThreadPoolExecutor(1))
        received = executor.submit(_receive, process.stdout)
        stack.callback(messages.close)
        tell(MessageKind.REQUEST, Codec(CallRequest).encode(request))
        if request.is_interactive:
            stack.enter_context(_raw_terminal())
        if reads_input:
            threading.Thread(target=forward_input, daemon=True).start()
        while not received.done():
            try:
                wait([received], _POLL_SECONDS)
                new_size = _terminal_size()
                if new_size != size:
                    size = new_size
                    tell(MessageKind.RESIZE, json.dumps(size).encode())
            except KeyboardInterrupt:
                tell(MessageKind.INTERRUPT)
    return received.result()


def _receive(stream: IO[bytes]) -> _RelayReport:
    report = _RelayReport()
    for kind, content in read_messages(stream):
        if kind is MessageKind.STARTED:
            report.has_started = True
        elif kind is MessageKind.STDOUT:
            _write_output(STDOUT, content)
        elif kind is MessageKind.STDERR:
            _write_output(STDERR, content)
        elif kind is MessageKind.OUTCOME:
            report.outcome = content
        elif kind is MessageKind.ENDED:
            with suppress(ValueError):
                report.exit_code = int(content)
            break
    return report


def _write_output(descriptor: int, content: bytes) -> None:
    with suppress(OSError), open(descriptor, "wb", closefd=False) as output:  # a closed pipe does not stop a test
        output.write(content)


@contextmanager
def _raw_terminal() -> Iterator[None]:
    """Within the block, pass on each key at once, including Ctrl-C. Output is processed as usual."""
    original = termios.tcgetattr(STDIN)
    try:
        tty.setraw(STDIN)
        attributes = termios.tcgetattr(STDIN)
        attributes[tty.OFLAG] = original[tty.OFLAG]
        termios.tcsetattr(STDIN, termios.TCSADRAIN, attributes)
        yield
    finally:
        termios.tcsetattr(STDIN, termios.TCSADRAIN, original)
