"""Defines the stored format of an operation's `error`. This module writes that string, and parses it into an `OperationError`.

A history records an error as one string. **That string is a file format. Do not reword the phrases in this module**: stored
runs contain them, and must keep their verdicts when they are checked again. Other code uses `OperationError` and never searches
the string itself.

| string                                                          | meaning                                            |
|-----------------------------------------------------------------|----------------------------------------------------|
| `TimeoutError: timed out`                                       | an exception and its message                       |
| `RuntimeError (client.py:45): no leader`                        | raised on purpose at this line of the client       |
| `IndexError (mistake in client.py:14): list index out of range` | a bug in the client                                |
| `RuntimeError: status 500: no leader`                           | an HTTP status that the description does not list  |
| `RuntimeError: status 500 for GET /kv/{key}: no leader`         | the same, with the request from the description    |
| `RuntimeError: status 200 for PUT /kv: declined: {"ok": false}` | a response that the description declares a refusal |
| `RuntimeError: exit 1: no leader`                               | the same for a command, or `reply` at its prompt   |
| `cannot connect: TimeoutError: timed out`                       | the operation was never sent                       |

Any other string is valid too, and becomes the `name` of an error that has no other fields.

The process that runs a user's client loads this file by its path, in the user's Python interpreter. It must therefore import
only the standard library, and work in older versions of Python.
"""

from __future__ import annotations

import re
from typing import NamedTuple

ENDED = "the process of the clients has ended"
"""The error message of every operation after the client process has exited, for example because a library crashed."""
OVERRUN = "the client went on long after its `timeout`"
"""The message of an operation that the harness abandoned because the client's method did not return."""
BACKLOG_FULL = "the process of the clients is overloaded"
"""The message of an operation that was never sent, because the client process did not accept it."""
NO_ROLLBACK = "`transaction` has kept what it wrote before an error: let it send ROLLBACK, never COMMIT"
"""The error message of every transaction from a client that does not roll back after an error."""
REFUSED = "connection refused"
"""The error of an operation that was sent to a built-in replica that was not listening."""
DESCRIPTION = "the description"
"""The place of an error that the operations of a description cause."""
LISTED_REFUSAL = "declined:"
"""The start of the message for a response that a description lists under `refused`, or omits from `acknowledged`."""
TOO_EARLY = "though `timeout` is"
"""The phrase that identifies an error message from `early_timeout`."""

_CANNOT_CONNECT = "cannot connect"
_MISTAKE = "mistake in "
_STATUS = "status"
_ROLE_STATUS = f"`role` got {_STATUS}"

_CONNECT_PREFIX = re.compile(rf"(?:NotDone: )?{_CANNOT_CONNECT}: ")
_ERROR = re.compile(
    rf"(?:ConnectionError: )?([A-Z]\w*|\w+(?= \({_MISTAKE}))(?: \(({_MISTAKE})?((?:[^()]|\([^()]*\))+)\))?(?:: (.*))?",
    re.DOTALL,
)
_STATUS_MESSAGE = re.compile(rf"({_STATUS} \d{{3}})(?: for (\w+ \S*?)(?=: |$))?(?:: )?(.*)", re.DOTALL)
_COMMAND_STATUS = re.compile(r"exit \d+|reply")
_COMMAND_MESSAGE = re.compile(rf"({_COMMAND_STATUS.pattern})(): (.*)", re.DOTALL)
_ANY_STATUS = re.compile(rf"\b{_STATUS} (\d{{3}})\b")
_ANY_ROLE_STATUS = re.compile(rf"{_ROLE_STATUS} (\d{{3}})")

# These match the names of exceptions, from Python and the libraries of clients. The first also matches `REFUSED` and
# `no_response`.
_NETWORK_ERROR = re.compile(r"time(d )?out|connect|refused|reset|broken ?pipe|no answer", re.IGNORECASE)
_UNREAD_RESPONSE_ERRORS = frozenset({"CannotSendRequest", "CannotSendHeader", "ResponseNotReady"})
_PROGRAMMING_ERRORS = frozenset(
    {
        "AssertionError",
        "AttributeError",
        "IndexError",
        "KeyError",
        "NameError",
        "NotImplementedError",
        "TypeError",
        "UnboundLocalError",
        "ZeroDivisionError",
    }
)

# These match whole errors, whose messages come from the system under test and from the libraries of clients.
_TIMEOUT = re.compile(r"time(d )?out|no answer", re.IGNORECASE)
_UNREACHABLE = re.compile(r"time(d )?out|no answer|refused|reset|disconnected", re.IGNORECASE)
_OUT_OF_RESOURCES = re.compile(r"Too many open files|Can(no|')t assign requested address")
_NEEDS_OTHER_REPLICAS = re.compile(r"status 5\d\d|unavailable|quorum|majority|leader|replica", re.IGNORECASE)


class OperationError(NamedTuple):
    """The error that an operation ended with. `str` gives its stored form, and `parse` reads that form."""

    name: str
    """The exception's class name, an HTTP status such as `status 500`, or the whole error string if it contains neither."""
    message: str = ""
    place: str = ""
    """The location in the client's source where the exception was raised, such as `client.py:14`. Empty if unknown."""
    is_mistake: bool = False
    """Whether the exception is a bug in the client, according to the rules in `harness.systems.executables.clients`."""
    while_connecting: bool = False
    """Whether the error occurred while opening the connection, which means that the operation was never sent."""
    request: str = ""
    """The HTTP request that got the status, as the description states it, such as `GET /kv/{key}`. `str` omits it."""

    @classmethod
    def parse(cls, text: str) -> OperationError:
        """Parse a stored error. Accepts any string."""
        while_connecting = False
        while prefix := _CONNECT_PREFIX.match(text):
            text = text[prefix.end() :]
            while_connecting = True
        match = _ERROR.fullmatch(text)
        if match is None:
            return cls(text, while_connecting=while_connecting)
        name, bug_marker, location, message = match.groups("")
        request = ""
        if not location and (status := _STATUS_MESSAGE.match(message) or _COMMAND_MESSAGE.match(message)):
            # All errors of the generic `http` client have the same class, so the status is the better name.
            name, request, message = status.groups("")
        return cls(name, message, location, bool(bug_marker), while_connecting, request)

    def __str__(self) -> str:
        location = f" ({_MISTAKE if self.is_mistake else ''}{self.place})" if self.place else ""
        text = f"{self.name}{location}: {self.message}" if self.message else f"{self.name}{location}"
        return connect_failure(text) if self.while_connecting else text

    @property
    def process_ended(self) -> bool:
        """Whether the operation failed because the process that runs the clients had exited."""
        return self._contains(ENDED)

    @property
    def was_abandoned(self) -> bool:
        """Whether the harness stopped waiting for a method of the client that ignored its timeout."""
        return self._contains(OVERRUN)

    @property
    def is_client_overload(self) -> bool:
        """Whether the operation was never sent, because the clients had too many calls, files or ports in use."""
        lacks_resources = self.name == "BlockingIOError" or _OUT_OF_RESOURCES.search(str(self)) is not None
        return self.while_connecting and lacks_resources

    @property
    def timed_out_early(self) -> bool:
        """Whether the client timed out much sooner than its timeout, which suggests that it mistakes seconds for
        milliseconds.
        """
        return self._contains(TOO_EARLY)

    @property
    def lacks_rollback(self) -> bool:
        """Whether the transaction was not attempted because the client does not roll back after an error."""
        return self._contains(NO_ROLLBACK)

    @property
    def http_status(self) -> int | None:
        """The status of the HTTP response that caused the error; None if there was no such response."""
        return None if self.is_command_output else self._find_number(_ANY_STATUS)

    @property
    def is_command_output(self) -> bool:
        """Whether the error is a response that a command has printed."""
        return _COMMAND_STATUS.fullmatch(self.name) is not None

    @property
    def has_response(self) -> bool:
        """Whether the error quotes a response to a request that a description defines."""
        return self.http_status is not None or self.is_command_output

    @property
    def role_status(self) -> int | None:
        """The HTTP status if the error came from the `role` request of a system that is described under `http`, or else
        None.
        """
        return self._find_number(_ANY_ROLE_STATUS)

    @property
    def follows_unread_response(self) -> bool:
        """Whether `http.client` rejected the request because the response to an earlier one had not been read."""
        return self.name in _UNREAD_RESPONSE_ERRORS

    @property
    def is_network_error(self) -> bool:
        """Whether this is a network error that faults can cause, such as a timeout or a refused or reset connection."""
        return not self.is_mistake and _NETWORK_ERROR.search(self.name) is not None

    @property
    def is_timeout(self) -> bool:
        """Whether the error says that no response came in time."""
        return _TIMEOUT.search(str(self)) is not None

    @property
    def suggests_unreachable_service(self) -> bool:
        """Whether the error suggests that a new connection cannot reach the service.

        Errors of a stale connection, such as `BrokenPipeError`, do not count.
        """
        return _UNREACHABLE.search(str(self)) is not None

    @property
    def suggests_missing_replicas(self) -> bool:
        """Whether the error suggests that the replica is running but cannot serve requests without its peers."""
        return _NEEDS_OTHER_REPLICAS.search(str(self)) is not None

    @property
    def is_listed_refusal(self) -> bool:
        """Whether the description declares that the response is a refusal."""
        return self.has_response and self.message.startswith(LISTED_REFUSAL)

    @property
    def objects_to_request(self) -> bool:
        """Whether the HTTP status finds fault with the request itself, so that neither a fault nor a role explains it."""
        return self.http_status in (400, 401, 403, 404, 405, 415, 422) and not self.is_listed_refusal

    @property
    def is_refusal(self) -> bool:
        """Whether a running replica seems to have declined the operation on purpose, as a standby does."""
        if self.http_status is not None:
            return 300 <= self.http_status < 500 or self.http_status == 503 or self.is_listed_refusal
        if self.is_command_output:  # a command also fails if it cannot reach the replica
            return not self.suggests_unreachable_service
        return not (self.is_network_error or self.is_timeout or self.was_abandoned or self.may_be_client_bug)

    @property
    def may_be_temporary(self) -> bool:
        """Whether a correct request can get this error from a system that is still starting, or that has no leader."""
        if self.http_status is not None:
            return self.http_status in (502, 503, 504) or self.is_listed_refusal
        is_silent = self.is_network_error or self.is_timeout or self.was_abandoned
        return not self.is_mistake and (is_silent or self.suggests_missing_replicas or self.is_command_output)

    @property
    def may_be_client_bug(self) -> bool:
        """Whether the error comes from the client's own code, and so says nothing about the system.

        An exception such as `KeyError` counts even if the client raises it on purpose, because it describes a
        programming error rather than a server's response.
        """
        return self.is_mistake or (bool(self.place) and self.name in _PROGRAMMING_ERRORS) or self.process_ended

    def _contains(self, phrase: str) -> bool:
        return phrase in self.name or phrase in self.message

    def _find_number(self, pattern: re.Pattern[str]) -> int | None:
        match = pattern.search(self.name) or pattern.search(self.message)
        return int(match[1]) if match else None


def connect_failure(reason: str) -> str:
    """Return the stored error of an operation for which no connection could be opened."""
    return f"{_CANNOT_CONNECT}: {reason}"


def is_connect_failure(text: str | None) -> bool:
    """Return whether a stored error says that a new connection could not be opened. Cheap enough to call for every
    attempt.

    Unlike `OperationError.while_connecting`, this is false if an HTTP client failed to reopen an idle connection.
    """
    return text is not None and text.startswith(_CANNOT_CONNECT)


def no_response(timeout_seconds: float) -> str:
    """Return the stored error of an operation to which a built-in replica did not respond in time."""
    return f"no answer within {timeout_seconds:g} s"


def unexpected_status(status: int | str, is_role: bool = False, request: str = "") -> str:
    """Return the start of the error message for a status that the system description does not map to a result."""
    if isinstance(status, str):
        return status
    return f"{_ROLE_STATUS if is_role else _STATUS} {status}" + (f" for {request}" if request else "")


def early_timeout(seconds: float, timeout_seconds: float) -> str:
    """Return the error message for a client that timed out after only `seconds`, much sooner than its configured timeout."""
    return f"it came after {seconds:.3f} s, {TOO_EARLY} {timeout_seconds:g} s"
