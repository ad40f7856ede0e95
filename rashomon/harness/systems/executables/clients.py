"""Runs the client class of an external system in the clients' network namespace, so its library needs no proxy
settings.

    a client in the harness --- Unix socket --- a thread with one instance of the class --- a replica

This script runs under the Python interpreter that has the class's libraries, and imports only the standard library. Its
arguments are the name of the socket in the current directory, `file.py:Class`, and the system's options as a JSON
object. An optional fourth argument overrides the resolution of host names: `{"n1": ["127.0.0.1", 21001]}`.

Each line on a connection is a request, and gets a one-line response:

    {"connect": ["n1", 2.0]}                          {"ok": null}, or {"fail": "ConnectionRefusedError: ..."}
    {"f": "write", "key": "x", "value": 5}            {"ok": null}, {"fail": ...} if it had no effect, or {"info": ...}
    {"f": "transaction", "value": [["r", "x", null]]} {"ok": [["r", "x", 5]]}, or an error as above
    {"role": true}                                    {"ok": "leader"}, or {"ok": null} if the class has no `role`
    {"members": true}                                 {"ok": ["n1", "n2", "n3"]}
    {"change": ["join", "n4"]}                        {"ok": null} once n4 is a member; `leave` works the same way
    {"shared": true}                                  {"ok": ["`Store.newest`"]}; see `shared_state.py`
    {"transaction": [["r", "x", null]]}               a transaction that waits for more steps; see `interactive_steps`

An operation also has a `request_id`, which is the same for all its attempts. The client finds it in `self.request_id`.
A response of a built-in client may also have `secrets`, which the harness then redacts, a `new_response` or a `server_role`.

If a method raises an exception, the outcome of the operation is unknown, unless the class lists the exception in
`not_done`. A bug in the client, such as an `IndexError`, says nothing about the system, so its outcome is unknown even
if it is listed. Otherwise the system could be blamed for an operation that "failed" but took effect. The `client`
checker decides whether such bugs may have hidden a violation.

**Transactions.** `transaction(steps)` iterates over the steps, commits after the last step, and returns the steps with
the values read. It must roll back on any exception, including an exception from the iterator::

    def transaction(self, steps):
        with self.connection.transaction():     # BEGIN; then COMMIT, or ROLLBACK after an error
            return [[f, key, self.step(f, key, value)] for f, key, value in steps]

An error before the iterator is exhausted therefore means that no COMMIT was sent and the transaction had no effect. A
later error has an unknown outcome unless it is in `not_done`. This rule applies only after the rollback has been
tested: before the first writing transaction, a probe transaction is aborted, and it must leave no data behind.

**Client bugs.** The first matching row decides whether an exception is a bug in the client:

    exception                                                                             client bug
    a timeout after less than a tenth of the timeout passed to `connect`                  yes
    raised in an `except Exception:` block of the client that caught a client bug         yes
    raised by a `raise` statement in the client's own file, of any class                  no
    an unparsable response or misuse of a library (`_PARSE_AND_USAGE_ERRORS`)             yes
    an exception class that is not built in, such as a library's `KeyNotFoundError`       no
    a `_PROGRAMMING_ERRORS` class that a library raises explicitly, listed in `not_done`  no
    any other IndexError, KeyError, TypeError, ... (`_PROGRAMMING_ERRORS`)                yes
    anything else, such as a timeout                                                      no

`not_done = Exception` does not cover built-in exceptions raised in the client's own file, such as a failed `assert`.
It does cover `OSError` and its subclasses.
"""

from __future__ import annotations

import ast
import binascii
import dis
import functools
import importlib.util
import inspect
import json
import linecache
import os
import random
import re
import runpy
import socket
import struct
import sys
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import suppress
from http.client import ImproperConnectionState
from pathlib import Path
from types import SimpleNamespace, TracebackType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncio
if TYPE_CHECKING or __package__:
    from rashomon.checking.history import operation_errors
else:  # this Python may not have Rashomon installed
    operation_errors = SimpleNamespace(
        **runpy.run_path(str(Path(__file__).resolve().parents[3] / "checking/history/operation_errors.py"))
    )

PROBE_KEY = "rashomon-probe"
"""A key that no workload uses. Health checks read it to see whether a replica responds."""

_PROGRAMMING_ERRORS = (
    ArithmeticError,
    AttributeError,
    ImportError,
    LookupError,
    NameError,
    RecursionError,
    StopAsyncIteration,
    StopIteration,
    TypeError,
    ValueError,
)
_TAKES_VALUE = frozenset(
    ("write", "append", "enqueue", "add", "remove", "contains", "acquire", "release", "send", "mark")
)
"""The client methods that receive a value argument even if the value is null. For other methods, such as `read`, a null
value is omitted.
"""
_MIN_TIMEOUT_FRACTION = 0.1
"""A client that times out before this fraction of its timeout has passed probably confuses seconds with milliseconds."""
_PARSE_AND_USAGE_ERRORS = (
    ImproperConnectionState,
    SyntaxError,
    UnicodeError,
    binascii.Error,
    json.JSONDecodeError,
    struct.error,
)


def load_class(name: str) -> Any:
    """Import `file.py:Class`. The file's directory is added to `sys.path`, so the file can import modules next to it."""
    file, _, attribute = name.rpartition(":")
    path = Path(file)
    sys.path.insert(0, str(path.parent))
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if spec is None or spec.loader is None:
        raise ImportError(f"{path} is not a Python file")
    module = importlib.util.module_from_spec(spec)
    sys.modules[path.stem] = module
    spec.loader.exec_module(module)
    return getattr(module, attribute)


class Steps:
    """An iterable over the steps of a transaction that records whether the client has consumed all of them."""

    def __init__(self, steps: list[list[Any]]) -> None:
        self._steps = steps
        self.all_taken = False
        """Whether the client has consumed all steps. From then on, it may have sent a COMMIT."""

    def __iter__(self) -> Iterator[list[Any]]:
        for step in self._steps:
            yield list(step)
        self.all_taken = True


class Rollback:
    """Tests whether the client class rolls back aborted transactions. All sessions share the result."""

    def __init__(self) -> None:
        self.works: bool | None = None
        """Whether an aborted transaction was rolled back, or None if that has not been tested yet."""
        self._lock = threading.Lock()

    def probe(self, session: Session, f: str) -> None:
        """Write a value in a transaction, abort the transaction, and check that the value is not visible."""
        if self.works is not None or not self._lock.acquire(blocking=False):
            return
        value = random.randrange(1_000_000, 1_000_000_000)
        was_written = False

        def steps() -> Iterator[list[Any]]:
            nonlocal was_written
            yield [f, PROBE_KEY, value]
            was_written = True
            raise InterruptedError("this transaction is broken off on purpose")

        request_id = session.request_id
        try:
            session.request_id = str(uuid.uuid4())
            with suppress(Exception):
                session.call("transaction", steps())
            session.request_id = str(uuid.uuid4())
            if was_written:
                stored = session.read_in_transaction(PROBE_KEY)
                self.works = stored != value and not (isinstance(stored, (list, tuple)) and value in stored)
        except Exception:
            pass  # for example, the replica is unreachable; the next transaction repeats the test
        finally:
            session.request_id = request_id
            self._lock.release()


class Session:
    """Serves one connection from the harness with one instance of the client class."""

    def __init__(
        self, client_class: Any, options: dict[str, Any], shared: Any = None, rollback: Rollback | None = None
    ) -> None:
        self.client_class = client_class
        self.options = options
        self.shared = shared
        self.rollback = rollback or Rollback()
        self._is_described = _is_described(client_class)
        self._has_remarks = self._is_described or getattr(client_class, "reports_server_role", False) is True
        self.client: Any = None
        self.loop: asyncio.AbstractEventLoop | None = None
        self.address: tuple[str, float] = ("", 0.0)
        """The arguments of the client's `connect` method: the host, and the timeout in seconds."""
        self.request_id = ""
        self._has_own_request_id = False
        """Whether the client class uses the attribute `request_id` for something else, such as a counter."""

    def handle(self, request: dict[str, Any]) -> str:
        """Execute a request and return the response as JSON."""
        began = time.monotonic()
        self.request_id = request.get("request_id", "")
        steps = Steps(request["value"]) if request.get("f") == "transaction" else None
        try:
            if "connect" in request:
                self.address = request["connect"]
                self.options = {**self.options, **request.get("options", {})}
                self._connect()
                result = None
            elif "shared" in request:
                result = self.shared.find()
            elif "role" in request:
                result = self._role()
            elif "members" in request:
                result = list(self.call("members"))
            elif "change" in request:
                method, replica = request["change"]
                self.call(method, replica)
                result = None
            elif steps is not None:
                result = self._transact(steps, request["value"])
            elif "transaction" in request:
                result = self.call("transaction", request["transaction"])
            else:
                if self.shared is not None:
                    self.shared.record(request)
                result = self._perform(request["f"], arguments(request))
            return self._response("ok", result)
        # Includes `SystemExit` and `CancelledError`, which would silently end this thread.
        except BaseException as error:
            is_listed = _is_listed(error, self.client)
            seconds = time.monotonic() - began
            is_early = _is_timeout(error) and seconds < _MIN_TIMEOUT_FRACTION * self.address[1]
            early = operation_errors.early_timeout(seconds, self.address[1]) if is_early else ""
            text, is_client_bug = describe(error, self.client_class, is_listed, early)
            if "connect" in request:
                return json.dumps({"fail": text})
            if steps is not None and self.client is None:
                return json.dumps({"fail": operation_errors.connect_failure(text)})
            if steps is not None and not is_listed:
                self._close_client()  # the connection may be broken
                is_listed = self.rollback.works is True and not steps.all_taken
            return self._response("fail" if is_listed and not is_client_bug else "info", text)

    def _response(self, outcome: str, content: Any) -> str:
        remarks = self.client.take_remarks() if self._has_remarks and self.client is not None else {}
        return json.dumps({outcome: content, **remarks})

    def _perform(self, function: str, named: dict[str, Any]) -> Any:
        return self.call("perform", function, named) if self._is_described else self.call(function, *named.values())

    def _connect(self) -> None:
        """Create and connect an instance of the client class, unless this session already has an instance."""
        if self.client is not None:
            return
        self.client = self.client_class()
        self.client.options = self.options
        self._has_own_request_id = True  # `connect` may still create the attribute
        try:
            self.call("connect", *self.address)
            self._has_own_request_id = getattr(self.client, "request_id", None) not in (None, "")
        except BaseException:
            self._close_client()
            raise

    def read_in_transaction(self, key: str) -> Any:
        """Read a key in a transaction. If the read fails, reconnect and try once more."""
        try:
            ((_, _, value),) = self.call("transaction", [["r", key, None]])
        except Exception:
            self._close_client()
            self._connect()
            ((_, _, value),) = self.call("transaction", [["r", key, None]])
        return value

    def _transact(self, steps: Steps, requested: list[list[Any]]) -> list[list[Any]]:
        """Execute a transaction, and return its steps with the results of the reads."""
        if self.shared is not None:
            for _, key, value in requested:
                self.shared.record({"key": key, "value": value})
        if written := next((f for f, _, _ in requested if f != "r"), None):
            self._connect()
            self.rollback.probe(self, written)
        if self.rollback.works is False:
            raise ValueError(operation_errors.NO_ROLLBACK)
        self._connect()
        done = self.call("transaction", steps)
        if not steps.all_taken:
            raise ValueError("`transaction` has returned before it had taken all of its steps")
        if not isinstance(done, (list, tuple)) or [list(step[:2]) for step in done] != [step[:2] for step in requested]:
            raise TypeError(f"`transaction` returns the list of its steps with what was read, not {done!r:.200}")
        return [[f, key, read if f == "r" else value] for (f, key, value), (_, _, read) in zip(requested, done)]  # noqa: B905 (for older Pythons)

    def _role(self) -> Any:
        """Return the replica's role, or None if the client class has no `role` method. Raises if the replica does not
        respond.
        """
        if hasattr(self.client, "role"):
            return self.call("role")
        if hasattr(self.client, "read"):
            self.call("read", PROBE_KEY)
        elif hasattr(self.client, "transaction"):
            self.call("transaction", [["r", PROBE_KEY, None]])
        return None

    def call(self, method: str, *values: Any) -> Any:
        if not self._has_own_request_id:
            with suppress(AttributeError):  # the class has `__slots__`
                self.client.request_id = self.request_id
        result = getattr(self.client, method)(*values)
        if inspect.isawaitable(result):
            import asyncio  # slow to import

            self.loop = self.loop or asyncio.new_event_loop()
            result = self.loop.run_until_complete(result)
        return result

    def _close_client(self) -> None:
        try:
            if hasattr(self.client, "close"):
                self.call("close")
        except BaseException:
            pass  # the connection may be broken already
        self.client = None

    def close(self) -> None:
        self._close_client()
        if self.loop:
            self.loop.close()


def not_done(client: Any) -> tuple[Any, ...]:
    """Return the client's `not_done` attribute as a tuple. It names the exceptions which prove that an operation had no
    effect.
    """
    errors = getattr(client, "not_done", ())
    return (errors,) if isinstance(errors, type) else tuple(errors)


def _is_listed(error: BaseException, client: Any) -> bool:
    """Return whether the client's `not_done` covers the error, which means that the operation had no effect.

    Listing `Exception` or `BaseException` does not cover built-in exceptions that the client's own code raises, except
    for `OSError` and its subclasses.
    """
    listed = not_done(client)
    file = _file_of(type(client))
    cause = _blindly_caught_cause(error, type(client)) or error
    steps = _traceback_entries(cause)
    is_builtin = type(cause).__module__ == "builtins" and not isinstance(cause, OSError)
    if is_builtin and steps and _is_client_code(steps[-1], file):
        return isinstance(cause, tuple(kind for kind in listed if kind not in (Exception, BaseException)))
    return isinstance(error, listed)


def arguments(operation: dict[str, Any]) -> dict[str, Any]:
    """Return the arguments of an operation by name, in the order of its client method: `read(key)`, `write(key, value)` or
    `cas(key, old, new)`.
    """
    value: Any = operation.get("value")
    if operation["f"] == "cas":
        old, new = value
        return {"key": operation["key"], "old": old, "new": new}
    has_value = value is not None or ("value" in operation and operation["f"] in _TAKES_VALUE)
    return {"key": operation["key"], "value": value} if has_value else {"key": operation["key"]}


def _is_timeout(error: BaseException | None) -> bool:
    """Return whether the error, or any of its causes, is a timeout set by the client. Kernel timeouts have an `errno`
    and do not count.
    """
    while error is not None:
        of_asyncio = getattr(sys.modules.get("asyncio"), "TimeoutError", TimeoutError)  # differs before Python 3.11
        if isinstance(error, (TimeoutError, of_asyncio)) and getattr(error, "errno", None) is None:
            return True
        error = error.__cause__ or error.__context__
    return False


def describe(
    error: BaseException, client_class: Any, is_listed: bool = False, bug_reason: str = ""
) -> tuple[str, bool]:
    """Return a description of the error, and whether it is a bug in `client_class` (see the table in the module
    docstring).

    A non-empty `bug_reason` marks the error as a client bug regardless of its type, and replaces its message. The
    description names the last executed line of the client's code, except for an `OSError` that is not a client bug.
    `rashomon.checking.history.operation_errors` defines the format of the description.
    """
    if error.__cause__ is not None and str(error) == "coroutine raised StopIteration":
        error = error.__cause__  # undo Python's conversion to RuntimeError
    steps = _traceback_entries(error)
    file = _file_of(client_class)
    client_frames = [step for step in steps if _is_client_code(step, file)]
    if not bug_reason and (caught := _blindly_caught_cause(error, client_class)):
        text, is_client_bug = describe(caught, client_class, is_listed)
        if is_client_bug:
            return text, True
    was_raised = bool(steps) and _is_raise(steps[-1])
    if bug_reason or (_is_described(client_class) and isinstance(error, client_class.description_errors)):
        is_client_bug = True
    elif was_raised and steps[-1] in client_frames:
        is_client_bug = False
    elif isinstance(error, _PARSE_AND_USAGE_ERRORS):
        is_client_bug = True
    else:
        is_programming_error = type(error).__module__ == "builtins" and isinstance(error, _PROGRAMMING_ERRORS)
        is_client_bug = is_programming_error and not (was_raised and is_listed and client_frames)
    message = (bug_reason or str(error)) + (_quote_response(error, client_frames) if is_client_bug else "")
    has_location = is_client_bug or (
        client_frames and not isinstance(error, OSError) and not _is_described(client_class)
    )
    location = _error_location(client_frames, client_class) if has_location else ""
    described = operation_errors.OperationError(type(error).__name__, message, location, is_client_bug)
    return str(described).strip(": ")[:3000], is_client_bug


def _traceback_entries(error: BaseException) -> list[TracebackType]:
    """Return the entries of the error's traceback, from the frame that caught it to the frame that raised it."""
    steps: list[TracebackType] = []
    step = error.__traceback__
    while step is not None:
        steps.append(step)
        step = step.tb_next
    return steps


def _file_of(client_class: Any) -> Path:
    return Path(getattr(sys.modules.get(client_class.__module__), "__file__", None) or "?")


def _is_client_code(step: TracebackType, file: Path) -> bool:
    """Return whether a traceback entry belongs to a file in the same directory as the client's file."""
    return Path(step.tb_frame.f_code.co_filename).parent == file.parent


def _blindly_caught_cause(error: BaseException, client_class: Any) -> BaseException | None:
    """Return the cause of `error`, if the client caught that cause with a bare `except` or with `except Exception`.

    `except KeyError: raise NotFound` is deliberate, but `except Exception: raise NotDone` would report any bug in the
    client as an operation that had no effect.
    """
    cause = error.__cause__ or error.__context__
    step = cause.__traceback__ if cause is not None and cause is not error else None
    if step is None or not _is_client_code(step, _file_of(client_class)) or _is_described(client_class):
        return None
    names = {kind.__name__ for kind in type(cause).__mro__}
    for first, last, clauses in _try_statements(step.tb_frame.f_code.co_filename):
        caught_as = next((clause & names for clause in clauses if clause & names), None)
        if first <= step.tb_lineno <= last and caught_as:
            return cause if caught_as <= {"Exception", "BaseException"} else None
    return None


@functools.lru_cache(maxsize=None)  # noqa: UP033 (for older Pythons)
def _try_statements(path: str) -> list[tuple[int, int, list[set[str]]]]:
    """Return a tuple for each `try` block in the file at `path`: its first line, its last line, and the exception names
    of each `except` clause. Inner blocks come first.
    """
    try:
        tree = ast.parse(Path(path).read_bytes())
    except (OSError, SyntaxError, ValueError):
        return []
    statements = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Try):
            clauses = [
                {getattr(part, "id", getattr(part, "attr", "")) for part in ast.walk(handler.type)}
                if handler.type
                else {"BaseException"}
                for handler in node.handlers
            ]
            statements.append((node.body[0].lineno, node.body[-1].end_lineno or 0, clauses))
    return statements[::-1]


def _is_raise(step: TracebackType) -> bool:
    """Return whether a traceback entry is a `raise` or `assert` statement."""
    return dis.opname[step.tb_frame.f_code.co_code[step.tb_lasti]] == "RAISE_VARARGS"


def _is_described(client_class: Any) -> bool:
    """Return whether a class performs the operations of a description. Its errors are attributed to that description."""
    return getattr(client_class, "performs_described_operations", False) is True


def _error_location(client_frames: list[TracebackType], client_class: Any) -> str:
    if _is_described(client_class):
        return operation_errors.DESCRIPTION
    if not client_frames:  # the method was called with the wrong arguments, or its result is not a JSON value
        return _file_of(client_class).name
    return f"{Path(client_frames[-1].tb_frame.f_code.co_filename).name}:{client_frames[-1].tb_lineno}"


def _quote_response(error: BaseException, client_frames: list[TracebackType]) -> str:
    """Quote the response that the client failed to parse or index, if it can be found.

    For example, a `KeyError` in `response["balanse"]` gives ` in {"balance": 5}`.
    """
    if isinstance(error, json.JSONDecodeError):
        return f" in {error.doc!r}"
    if not client_frames or sys.version_info < (3, 11):
        return ""
    frame = client_frames[-1].tb_frame
    line, _, column, _ = list(frame.f_code.co_positions())[client_frames[-1].tb_lasti // 2]
    text = linecache.getline(frame.f_code.co_filename, line or 0).encode()[column or 0 :].decode("utf-8", "replace")
    match = re.match(r"(\w+)\[", text)
    return f" in {frame.f_locals[match[1]]!r}" if match and match[1] in frame.f_locals else ""


def interactive_steps(stream: Any, steps: list[Any]) -> Iterator[list[Any]]:
    """Yield the first steps of a transaction, and further steps as the harness sends them.

    Each `{"next": true}` message tells the harness that all earlier steps have been executed. The harness replies with a
    list such as `[["w", "x", 5], "commit"]` or `["rollback"]`.
    """
    while True:
        for step in steps:
            if step == "commit":
                return
            if step == "rollback":
                raise InterruptedError("this transaction is broken off on purpose")
            yield step
        stream.write(b'{"next": true}\n')
        stream.flush()
        steps = json.loads(stream.readline() or '["rollback"]')


def serve(
    connection: socket.socket, client_class: Any, options: dict[str, Any], shared: Any, rollback: Rollback
) -> None:
    # The harness may have disconnected. Closing the stream then fails too, because it flushes the remaining output.
    with suppress(OSError), connection, connection.makefile("rwb") as stream:
        session = Session(client_class, options, shared, rollback)
        try:
            for line in stream:
                request = json.loads(line)
                if "transaction" in request:
                    request["transaction"] = interactive_steps(stream, request["transaction"])
                stream.write(session.handle(request).encode() + b"\n")
                stream.flush()
        finally:
            session.close()


def override_host_names(address_by_host: dict[str, list[Any]]) -> None:
    """Patch `socket.getaddrinfo` so that each given host name resolves to a fixed address, regardless of the requested
    port.
    """
    look_up = socket.getaddrinfo

    def getaddrinfo(host: Any, port: Any, *more: Any, **options: Any) -> Any:
        return look_up(*address_by_host.get(host, (host, port)), *more, **options)

    socket.getaddrinfo = getaddrinfo


def main() -> None:
    path, name, options, *host_overrides = sys.argv[1:]
    if host_overrides:
        override_host_names(json.loads(host_overrides[0]))
    try:
        client_class = load_class(name)
    except ModuleNotFoundError as error:
        advice = f", in {sys.executable}: install it there, or choose another interpreter with the `python:` key"
        print(f"{name}: {error}{'' if 'RASHOMON_IN_RUNNER' in os.environ else advice}", file=sys.stderr)
        sys.exit(127)  # as a shell does for a missing program
    except (Exception, SystemExit) as error:
        sys.exit(f"{name} cannot be imported: {type(error).__name__}: {error}")
    try:
        isinstance(None, not_done(client_class))
    except TypeError:
        sys.exit(
            f"{name}: `not_done` must list exception classes, as in (ConnectionRefusedError,), not {client_class.not_done!r}"
        )
    # A normal import could pick up a module of the same name from the client's directory.
    shared = runpy.run_path(str(Path(__file__).with_name("shared_state.py")))["SharedState"](client_class)
    rollback = Rollback()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen(512)
        listener.settimeout(None)
        while True:
            connection, _ = listener.accept()
            connection.settimeout(None)  # the client class may have called `socket.setdefaulttimeout`
            served = connection, client_class, json.loads(options), shared, rollback
            threading.Thread(target=serve, args=served, daemon=True).start()


if __name__ == "__main__":
    main()
