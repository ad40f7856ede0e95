"""Detects and explains the ways in which a user's protocol can misuse the interface in `rashomon.node.protocol`.

The simulator and the real replica both use this module, so a bug gets the same message on every kind of cluster:

- `class_problem` finds bugs that would break every run. The campaign is rejected before it starts.
- `checked_status` and `checked_observations` call the protocol's reporting methods, and validate the results.
- `explain_exception` describes an exception that crashed a replica, with the line of the user's code and the fix.

A deviation that does no harm is tolerated. For example, a key may be missing from a status until the harness needs it.
"""

from __future__ import annotations

import inspect
import json
import reprlib
import traceback
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from types import FrameType, NoneType
from typing import Any, NoReturn, cast

from rashomon.node.observations import Observation
from rashomon.node.protocol import Io, Outcome, Protocol, ProtocolOptions, Request, Status

Fail = Callable[[str], NoReturn]
"""The type of a function that raises an exception with the given message about a bug in a protocol."""

_PARAMETERS_BY_METHOD = {
    "__init__": ("io", "machine", "options"),
    "recover": ("records",),
    "on_request": ("request",),
    "on_message": ("sender", "message"),
    "on_timer": ("name",),
    "on_change": ("request",),
    "status": (),
    "position": (),
    "observe": (),
}
_ALWAYS_CALLED = ("__init__", "recover", "on_request", "status")
"""The methods that every run calls. A wrong signature of any other method is only reported when that method is called."""

_STATUS_TYPES: Mapping[str, tuple[tuple[type, ...], str]] = {
    "role": ((str,), "a string"),
    "leader": ((str, NoneType), "a replica's name or None"),
    "term": ((str, int, tuple, list, NoneType), "an integer, a string or None"),
    "log_index": ((int,), "an integer"),
    "commit_index": ((int,), "an integer"),
    "digest": ((str,), "a string"),
    "members": ((list, tuple, NoneType), "a list of replica names"),
    "details": ((dict,), "a dict"),
}
"""Maps each key of a status to its allowed types, and to a phrase for these types."""
_REQUIRED_KEYS = dict.fromkeys(("role", "leader", "term", "log_index", "commit_index", "digest")).keys()
_STATUS_EXAMPLE = (
    '{"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, '
    '"digest": self.machine.digest()}'
)
_JSON_ADVICE = "use only dicts with string keys, lists, strings, finite numbers, booleans and None"


class ProtocolError(Exception):
    """A protocol in a real replica has misused its interface. The message names the protocol and says how to fix it."""


def class_problem(protocol: Any) -> str | None:
    """Return an error message if `protocol` is a subclass of `Protocol` that cannot run, and None otherwise."""
    if not (isinstance(protocol, type) and issubclass(protocol, Protocol)):
        return None
    problem = next(_class_problems(protocol), None)
    return problem and _blame(protocol, problem)


def _class_problems(protocol: type[Protocol]) -> Iterator[str]:
    if missing := sorted(protocol.__abstractmethods__):
        signatures = ", ".join(f"`{_expected_signature(method)}`" for method in missing)
        advice = "define them, with the body `pass` for a handler that has nothing to do"
        yield f"the class lacks required methods: {signatures}; {advice} (see `help(rashomon.Protocol)`)"
    for method in _PARAMETERS_BY_METHOD:
        if inspect.iscoroutinefunction(getattr(protocol, method)):
            yield f"`{method}` is `async`, but nothing awaits it: write `{_expected_signature(method)}`"
        if method in _ALWAYS_CALLED and (problem := _method_problem(protocol, method)):
            yield problem
    if not (isinstance(protocol.Options, type) and hasattr(protocol.Options, "model_validate")):
        yield f"`Options` must be a subclass of rashomon.{ProtocolOptions.__name__}, not {_show(protocol.Options)}"
    attributes: list[tuple[str, Callable[[Any], bool], str]] = [
        ("consistency", lambda value: isinstance(value, str), 'a string, such as "linearizable"'),
        ("roles", _is_none_or_container, 'a tuple of strings, such as ("leader", "follower")'),
        ("known_parts", _is_none_or_container, 'None or a tuple such as ("server", "spare")'),
        (
            "background_messages",
            lambda value: hasattr(value, "__contains__"),
            'a set of message types, such as frozenset({"heartbeat"})',
        ),
        (
            "message_templates",
            _are_templates,
            'a dict of strings or lists of strings, such as {"ack": "ack of {index}"}',
        ),
        (
            "machines",
            lambda value: value is None or isinstance(value, Mapping),
            'None or a dict such as {"kv": {"read", "write"}}',
        ),
    ]
    for attribute, is_valid, expected in attributes:
        if not is_valid(value := getattr(protocol, attribute)):
            yield f"`{attribute}` must be {expected}, not {_show(value)}"


def _is_none_or_container(value: object) -> bool:
    return value is None or hasattr(value, "__contains__")


def _are_templates(value: object) -> bool:
    """Return whether `describe_message` can use this value as its templates. It treats every empty value like `{}`."""
    if not isinstance(value, Mapping):
        return not value
    return all(isinstance(templates, Iterable) for templates in value.values())


def _expected_signature(method: str) -> str:
    return f"def {method}({', '.join(('self', *_PARAMETERS_BY_METHOD.get(method, ())))})"


def _method_problem(owner: Protocol | type[Protocol], method: str) -> str | None:
    """Return an error message if the host cannot call this method of a protocol class or instance."""
    function = getattr(owner, method)
    if not callable(function):
        return f"the attribute `{method}` ({_show(function)}) hides the method `{method}`: rename the attribute"
    is_unbound = isinstance(owner, type) and inspect.isfunction(inspect.getattr_static(owner, method))
    try:
        signature = inspect.signature(function, follow_wrapped=False)
    except (TypeError, ValueError):  # some callables have no signature
        return None
    try:
        signature.bind(*[None] * (is_unbound + len(_PARAMETERS_BY_METHOD[method])))
    except TypeError:
        return f"`{method}` has the wrong parameters: write `{_expected_signature(method)}`"
    return None


def checked_status(protocol: Protocol, fail: Fail, copy: Callable[[Any], Any] | None = None) -> Status:
    """Return `protocol.status()`, or call `fail` if it raises an exception or its result is unusable.

    `copy` is an optional function that copies the status through JSON. If keys are missing, the returned dict calls `fail`
    when a missing key is read.
    """
    try:
        status: Any = protocol.status()
    except Exception as error:
        fail(
            _blame(type(protocol), _method_problem(protocol, "status") or f"status() {_raised(type(protocol), error)}")
        )
    if not isinstance(status, dict):
        fail(_blame(type(protocol), f"status() returned {_show(status)}: return a dict such as {_STATUS_EXAMPLE}"))
    if copy is not None:
        try:
            status = copy(status)
        except (TypeError, ValueError):
            fail(_blame(type(protocol), _json_problem("the result of status()", status) or "status() is not JSON"))
        if isinstance(status.get("term"), list | dict):  # a ballot such as (3, 1): the harness needs a hashable term
            status["term"] = str(status["term"])
    if protocol.changes_members and (problem := _status_type_problem(status, "members")):
        fail(_blame(type(protocol), problem))
    if status.keys() >= _REQUIRED_KEYS:
        return cast(Status, status)
    missing = ", ".join(key for key in _REQUIRED_KEYS if key not in status)
    problem = f"the result of status() lacks {missing}: return all the keys of {_STATUS_EXAMPLE}"
    return cast(Status, _IncompleteStatus(status, lambda: fail(_blame(type(protocol), problem))))


class _IncompleteStatus(dict[str, Any]):
    """A status that lacks required keys. Reading a missing key reports the protocol's bug instead of raising `KeyError`."""

    def __init__(self, status: Mapping[str, Any], on_missing: Callable[[], NoReturn]) -> None:
        super().__init__(status)
        self._on_missing = on_missing

    def __missing__(self, key: str) -> NoReturn:
        self._on_missing()


def status_warning(protocol: type[Protocol], status: Mapping[str, Any]) -> str | None:
    """Return a message if a value in the status has the wrong type. The run can continue, but its reports may be wrong."""
    problem = next(filter(None, (_status_type_problem(status, key) for key in _STATUS_TYPES)), None)
    return problem and _blame(protocol, problem)


def _status_type_problem(status: Mapping[str, Any], key: str) -> str | None:
    types, expected = _STATUS_TYPES[key]
    if key not in status or isinstance(status[key], types):
        return None
    return f"status() returned {_show(status[key])} for {key!r}, which must be {expected}"


def checked_observations(protocol: Protocol, fail: Fail) -> list[Observation]:
    """Return the results of `protocol.observe()`, or call `fail` if it raises an exception or returns something else."""
    try:
        observations: list[Any] = list(protocol.observe() or ())
    except Exception as error:
        problem = _method_problem(protocol, "observe") or _base_attribute_problem(protocol)
        fail(_blame(type(protocol), problem or f"observe() {_raised(type(protocol), error)}"))
    for observation in observations:
        if not isinstance(observation, Observation):
            advice = "use the classes of rashomon.node.observations, such as `Agreed`"
            fail(_blame(type(protocol), f"{_show(observation)} is not an observation: {advice}"))
    return observations


def _base_attribute_problem(protocol: Protocol) -> str | None:
    """Return an error message if an attribute that `Protocol.__init__` sets is missing or was replaced."""
    if not all(hasattr(protocol, name) for name in ("io", "machine", "options", "observations")):
        return "`__init__` must call `super().__init__(io, machine, options)` first"
    if not hasattr(protocol.observations, "take"):
        return "`self.observations` belongs to the base class: give your attribute another name"
    return None


def explain_exception(protocol: type[Protocol], instance: Protocol | None, error: Exception) -> str:
    """Describe an exception that the protocol's constructor or a handler raised. `instance` is None for the constructor."""
    if isinstance(error, ProtocolError):
        return str(error)
    if problem := _io_problem(error):
        return _blame(protocol, f"{problem}{_location(protocol, error)}")
    if isinstance(error, AttributeError) and error.obj is instance is not None and not hasattr(instance, "io"):
        return _blame(protocol, _base_attribute_problem(instance) or str(error))
    if isinstance(error, TypeError) and instance is not None:
        for method in ("on_message", "on_timer", "on_change", "position", *_ALWAYS_CALLED[1:]):
            function = getattr(instance, method)
            # Python's message names the function that rejected its arguments, or the type that is not callable.
            culprit = (
                f"{getattr(function, '__name__', '')}()" if callable(function) else f"{type(function).__name__}' object"
            )
            if culprit in str(error) and (problem := _method_problem(instance, method)):
                return _blame(protocol, problem)
    return f"a handler of the protocol {_raised(protocol, error)}"


def exception_in_user_code(protocol: type[Protocol], error: Exception) -> str | None:
    """Return an error message if a method of the user's protocol raised the exception, and None otherwise."""
    for frame, _ in _user_frames(protocol, error):
        owner = frame.f_locals.get("self", frame.f_locals.get("cls"))
        if isinstance(owner, protocol) or (isinstance(owner, type) and issubclass(owner, protocol)):
            return _blame(protocol, f"{frame.f_code.co_name}() {_raised(protocol, error)}")
    return None


def _io_problem(error: Exception) -> str | None:
    """If the exception came from a method of `Io`, return a message about the argument that caused it.

    The arguments are read from the traceback, so that valid calls, which are very frequent, pay for no checks.
    """
    for frame, _ in traceback.walk_tb(error.__traceback__):
        io = frame.f_locals.get("self")
        if not (isinstance(io, Io) and frame.f_globals.get("__name__", "").startswith("rashomon.")):
            continue
        if problem := next(filter(None, _argument_problems(io, frame.f_code.co_name, frame.f_locals)), None):
            return problem
    return None


def _argument_problems(io: Io, method: str, arguments: Mapping[str, Any]) -> Iterator[str | None]:
    if method == "send":
        peer = arguments["peer"]
        if peer == io.id:
            yield f"{io.id} passed its own name to io.send: handle the message locally, and send only to `self.io.peers`"
        elif peer not in io.peers:
            yield f"io.send got the unknown replica {_show(peer)}: use a name from `self.io.peers`, which is {io.peers}"
        yield _object_problem("the message passed to io.send", arguments["message"])
    elif method == "append":
        yield _object_problem("the record passed to io.append", arguments["record"])
    elif method == "compact":
        records = arguments["records"]
        if isinstance(records, dict) or not hasattr(records, "__iter__"):
            yield f"io.compact needs a list of records, not {_show(records)}"
        elif isinstance(records, list | tuple):
            yield _json_problem("the list of records passed to io.compact", records)
    elif method == "reply":
        request, outcome = arguments["request"], arguments["outcome"]
        if not isinstance(request, Request):
            yield f"io.reply needs the Request that on_request received as its first argument, not {_show(request)}"
        elif not isinstance(outcome, Outcome) or outcome.type not in ("ok", "fail", "info"):
            advice = "use `Outcome.ok(result)`, `Outcome.fail(error)` or `Outcome.info(error)`"
            yield f"io.reply needs a valid Outcome, not {_show(outcome)}: {advice}"
        else:
            yield _json_problem("the outcome passed to io.reply", outcome)
    elif method == "set_timer":
        name, seconds = arguments["name"], arguments["seconds"]
        yield f"io.set_timer needs a name and a finite number of seconds, not {_show(name)} and {_show(seconds)}"


def _object_problem(subject: str, value: Any) -> str | None:
    if not isinstance(value, dict):
        return f'{subject} must be a dict such as {{"type": "ack"}}, not {_show(value)}'
    return _json_problem(subject, value)


def _json_problem(subject: str, value: Any) -> str | None:
    """Return an error message if `value` cannot be encoded as JSON. `subject` names the value in that message."""

    def reject(part: object) -> NoReturn:
        raise TypeError(f"it contains {_show(part)}, of type {type(part).__name__}")

    try:
        json.dumps(value, allow_nan=False, default=reject)
    except (TypeError, ValueError, RecursionError) as error:
        return f"{subject} is not JSON ({error}): {_JSON_ADVICE}"
    return None


def _blame(protocol: type[Protocol], problem: str) -> str:
    return f"a bug in the protocol {protocol.__name__}: {problem}"


def _raised(protocol: type[Protocol], error: Exception) -> str:
    return f"raised {type(error).__name__}: {error}{_location(protocol, error)}"


def _location(protocol: type[Protocol], error: Exception) -> str:
    """Return the innermost line of the user's code in the traceback, such as ` (copies.py, line 12)`, or an empty string."""
    frames = _user_frames(protocol, error)
    return f" ({Path(frames[-1][0].f_code.co_filename).name}, line {frames[-1][1]})" if frames else ""


def _user_frames(protocol: type[Protocol], error: Exception) -> list[tuple[FrameType, int]]:
    """Return the traceback's frames and line numbers in the modules that define the user's protocol, outermost first."""
    modules = {base.__module__ for base in protocol.__mro__ if not base.__module__.startswith("rashomon.")}
    modules -= {"abc", "builtins"}
    return [
        (frame, line)
        for frame, line in traceback.walk_tb(error.__traceback__)
        if frame.f_globals.get("__name__") in modules
    ]


def _show(value: object) -> str:
    """Return a short representation of a value for an error message."""
    shortener = reprlib.Repr()
    shortener.maxother = 80
    return shortener.repr(value)
