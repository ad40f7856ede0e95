"""Runs the client class of a system under test, in the namespace of the clients: so its library needs to know of no proxy.

    a client of the harness --- Unix socket --- a thread with one object of the class --- a replica

The process is started as a script by the Python that has the class's libraries, and imports only the standard library. Its
arguments are the name of the socket, in the present folder; `file.py:Class`; and the options of the system as a JSON object. A
fourth one may say where host names lead, if they don't do so by themselves: `{"n1": ["127.0.0.1", 21001]}`.

Each line on a connection is a request, and gets one line as an answer:

    {"connect": ["n1", 2.0]}                          {"ok": null}, or {"fail": "ConnectionRefusedError: ..."}
    {"f": "write", "key": "x", "value": 5}            {"ok": null}, {"fail": ...} if it certainly did nothing, or {"info": ...}
    {"f": "transaction", "value": [["r", "x", null]]} {"ok": [["r", "x", 5]]}, and else as above
    {"role": true}                                    {"ok": "leader"}, or {"ok": null} if the class has no `role`
    {"members": true}                                 {"ok": ["n1", "n2", "n3"]}
    {"change": ["join", "n4"]}                        {"ok": null} when n4 is a member; so it is for `leave`
    {"shared": true}                                  {"ok": ["`Store.newest`"]}: see `shared_state.py`
    {"transaction": "by turns"}                       as a transaction, but each step is asked for: see `steps_by_turns`

What a method raises is an unknown outcome, or a failure if `not_done` lists it. A MISTAKE of the client is always an unknown
outcome: an IndexError says nothing about the system, whatever the class thinks of it. So mistakes can't accuse a system of an
operation that "failed" and was seen all the same. Whether they hide something is judged by the checker `client`.

**Transactions.** `transaction(steps)` takes the steps one by one, commits after the last one, and returns them with what was
read. If anything is raised it rolls back, also if taking the next step raises::

    def transaction(self, steps):
        with self.connection.transaction():     # BEGIN; then COMMIT, or ROLLBACK after an error
            return [[f, key, self.step(f, key, value)] for f, key, value in steps]

So an error before all steps were taken means that nothing happened: no COMMIT was sent. After that only `not_done` says so.
This is believed once it was tried: before the first transaction that writes, one is broken off, and must leave nothing behind.

| error                                                                            | a mistake |
|----------------------------------------------------------------------------------|-----------|
| a timeout after less than a tenth of the time that `connect` was given           | yes       |
| raised in an `except Exception:` of the client that has caught a mistake         | yes       |
| raised by a `raise` in the client's own file, of any class                       | no        |
| an answer that can't be read, or a library that is used wrongly (`_NEVER_MEANT`) | yes       |
| of a class that somebody has defined, such as a library's `KeyNotFoundError`     | no        |
| IndexError, KeyError, TypeError, ... (`_MISTAKES`)                               | yes       |
| the same, but raised by a `raise` in a library, and listed in `not_done`         | no        |
| anything else, such as a timeout                                                 | no        |

`not_done = Exception` doesn't cover Python's own errors that come from the client's file, such as that of an `assert`.
"""

from __future__ import annotations

import ast
import asyncio
import binascii
import dis
import functools
import importlib.util
import inspect
import json
import linecache
import random
import re
import runpy
import socket
import struct
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from http.client import ImproperConnectionState
from pathlib import Path
from types import SimpleNamespace, TracebackType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from rashomon.harness.history import operation_errors
else:  # this Python may not have Rashomon installed
    operation_errors = SimpleNamespace(
        **runpy.run_path(str(Path(__file__).resolve().parents[2] / "history/operation_errors.py"))
    )

PROBE_KEY = "rashomon-probe"
"""A key that no workload uses: reading it shows whether a replica answers."""

_MISTAKES = (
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
"""The functions that are called with their value also if that is null. Others, such as `read`, have none then."""
_TOO_EARLY = 0.1
"""The share of `timeout` that a client waits at least, if it doesn't take seconds for milliseconds."""
_NEVER_MEANT = (ImproperConnectionState, SyntaxError, UnicodeError, binascii.Error, json.JSONDecodeError, struct.error)


def load_class(name: str) -> Any:
    """Import `file.py:Class`. Modules beside the file can be imported too."""
    file, _, attribute = name.rpartition(":")
    path = Path(file)
    sys.path.insert(0, str(path.parent))
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if spec is None or spec.loader is None:
        raise ImportError(f"{path} is no Python file")
    module = importlib.util.module_from_spec(spec)
    sys.modules[path.stem] = module
    spec.loader.exec_module(module)
    return getattr(module, attribute)


class Steps:
    """The steps of a transaction, to be taken one by one."""

    def __init__(self, steps: list[list[Any]]) -> None:
        self._steps = steps
        self.all_taken = False
        """From then on a COMMIT may have been sent."""

    def __iter__(self) -> Iterator[list[Any]]:
        for step in self._steps:
            yield list(step)
        self.all_taken = True


class Rollback:
    """Whether the class rolls back what it doesn't commit. All sessions share what one of them has found out."""

    def __init__(self) -> None:
        self.works: bool | None = None
        """None: not known yet."""
        self._lock = threading.Lock()

    def find_out(self, session: Session, f: str) -> None:
        """Write a value in a transaction that is broken off, and look whether it is still there."""
        if self.works is not None or not self._lock.acquire(blocking=False):
            return
        value, was_written = random.randrange(1_000_000, 1_000_000_000), False

        def steps() -> Iterator[list[Any]]:
            nonlocal was_written
            yield [f, PROBE_KEY, value]
            was_written = True
            raise InterruptedError("this transaction is broken off on purpose")

        try:
            with suppress(Exception):
                session.call("transaction", steps())
            if was_written:
                found = session.read_in_transaction(PROBE_KEY)
                self.works = found != value and not (isinstance(found, (list, tuple)) and value in found)
        except Exception:
            pass  # such as a replica that can't be reached: the next transaction tries it again
        finally:
            self._lock.release()


class Session:
    """One object of the class, for one connection of the harness."""

    def __init__(
        self, kind: Any, options: dict[str, Any], shared: Any = None, rollback: Rollback | None = None
    ) -> None:
        self.kind, self.options, self.shared = kind, options, shared
        self.rollback = rollback or Rollback()
        self.client: Any = None
        self.loop: asyncio.AbstractEventLoop | None = None
        self.address: tuple[str, float] = ("", 0.0)
        """What `connect` is called with: the host, and the timeout in seconds."""

    def answer(self, request: dict[str, Any]) -> str:
        """Return the answer to a request, as JSON."""
        began = time.monotonic()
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
                result = self.call(request["f"], *arguments(request))
            return json.dumps({"ok": result})
        except BaseException as error:  # also `SystemExit` and `CancelledError`, after which this thread would just end
            is_listed = _is_listed(error, self.client)
            seconds = time.monotonic() - began
            is_early = _is_timeout(error) and seconds < _TOO_EARLY * self.address[1]
            early = operation_errors.early_timeout(seconds, self.address[1]) if is_early else ""
            text, is_mistake = describe(error, self.kind, is_listed, early)
            if "connect" in request:
                return json.dumps({"fail": text})
            if steps is not None and self.client is None:
                return json.dumps({"fail": operation_errors.connect_failure(text)})
            if steps is not None and not is_listed:
                self._close_client()  # the connection may be broken
                is_listed = self.rollback.works is True and not steps.all_taken
            return json.dumps({"fail" if is_listed and not is_mistake else "info": text})

    def _connect(self) -> None:
        """Make an object of the class and connect it, unless there is one."""
        if self.client is not None:
            return
        self.client = self.kind()
        self.client.options = self.options
        try:
            self.call("connect", *self.address)
        except BaseException:
            self._close_client()
            raise

    def read_in_transaction(self, key: str) -> Any:
        """Return what a key holds, by a new connection if the present one is of no use any more."""
        try:
            ((_, _, found),) = self.call("transaction", [["r", key, None]])
        except Exception:
            self._close_client()
            self._connect()
            ((_, _, found),) = self.call("transaction", [["r", key, None]])
        return found

    def _transact(self, steps: Steps, asked: list[list[Any]]) -> list[list[Any]]:
        """Execute a transaction, and return its steps with the results of the reads."""
        if self.shared is not None:
            for _, key, value in asked:
                self.shared.record({"key": key, "value": value})
        if written := next((f for f, _, _ in asked if f != "r"), None):
            self._connect()
            self.rollback.find_out(self, written)
        if self.rollback.works is False:
            raise ValueError(operation_errors.NO_ROLLBACK)
        self._connect()
        done = self.call("transaction", steps)
        if not steps.all_taken:
            raise ValueError("`transaction` has returned before it had taken all of its steps")
        if not isinstance(done, (list, tuple)) or [list(one[:2]) for one in done] != [one[:2] for one in asked]:
            raise TypeError(f"`transaction` returns the list of its steps with what was read, not {done!r:.200}")
        return [[f, key, read if f == "r" else value] for (f, key, value), (_, _, read) in zip(asked, done)]  # noqa: B905 (for older Pythons)

    def _role(self) -> Any:
        """Return the role, if the class can tell it. Raises if the replica doesn't answer."""
        if hasattr(self.client, "role"):
            return self.call("role")
        if hasattr(self.client, "read"):
            self.call("read", PROBE_KEY)
        elif hasattr(self.client, "transaction"):
            self.call("transaction", [["r", PROBE_KEY, None]])
        return None

    def call(self, method: str, *values: Any) -> Any:
        result = getattr(self.client, method)(*values)
        if inspect.isawaitable(result):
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
    """Return the errors after which an operation certainly did nothing. A class may list them, or name a single one."""
    errors = getattr(client, "not_done", ())
    return (errors,) if isinstance(errors, type) else tuple(errors)


def _is_listed(error: BaseException, client: Any) -> bool:
    """Whether `not_done` says that the operation did nothing. A catch-all class does not vouch for the client's own code."""
    listed = not_done(client)
    file = _file_of(type(client))
    cause = _blindly_caught_cause(error, file) or error
    steps = _steps(cause)
    is_python_own = type(cause).__module__ == "builtins" and not isinstance(cause, OSError)
    if is_python_own and steps and _is_own(steps[-1], file):
        return isinstance(cause, tuple(kind for kind in listed if kind not in (Exception, BaseException)))
    return isinstance(error, listed)


def arguments(operation: dict[str, Any]) -> list[Any]:
    """Return what the method of an operation is called with: `read(key)`, `write(key, value)`, `cas(key, old, new)`."""
    value: Any = operation.get("value")
    if operation["f"] == "cas":
        old, new = value
        return [operation["key"], old, new]
    has_value = value is not None or ("value" in operation and operation["f"] in _TAKES_VALUE)
    return [operation["key"], value] if has_value else [operation["key"]]


def _is_timeout(error: BaseException | None) -> bool:
    """Whether the error, or one that led to it, says that a time was over. The kernel's own limits have an `errno`."""
    while error is not None:
        if isinstance(error, (TimeoutError, asyncio.TimeoutError)) and getattr(error, "errno", None) is None:
            return True
        error = error.__cause__ or error.__context__
    return False


def describe(error: BaseException, kind: Any, is_listed: bool = False, mistake: str = "") -> tuple[str, bool]:
    """Return the error in words, and whether it is a mistake of the client's class `kind`, by the table above.

    `mistake` says why it is one whatever its class. `rashomon.harness.history.operation_errors` defines the format.

    The place is the last line that was reached in the client's own file, or in one beside it.
    """
    if error.__cause__ is not None and str(error) == "coroutine raised StopIteration":
        error = error.__cause__  # Python has replaced it
    steps, file = _steps(error), _file_of(kind)
    own = [step for step in steps if _is_own(step, file)]
    if not mistake and (caught := _blindly_caught_cause(error, file)):
        text, is_mistake = describe(caught, kind, is_listed)
        if is_mistake:
            return text, True
    was_raised = bool(steps) and _is_raise(steps[-1])
    if mistake:
        is_mistake = True
    elif was_raised and steps[-1] in own:
        is_mistake = False
    elif isinstance(error, _NEVER_MEANT):
        is_mistake = True
    else:
        is_python_own = type(error).__module__ == "builtins" and isinstance(error, _MISTAKES)
        is_mistake = is_python_own and not (was_raised and is_listed and own)
    message = (mistake or str(error)) + (_unread(error, own) if is_mistake else "")
    has_place = is_mistake or (own and not isinstance(error, OSError) and not _is_http(file))
    place = _place(own, file) if has_place else ""
    described = operation_errors.OperationError(type(error).__name__, message, place, is_mistake)
    return str(described).strip(": ")[:3000], is_mistake


def _steps(error: BaseException) -> list[TracebackType]:
    """Return the steps of the error's traceback, from where it was caught to where it was raised."""
    steps: list[TracebackType] = []
    step = error.__traceback__
    while step is not None:
        steps.append(step)
        step = step.tb_next
    return steps


def _file_of(kind: Any) -> Path:
    return Path(getattr(sys.modules.get(kind.__module__), "__file__", None) or "?")


def _is_own(step: TracebackType, file: Path) -> bool:
    """Whether this step of a traceback is in the client's file, or in one next to it."""
    return Path(step.tb_frame.f_code.co_filename).parent == file.parent


def _blindly_caught_cause(error: BaseException, file: Path) -> BaseException | None:
    """Return the error that led to this one, if the client caught it with a bare `except` or with `except Exception`.

    `except KeyError: raise NotFound` is deliberate. `except Exception: raise NotDone` would turn any bug into a refusal.
    """
    cause = error.__cause__ or error.__context__
    step = cause.__traceback__ if cause is not None and cause is not error else None
    if step is None or not _is_own(step, file) or _is_http(file):
        return None
    names = {kind.__name__ for kind in type(cause).__mro__}
    for first, last, clauses in _try_statements(step.tb_frame.f_code.co_filename):
        caught_as = next((clause & names for clause in clauses if clause & names), None)
        if first <= step.tb_lineno <= last and caught_as:
            return cause if caught_as <= {"Exception", "BaseException"} else None
    return None


@functools.lru_cache(maxsize=None)  # noqa: UP033 (for older Pythons)
def _try_statements(path: str) -> list[tuple[int, int, list[set[str]]]]:
    """Return the first and last line of each `try` block, inner blocks first, and the class names in each of its clauses."""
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
    """Whether this step of a traceback is a statement `raise` or `assert`."""
    return dis.opname[step.tb_frame.f_code.co_code[step.tb_lasti]] == "RAISE_VARARGS"


def _is_http(file: Path) -> bool:
    """Whether the class is `http_operations.HttpOperations`: what its user has written is the description."""
    return file.parent == Path(__file__).parent


def _place(own: list[TracebackType], file: Path) -> str:
    if _is_http(file):
        return "the description"
    if not own:  # a method was called that takes other arguments, or its result is no JSON value
        return file.name
    return f"{Path(own[-1].tb_frame.f_code.co_filename).name}:{own[-1].tb_lineno}"


def _unread(error: BaseException, own: list[TracebackType]) -> str:
    """Return the answer that could not be used, if it is known: ` in {"balance": 5}` for `answer["balanse"]`."""
    if isinstance(error, json.JSONDecodeError):
        return f" in {error.doc!r}"
    if not own or sys.version_info < (3, 11):
        return ""
    frame = own[-1].tb_frame
    line, _, column, _ = list(frame.f_code.co_positions())[own[-1].tb_lasti // 2]
    text = linecache.getline(frame.f_code.co_filename, line or 0).encode()[column or 0 :].decode("utf-8", "replace")
    found = re.match(r"(\w+)\[", text)
    return f" in {frame.f_locals[found[1]]!r}" if found and found[1] in frame.f_locals else ""


def steps_by_turns(stream: Any) -> Iterator[list[Any]]:
    """Yield the steps of a transaction when the harness allows them. When one is asked for, those before have been executed.

    {"next": true}     {"step": ["w", "x", 5]}, {"end": "commit"}, or {"end": "rollback"}
    """
    while True:
        stream.write(b'{"next": true}\n')
        stream.flush()
        turn = json.loads(stream.readline() or '{"end": "rollback"}')
        if turn.get("end") == "commit":
            return
        if "end" in turn:
            raise InterruptedError("this transaction is broken off on purpose")
        yield turn["step"]


def serve(connection: socket.socket, kind: Any, options: dict[str, Any], shared: Any, rollback: Rollback) -> None:
    # The harness may wait no longer. Then closing the stream fails too, since that writes what is left.
    with suppress(OSError), connection, connection.makefile("rwb") as stream:
        session = Session(kind, options, shared, rollback)
        try:
            for line in stream:
                request = json.loads(line)
                if "transaction" in request:
                    request["transaction"] = steps_by_turns(stream)
                stream.write(session.answer(request).encode() + b"\n")
                stream.flush()
        finally:
            session.close()


def lead_names(places: dict[str, list[Any]]) -> None:
    """Let these host names lead to other addresses, whatever the port, for everybody who asks Python."""
    look_up = socket.getaddrinfo

    def getaddrinfo(host: Any, port: Any, *more: Any, **options: Any) -> Any:
        return look_up(*places.get(host, (host, port)), *more, **options)

    socket.getaddrinfo = getaddrinfo


def main() -> None:
    path, name, options, *places = sys.argv[1:]
    if places:
        lead_names(json.loads(places[0]))
    try:
        kind = load_class(name)
    except ModuleNotFoundError as error:
        print(
            f"{name}: {error}, in {sys.executable}: install it there, or name another Python by `python:`",
            file=sys.stderr,
        )
        sys.exit(127)  # as a shell does for a missing program
    except (Exception, SystemExit) as error:
        sys.exit(f"{name} cannot be imported: {type(error).__name__}: {error}")
    try:
        isinstance(None, not_done(kind))
    except TypeError:
        sys.exit(f"{name}: `not_done` lists classes of errors, as in (ConnectionRefusedError,), not {kind.not_done!r}")
    # Not imported: the client's folder may have a module of the same name.
    shared = runpy.run_path(str(Path(__file__).with_name("shared_state.py")))["SharedState"](kind)
    rollback = Rollback()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen(512)
        listener.settimeout(None)
        while True:
            connection, _ = listener.accept()
            connection.settimeout(None)  # whatever the class does by `socket.setdefaulttimeout`
            served = connection, kind, json.loads(options), shared, rollback
            threading.Thread(target=serve, args=served, daemon=True).start()


if __name__ == "__main__":
    main()
