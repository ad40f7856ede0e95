"""A generic client for systems whose description defines the operations as commands.

`options` is the result of `rashomon.harness.systems.command.description.CommandDescription.for_client`. A response has the
status `exit N` and the body `{"stdout": ..., "stderr": ...}`, or in a session the status `reply` and only `stdout`. This file
imports only the standard library and its neighbors.
"""

from __future__ import annotations

import json
import re
import runpy
import shlex
import socket
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from http.client import HTTPMessage
from itertools import takewhile
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from rashomon.checking.history import operation_errors, response_patterns
    from rashomon.harness.systems.executables import command_launcher, command_processes, http_operations, templates
    from rashomon.harness.systems.executables.http_connection import ServiceResponse, UnusableResponse
    from rashomon.harness.systems.executables.http_requests import NotDone, port_of
else:  # this Python may not have Rashomon installed
    import command_launcher
    import command_processes
    import http_operations
    import templates
    from http_connection import ServiceResponse, UnusableResponse
    from http_requests import NotDone, operation_errors, port_of

    response_patterns = SimpleNamespace(
        **runpy.run_path(str(Path(__file__).resolve().parents[3] / "checking/history/response_patterns.py"))
    )

GREETING = "command greeting"
"""The function of an operation that starts the session in its value, and returns its first `text` and its `cpu_seconds`."""
CPU_SECONDS = "command cpu seconds"
"""The function of an operation that returns the CPU time of all programs that have ended."""
IGNORED = "command ignored lines"
"""The function of an operation that returns the patterns in `ignore` which have matched a line of the last response."""
_ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")
_IN_QUOTES = re.compile(r'"\{(key|value|old|new)\}"')
_LABELED_WORD = re.compile(r"""([A-Za-z_][\w-]*)"?[ \t]*[:=][ \t]*"?([^\s",]+)""")
_MESSAGE = re.compile(r"(?i)\W*[\w.]*(?:msg|message|error|exception|reason)\W*:.*\w \w|\w+: \(\d+\) ")
"""Matches the message of an error, such as `error: no leader` or `curl: (60) SSL certificate problem`."""
_MAX_WORDS = 100
_idle_sessions = command_processes.IdleSessions()


def split_command(command: str) -> tuple[list[str], list[str]]:
    """Return the assignments to variables at the start of a command, and its other words. Raises `ValueError`."""
    words = shlex.split(command)
    assignments = list(takewhile(_ASSIGNMENT.match, words))
    return assignments, words[len(assignments) :]


class CommandOperations(http_operations.DescribedOperations):
    def connect(self, host: str, timeout: float) -> None:
        self._timeout = timeout
        self._session: command_processes.TerminalSession | None = None
        self._session_key: object = None
        self._owes_response = False
        """Whether the session may still print a response to its last request."""
        _idle_sessions.close_useless(self.options["keep_seconds"])
        port = port_of(host, self.options)
        self._server = host, port
        self._relay = None
        self._last_output = ""
        if default_port := self.options["default_port"]:
            self._relay = command_launcher.Relay(tuple({default_port, port}), self._server)
        if not self.options["chooses_server"]:
            self._check_port()

    def close(self) -> None:
        """Leave the session to the next client of this replica, unless a late response could reach that client."""
        session, self._session = self._session, None
        if session and self.options["keep_seconds"] and not (self._owes_response or session.has_ended):
            _idle_sessions.add(self._session_key, session)
        elif session:
            session.close()
        self._owes_response = False

    def _check_port(self) -> None:
        try:
            socket.create_connection(self._server, self._timeout).close()
        except ConnectionRefusedError as error:
            raise ConnectionRefusedError(f"nothing listens at port {self._server[1]}") from error

    def role(self) -> Any:
        """Return the replica's role if the description has a `role` operation. Otherwise an open port is the health check."""
        if self.options["chooses_server"]:
            self._check_port()
        return self._perform_role() if "role" in self.options["operations"] else None

    def perform(self, function: str, arguments: dict[str, Any]) -> Any:
        self._deadline = time.monotonic() + self._timeout
        self._function = function
        if function == CPU_SECONDS:
            import resource  # unavailable on Windows, which also loads descriptions

            usage = resource.getrusage(resource.RUSAGE_CHILDREN)
            return usage.ru_utime + usage.ru_stime
        if function == IGNORED:
            lines = list(map(str.strip, self._last_output.split("\n")))
            return [like for like in self.options["ignore"] if any(map(self._matcher_of(like), lines))]
        if function == GREETING:
            start = self._starter(arguments["value"], self._with_settings({}), is_session=True)
            with closing(command_processes.TerminalSession(start)) as session:
                return {"text": session.greeting(self._deadline), "cpu_seconds": session.cpu_seconds()}
        try:
            result = super().perform(function, arguments)
        except Exception:
            self._close_after_error()
            raise
        if self._session and self._owes_response:
            self._note_result(self._session, result)
        return result

    # ---- sessions

    def _note_result(self, session: command_processes.TerminalSession, result: Any) -> None:
        session.useful_at = time.monotonic()
        # Any text passes for a role, so a new session has to confirm a change.
        has_new_role = self._function == "role" and session.role not in (None, result)
        if self._function == "role":
            session.role = result
        if self._new_response or has_new_role:
            self.close()  # the real response may still follow
        self._owes_response = False

    def _check_refusal(self, function: str, response: ServiceResponse, key: str) -> None:
        try:
            super()._check_refusal(function, response, key)
        except RuntimeError:
            if self.options["prompt"]:  # otherwise only a pause has ended the response
                self._owes_response = False
            raise

    def _close_after_error(self) -> None:
        """Give up a session that is not ready for a request. Wait before its restart, to leave the CPU to the replicas."""
        session = self._session
        if session and (self._owes_response or session.has_ended):
            self.close()
            next_start = min(session.started_at + self.options["restart_seconds"], self._deadline)
            time.sleep(max(0.0, next_start - time.monotonic()))
        elif session and session.is_starting:
            self.close()

    # ---- requests

    def _with_settings(self, values: Mapping[str, Any]) -> dict[str, Any]:
        host, port = self._server
        server = {"host": command_launcher.LOCALHOST if self._relay else host, "port": port}
        return {**server, **self.options["options"], **values}

    def _send(self, operation: Any, values: dict[str, Any]) -> ServiceResponse:
        values = self._with_settings(values)
        self._key = str(values.get("key", ""))
        if operation["session"]:
            return self._response(response_patterns.REPLY, stdout=self._type(operation, values))
        start = self._starter(operation["request"], values, is_session=False)
        text = _fill(operation["input"], values, is_learned=self.options["learned"])
        output = command_processes.run_once(start, text.encode(), self._deadline)
        return self._response(f"exit {output.exit_code}", stdout=output.stdout, stderr=output.stderr)

    def _starter(self, command: str, values: Mapping[str, Any], is_session: bool) -> command_processes.Start:
        assignments, words = (
            [_fill(word, values, is_learned=self.options["learned"]) for word in part]
            for part in split_command(command)
        )
        variables = dict(assignment.split("=", 1) for assignment in assignments)

        def start(**streams: Any) -> Any:
            try:
                launcher = command_launcher.launcher_for(self.options["directory"], self._relay)
                return launcher.start(words, variables, is_session, **streams)
            except (FileNotFoundError, PermissionError) as error:
                place = f" in the image of {self.options['image_of']}" if self.options["image_of"] else ""
                raise UnusableResponse(f"cannot start {words[0]}{place}: {error.strerror}") from None
            except OSError as error:  # such as too many open files, or too long an argument
                raise NotDone(operation_errors.connect_failure(f"{type(error).__name__}: {error}")) from None

        return start

    def _type(self, operation: Mapping[str, Any], values: Mapping[str, Any]) -> str:
        """Send a request to its session, which is started if necessary. Returns the response."""
        line = _fill(operation["request"], values, needs_words=True)
        if len(line.encode()) > command_processes.MAX_LINE_BYTES:
            raise NotDone("not sent, because the line is too long for a terminal")
        command, opening = operation["session"], _fill(operation["input"], values)
        session = self._session_for(command, opening, values)
        if session.is_starting:
            try:
                session.await_prompt(self.options["prompt"], self._deadline)
                for opening_line in opening.splitlines():
                    self._exchange(session, opening_line)
            except OSError as error:
                raise NotDone(operation_errors.connect_failure(f"{type(error).__name__}: no prompt: {error}")) from None
        return self._exchange(session, line)

    def _session_for(self, command: str, opening: str, values: Mapping[str, Any]) -> command_processes.TerminalSession:
        """Return the client's session, or an idle one, or a new one. A start that has timed out is continued."""
        key = self._server, self._relay, command, opening
        if key != self._session_key:
            self.close()
            self._session_key = key
        if self._session is None:
            _idle_sessions.close_useless(self.options["keep_seconds"])
            self._session = _idle_sessions.take(key)
        if self._session and not self._session.is_starting:
            self._session.discard_output()
        if self._session is None or self._session.has_ended:
            self.close()
            self._session = command_processes.TerminalSession(self._starter(command, values, is_session=True))
        return self._session

    def _exchange(self, session: command_processes.TerminalSession, line: str) -> str:
        self._owes_response = True
        return session.exchange(
            line,
            self.options["prompt"],
            lambda text: bool(self._content(text)),
            self.options["quiet_seconds"],
            self._deadline,
        )

    # ---- responses

    def _content(self, text: str) -> str:
        """Return an output without its empty lines and those that the description ignores."""
        ignored = list(map(self._matcher_of, self.options["ignore"]))
        lines = filter(None, map(str.strip, text.split("\n")))
        return "\n".join(line for line in lines if not any(matches(line) for matches in ignored))

    def _matcher_of(self, like: str) -> Callable[[str], object]:
        return re.compile(response_patterns.regex_of(like, self._key, True)).fullmatch

    def _response(self, ending: str, **text_by_stream: str) -> ServiceResponse:
        self._last_output = "\n".join(text_by_stream.values())
        body = {stream: _parsed(self._content(text)) for stream, text in text_by_stream.items()}
        role = self.options["operations"]["role"] if self._function == "role" else None
        if role and (not role["acknowledged"] or str(role["result"]).startswith("words.")):
            words = _words_by_name("\n".join(text for text in body.values() if isinstance(text, str)))
            body = {"words": words, **body}  # `init` prefers the first field that shows the leader
        data = json.dumps(body, ensure_ascii=False).encode()
        return ServiceResponse(response_patterns.as_http_status(ending), HTTPMessage(), data, ending)

    def _quote(self, response: ServiceResponse) -> str:
        body = http_operations.parsed_body(response)
        lines = "\n".join(templates.as_text(body.get(stream, "")) for stream in ("stdout", "stderr")).split("\n")
        return " / ".join(reversed(telling_lines([line[:1000] for line in lines if line]))) or "no output"

    def _is_acknowledged(self, function: str, response: ServiceResponse, key: str) -> bool:
        if not super()._is_acknowledged(function, response, key):
            return False
        try:
            self._result_of_success(function, response, key)
        except UnusableResponse:
            return False  # an error stands where the value should be
        return True

    def _result(self, function: str, response: ServiceResponse, key: str) -> Any:
        """Return the value in the last line that is like `result_text`. Other lines may repeat the key, or be a log."""
        operation = self.options["operations"][function]
        output = templates.select_or_none(response.body, operation["result"])
        if not (operation["result_text"] and isinstance(output, str)):
            return super()._result(function, response, key)
        before, _, after = operation["result_text"].partition("{value}")
        regex = "(.+?)".join(response_patterns.regex_of(part, key, True) for part in (before, after))
        regex = re.sub(r"(\\ )+", " +", regex)  # a table pads its columns
        for match in filter(None, (re.fullmatch(regex, line) for line in reversed(output.split("\n")))):
            is_value = response_patterns.may_be_value(match[1], key) and " " not in match[1]
            if is_value or function not in http_operations.RETURN_VALUES:
                return http_operations.from_string(match[1], "{value}", key)
        start = operation_errors.unexpected_status(response.ending)
        raise UnusableResponse(f"{start}: no line is like `{operation['result_text']}`: {self._quote(response)}")


def _fill(template: str, values: Mapping[str, Any], needs_words: bool = False, is_learned: bool = False) -> str:
    """Fill in a word or a line. An argument between double quotes is escaped like a JSON string.

    With `needs_words` or in a learned statement, any other argument must be one plain word, because the program splits the line
    itself. A hand-written command may embed a list in JSON instead.
    """
    needs_words = needs_words or (is_learned and templates.is_statement(template))

    def encode(name: str, text: str) -> str:
        if needs_words and name.startswith("quoted_") and "'" in text and "'" in template:
            raise NotDone("not sent, because an apostrophe would end a quotation")
        if name in ("key", "value", "old", "new"):
            is_plain = templates.is_plain_word(text) if needs_words else text == text.strip()
            if not (is_plain and text.isprintable()):
                raise NotDone(f"not sent, because the command would not take the {name} as one word")
        return text

    quoted = {name: templates.as_text(values[name]) for name in _IN_QUOTES.findall(template) if name in values}
    strings = {f"quoted_{name}": json.dumps(text, ensure_ascii=False) for name, text in quoted.items()}
    template = _IN_QUOTES.sub(lambda match: f"{{quoted_{match[1]}}}" if match[1] in quoted else match[0], template)
    return templates.fill_text(template, {**values, **strings}, encode=encode)


def telling_lines(lines: list[str]) -> list[str]:
    """Return the last two lines of an output, which a log may precede, unless they only follow an error's message."""
    messages = list(filter(_MESSAGE.match, lines))
    return [messages[-1].rstrip(",")] if messages and messages[-1] not in lines[-2:] else lines[-2:]


def _parsed(text: str) -> Any:
    """Return the JSON object or array that a text consists of, or else the text."""
    with suppress(ValueError, RecursionError):
        if isinstance(parsed := json.loads(text), (dict, list)):
            return parsed
    return text


def _words_by_name(text: str) -> dict[str, str]:
    """Return the words of a status by their labels, as in `role: master`, and by their positions: `w1`, `w2`, and so on."""
    words = re.findall(r"[^\s,|]+", text)[:_MAX_WORDS]
    labeled = dict(reversed(_LABELED_WORD.findall(text)))
    return {**labeled, **{f"w{number}": word for number, word in enumerate(words, 1)}}
