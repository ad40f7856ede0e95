"""Runs the commands of trial descriptions, and finds out by experiment how their program reaches a replica.

This module also decides which lines of a command's output say nothing about the outcome. No rule depends on a word.

A line looks like a log if different operations all print it, and each of its numbers varies between successes. Any constant
number may be a status. The absence of a line may also report a failure, which only the later experiments can show.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, suppress
from functools import partial
from itertools import cycle, product
from typing import Any, NamedTuple

from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.response_forms import without_numbers
from rashomon.checking.history.response_patterns import ID, REPLY, WILDCARD
from rashomon.common.errors import BadInput
from rashomon.faults import timing
from rashomon.faults.cluster import CLEAR, CLIENT, Condition, Link, Mode
from rashomon.faults.parallel import in_parallel
from rashomon.harness.mappings import without_empty
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.command.client import timeout_for
from rashomon.harness.systems.command.description import CommandDescription
from rashomon.harness.systems.death import last_lines
from rashomon.harness.systems.executables.command_operations import CPU_SECONDS, GREETING, IGNORED
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.example import CommandExample
from rashomon.init.trials.forms import LearnedOperation, StoreForms, is_listed
from rashomon.init.trials.lines import Candidate, LabelledLines
from rashomon.init.trials.sender import TIMEOUT_SECONDS, Attempt, ExampleSender

_CONTACT_SECONDS = 15.0
"""The time within which a command must have sent something to a replica."""
_REOPENING_SECONDS = 10.0
_MAX_TIMEOUT_SECONDS = 10.0
_MAX_DEFAULT_PORTS = 4
_KEYS_PER_ROUTE = 5
"""A program that distributes the keys itself contacts one replica for each key."""
_MAX_CPU_SECONDS_OF_ROLE = 0.06
_SLOW_START_CPU_SECONDS = 0.05
"""The cost from which the experiments reuse their sessions."""
_PAUSE_SECONDS = 0.3
_PATIENT_SECONDS = 0.5
"""The `quiet_seconds` of a session without a prompt, until it is known which of its lines only report progress."""
_REPLICATION_SECONDS = 1.5
_DELAY = Condition(Mode.LATENCY, latency_ms=30)
"""Changes the durations that a program prints, but no outcome."""
_SLOW_PROGRAM = (
    "If the program waits for input, show its prompt in the examples. If it compiles first, build it and name the result with "
    "--command"
)


class ClosedPort(BadInput):
    """A replica has stopped listening, so other examples would fare no better."""


class CommandExampleSender(ExampleSender):
    section_name = "command"
    has_telling_errors = False
    advice_on_failure = ". Also check that the program ends by itself after its response"

    def __init__(
        self,
        draft: str,
        likely_ports: Sequence[Sequence[int]],
        may_use_any_port: bool,
        lines: LabelledLines,
        outcome_lines: Collection[str],
    ) -> None:
        """`outcome_lines` are the lines that must not be ignored, according to earlier experiments."""
        super().__init__(draft, likely_ports, may_use_any_port)
        # A write before the setup might create what the setup is about to create.
        reads = lines.shown("setup") and (lines.candidates("read") or lines.candidates("dequeue"))
        self._writes = reads or lines.first_writes
        """The requests that show how the program reaches a replica."""
        self._listening: dict[str, list[int]] = {}
        self._learned: dict[str, Any] = {}
        """The keys of the section that the experiments here have found."""
        self._lines = IgnoredLines(self.forms, outcome_lines)
        self._has_route = False
        self._last_listened: dict[str, float] = {}
        self._starts = 0
        self._session_cpu_seconds = 0.0
        self._keeps_sessions = False

    @property
    def settings(self) -> dict[str, Any]:
        keys = {"port": self.port, "image_of": self._system.client_kind.image_of, **self._learned}
        return without_empty(keys)

    def problem_of_polling(self, request: Mapping[str, Any], poll: Callable[[], object] | None = None) -> str | None:
        cost = self._learned["cpu_seconds"]
        if poll:
            before = self._call(CPU_SECONDS) or 0.0
            poll()
            cost = ((self._call(CPU_SECONDS) or 0.0) - before) / len(self.replicas)
        if "session" in request or cost <= _MAX_CPU_SECONDS_OF_ROLE:
            return None
        return (
            f"takes {1000 * cost:.0f} ms of CPU time, which is too much to be sent twice a second: type it in a `session:`, "
            "or use a program that starts faster"
        )

    def unlikely_response(self, operation: Mapping[str, Any]) -> dict[str, Any]:
        return {"status": REPLY if "session" in operation else "exit 0", "like": ""}

    def summary(self) -> Iterator[tuple[str, str]]:
        if self._learned.get("chooses_server"):
            yield "server", "the program chooses it, so the history will not say which replica has responded"
        elif port := self._learned.get("default_port"):
            yield "server", f"port {port} of localhost leads to one replica for each client"
        yield (
            "cost",
            f"{1000 * self._learned['cpu_seconds']:.0f} ms of CPU time for each start, to which the load is fitted",
        )

    def send(self, replica: str, section: Mapping[str, Any], f: str, key: str = "", value: Any = None) -> Attempt:
        attempt = super().send(replica, section, f, key, value)
        error = OperationError.parse(attempt.outcome.error or "")
        if error.is_mistake and attempt.response is None:
            raise BadInput(f"{error.message}. Build the program, or give its path with --command")
        self._starts += 1
        return attempt

    def _invoke(self, client: ExternalClient, replica: str, f: str, key: str, value: Any) -> Attempt:
        attempt = super()._invoke(client, replica, f, key, value)
        if attempt.response and self._lines.has_chosen:
            printed = client.invoke({"f": IGNORED, "key": "", "value": None}, RequestId("examples", 0)).result
            self._lines.note(f, attempt.response, printed)
        return attempt

    def _client(self, section: Mapping[str, Any]) -> ExternalClient:
        assert self._system.socket_path
        options = CommandDescription.model_validate(section).for_client()
        options["restart_seconds"] = 0  # the experiments have their own pauses
        if not self._keeps_sessions:
            options["keep_seconds"] = 0
        return ExternalClient(self._system.socket_path, options=options, run=self._run)

    def _call(self, function: str, value: Any = None) -> Any:
        """Return the result of one of the client's own functions, or None after an error."""
        section = {**self.settings, "operations": {"write": self._writes[0].operation}}
        with closing(self._client(section)) as client:
            try:
                client.open(self.replicas[0], self.timeout_seconds)
                return client.invoke({"f": function, "key": "", "value": value}, RequestId("examples", 0)).result
            except OSError:
                return None

    # ---- the ports

    def _find_port(self, replica: str) -> bool:
        """Choose a port on which a replica listens. A command's error does not show whether a port has its protocol.

        The replicas are assumed to number their ports in the same order as the one that has the program's default port.
        """
        listening = self._listening[replica] = sorted(self._cluster.host.listening_ports(replica))
        likely = self._likely_ports[replica]
        default = self._learned.get("default_port")
        ranks = [ports.index(default) for ports in list(self._listening.values()) if default in ports]
        alike = [default, *listening[ranks[0] :]] if ranks else []
        nearest = sorted(listening, key=lambda port: abs(port - likely[0]))
        candidates = [*alike, *likely, *nearest] if self._may_use_any_port else likely
        if self._system.description.start and not alike:  # the trial has seen this port, but it may open last
            candidates = likely[:1]
        if (port := next((port for port in candidates if port in listening), None)) is None:
            self._system.last_error = f"nothing listens at port {likely[0]}"
            return False
        self._port_by_replica[replica] = port
        self._last_listened[replica] = timing.monotonic()
        return True

    def _check_ports(self) -> None:
        """Raise `ClosedPort` if a replica is still running, but has not listened for some time."""
        for replica, last_listened in self._last_listened.items():
            is_closed = self._port_by_replica[replica] not in self._listening[replica]
            if is_closed and timing.monotonic() - last_listened > self.timings.cluster_limit(_REOPENING_SECONDS):
                log = self._cluster.host.log_file(replica).read_text(encoding="utf-8", errors="replace")
                ending = f"ends with: {last_lines(log, 2)}" if log.strip() else "is empty"
                raise ClosedPort(
                    f"{replica} has stopped listening at port {self._port_by_replica[replica]}. Check that it survives a "
                    f"connection that is closed without a request, which is how its health is checked. Its log {ending}"
                )

    def check_replicas(self) -> str | None:
        """Also find out how the program reaches a replica. Raises `BadInput` if it never does."""
        deadline = timing.monotonic() + self.timings.cluster_limit(_CONTACT_SECONDS)
        # A piped request has two examples in one line.
        alike = {
            "session" in write.operation: write
            for write in reversed(self._writes)
            if write.example.line == self._writes[0].example.line
        }
        writes = cycle(sorted(alike.values(), key=self._writes.index))
        while not (death := super().check_replicas()):
            self._check_ports()
            if self._has_route:
                break
            write = next(writes)
            attempt = self._find_route(write)
            self._measure_cost()
            if not self._has_route and timing.monotonic() > deadline:
                raise BadInput(self._describe_silence(write, attempt))
            timing.sleep(_PAUSE_SECONDS)
        self._keeps_sessions = self._session_cpu_seconds > _SLOW_START_CPU_SECONDS and bool(self._learned.get("prompt"))
        return death

    # ---- the way to a replica

    def _contacted_by(self, send: Callable[[], object]) -> set[str]:
        """Return the replicas to which the clients send data during a call."""
        keeps_sessions = self._keeps_sessions
        self._keeps_sessions = False
        if keeps_sessions:
            self._call(CPU_SECONDS)  # this closes the idle sessions
        if self._session_cpu_seconds > _SLOW_START_CPU_SECONDS:
            timing.sleep(_PAUSE_SECONDS)  # until it has ended, a session may send heartbeats
        before = self._cluster.max_requests() or {}
        send()
        self._keeps_sessions = keeps_sessions
        after = self._cluster.max_requests() or {}
        return {replica for replica in before if after[replica] > before[replica]}

    def _find_route(self, write: Candidate) -> Attempt:
        """Send a write as it is, and if necessary with each possible default port. Return its first attempt."""
        attempts = []

        def contacted_through(replica: str) -> set[str]:
            self._find_prompt()
            section = {"operations": {"write": write.operation}}
            return self._contacted_by(
                lambda: attempts.append(self.send(replica, section, "write", self.new_key(), self.new_value()))
            )

        self._learned.pop("default_port", None)
        first, last = self.replicas[0], self.replicas[-1]
        contacted = contacted_through(last)
        names_server = "{host}" in str(write.operation) or (last in contacted and "{port}" in str(write.operation))
        for _ in range(_KEYS_PER_ROUTE if contacted and not names_server else 0):
            contacted |= contacted_through(last)
        is_list = isinstance(write.example, CommandExample) and write.example.lists_servers
        # A program may accept only a numeric address, which `{host}` is with a default port.
        may_reject_name = "{host}" in str(write.operation) and not contacted and attempts[0].response is not None
        if (len(contacted) > 1 or names_server or is_list) and not may_reject_name:
            self._has_route = bool(contacted)
            return attempts[0]
        owner = next(iter(contacted), first)
        ports = dict.fromkeys([self._port_by_replica[owner], *self._listening[owner]])
        for port in list(ports)[:_MAX_DEFAULT_PORTS]:
            self._learned["default_port"] = port
            self._find_port(owner)
            if contacted_through(owner):
                self._has_route = True
                return attempts[0]
        self._learned.pop("default_port", None)
        self._has_route = bool(contacted)
        return attempts[0]

    def _find_prompt(self) -> None:
        """Start the likeliest session. Its prompt is the punctuation at the end of its greeting, or else the last word."""
        if write := next((write for write in self._writes if "session" in write.operation), None):
            *lines, last_line = self._greeting_of(write.operation["session"]).split("\n")
            prompt = re.search(r"(?:[^\w\s]|\w+)\s*$", last_line)
            self._learned["prompt"] = prompt[0] if prompt else ""
            self._learned["quiet_seconds"] = None if prompt else _PATIENT_SECONDS
            # Without a prompt, the greeting would pass for the first response.
            greeting = ObservedResponse("", "", REPLY, {"stdout": "" if prompt else "\n".join(lines)})
            self._learned["ignore"] = list(map(without_numbers, self._lines.forms_in(greeting)))

    def _greeting_of(self, session: str) -> str:
        """Start a session, and again with a longer timeout if its start has turned out to be expensive."""
        seconds = self.timeout_seconds
        self._starts += 1
        greeting = self._call(GREETING, session) or {"text": "", "cpu_seconds": 0.0}
        self._session_cpu_seconds = max(self._session_cpu_seconds, greeting["cpu_seconds"])
        self._measure_cost()
        return self._greeting_of(session) if self.timeout_seconds > 1.5 * seconds else str(greeting["text"])

    def _describe_silence(self, write: Candidate, attempt: Attempt) -> str:
        command = write.operation.get("session") or write.operation["request"]
        start = f"`{command}` (line {write.example.line}) sent nothing to any replica, and got {attempt}"
        if attempt.response is None and OperationError.parse(attempt.outcome.error or "").is_timeout:
            return f"{start}. {_SLOW_PROGRAM}"
        return f"{start}. Check that the example works, and add the option that names a server, such as localhost:8000"

    # ---- the working program

    def _measure_cost(self) -> None:
        cost = max(0.001, self._session_cpu_seconds, round((self._call(CPU_SECONDS) or 0.0) / max(1, self._starts), 3))
        self._learned["cpu_seconds"] = cost
        self.timeout_seconds = min(timeout_for(cost, TIMEOUT_SECONDS), _MAX_TIMEOUT_SECONDS)

    def examine_client(self, section: Mapping[str, Any], writer: str, reader: str) -> bool:
        """Find out whether the program contacts other replicas than it should, which lines say nothing, and what it costs."""
        if "session" not in section["operations"]["write"] and "session" not in section["operations"]["read"]:
            self._learned.pop("prompt", None)
        self._ignore_logs(section, writer, reader)
        if "default_port" not in self._learned:
            self._examine_servers(section)
        self._measure_cost()
        return bool(self._learned.get("ignore"))

    def _ignore_logs(self, section: Mapping[str, Any], writer: str, reader: str) -> None:
        """Find out which numbers vary between responses of the same meaning, and choose the lines to ignore."""
        samples = []
        for condition in (CLEAR, CLEAR, _DELAY):
            with self._in_condition([Link(CLIENT, writer), Link(CLIENT, reader)], condition):
                if sample := self._sample(section, writer, reader):
                    samples.append(sample)
        lacks_prompt = bool(self._learned.pop("quiet_seconds", None))
        for first, *later in zip(*samples, strict=True):
            self.forms.learn_varying([first], later)
        if samples:
            logs = self._lines.choose(samples[0], lacks_prompt, list(self._port_by_replica.values()))
            self._learned["ignore"] = [*self._learned.get("ignore", ()), *logs]

    def _sample(self, section: Mapping[str, Any], writer: str, reader: str) -> UsualResponses | None:
        """Write a key, read it, and read a missing key. Return None unless each gets a response, and the key its value."""
        key = self.new_key()
        value = self.new_value()
        write = self.send(writer, section, "write", key, value)
        read = self.await_value(reader, section, key, value, _REPLICATION_SECONDS)
        if read.outcome.result != value:
            return None
        missing = self.send(reader, section, "read", self.new_key())
        if write.response and read.response and missing.response:
            return UsualResponses(write.response, read.response, missing.response)
        return None

    def _examine_servers(self, section: Mapping[str, Any]) -> None:
        attempts: list[Attempt] = []

        def send(replica: str, f: str) -> None:
            attempts.append(self.send(replica, section, f, self.new_key(), self.new_value() if f == "write" else None))

        for replica, f in product(self.replicas, ("write", "read")):
            if self._contacted_by(partial(send, replica, f)) - {replica}:
                self._learned["chooses_server"] = True
        self.waits_for_leader = len({attempt.replica for attempt in attempts if attempt.response}) == 1

    def examine_fallback(self, section: Mapping[str, Any]) -> None:
        if self._learned.get("chooses_server") or "default_port" in self._learned:
            return
        # If the program always falls back to the same replica, one of the two is another.
        replicas = [self.replicas[0], self.replicas[-1]]
        section = {**section, "chooses_server": True}  # the command then starts although its port is closed

        def unreachable(replica: str) -> AbstractContextManager[None]:
            return self._in_condition([Link(CLIENT, replica)], Condition(Mode.REFUSE))

        def isolated(_: str) -> AbstractContextManager[None]:
            return self.cut_off(self.replicas, Mode.REFUSE)

        for fault, replica in product((unreachable, isolated), replicas):
            if self._contacted_by(partial(self._send_during, fault(replica), replica, section)) - {replica}:
                self._learned["chooses_server"] = True
                return

    def _send_during(self, fault: AbstractContextManager[None], replica: str, section: Mapping[str, Any]) -> None:
        """Send a write and a read during a fault. A session that began before the fault may behave differently."""
        with closing(self._client({**section, **self.settings})) as earlier:

            def send_through_earlier() -> None:
                with suppress(OSError):
                    self._invoke(earlier, replica, "write", self.new_key(), self.new_value())

            jobs: list[Callable[[], object]] = [
                partial(self.send, replica, section, "write", self.new_key(), self.new_value()),
                partial(self.send, replica, section, "read", self.new_key()),
            ]
            if "session" in section["operations"]["write"]:
                with suppress(OSError):
                    earlier.open(replica, self.timeout_seconds)
                    send_through_earlier()
                    jobs.append(send_through_earlier)
            with fault:
                in_parallel(lambda send: send(), jobs)

    def ignored_outcomes(self, operations: Mapping[str, LearnedOperation]) -> list[str]:
        return self._lines.with_outcome(operations)


class UsualResponses(NamedTuple):
    """The responses of a healthy cluster."""

    acknowledgment: ObservedResponse
    value: ObservedResponse
    missing: ObservedResponse


class _Absence(NamedTuple):
    """A response to the operation `f` that lacks an ignored line."""

    f: str
    response: ObservedResponse
    line: str


class IgnoredLines:
    def __init__(self, forms: StoreForms, outcome_lines: Collection[str]) -> None:
        """The `outcome_lines` are never ignored."""
        self._forms = forms
        self._outcome_lines = outcome_lines
        self._expected_by_function: dict[str, list[str]] = {}
        self._absences: list[_Absence] = []

    @property
    def has_chosen(self) -> bool:
        return any(self._expected_by_function.values())

    def forms_in(self, response: ObservedResponse) -> list[str]:
        """Return the distinct forms of the lines in a response. A line that has only wildcards could also be a value."""
        texts = [text for text in self._forms.of(response).like.values() if isinstance(text, str)]
        lines = (line.strip() for text in texts for line in text.split("\n"))
        return list(dict.fromkeys(line for line in lines if any(map(str.isalpha, WILDCARD.sub("", line)))))

    def choose(self, usual: UsualResponses, lacks_prompt: bool, ports: Collection[int]) -> list[str]:
        """Return the patterns of the lines to ignore. The forms must already know which numbers vary.

        In a session without a prompt, the first other line ends a response. All lines of an acknowledgment but the last are
        therefore ignored there, with their constant numbers, apart from the `ports` of the replicas.
        """
        lines = self.forms_in(usual.acknowledgment)
        common = [line for line in lines if line in self.forms_in(usual.value) and line in self.forms_in(usual.missing)]
        ignored = [line for line in common if line == without_numbers(line) and line not in self._outcome_lines]
        if ignored == lines:
            ignored = ignored[:-1]  # it may be the acknowledgment, which a failure lacks
        if lacks_prompt and usual.acknowledgment.status == REPLY:
            progress = [line for line in lines if line not in ignored][:-1]
            ignored += [line for line in progress if line not in self._outcome_lines]
        any_port = re.compile("|".join(rf"\b{port}\b" for port in ports))
        pattern_by_line = {line: any_port.sub(ID, line) for line in ignored}
        patterns = [pattern for pattern in pattern_by_line.values() if pattern not in self._outcome_lines]
        of_reads = [pattern_by_line[line] for line in common if pattern_by_line.get(line) in patterns]
        self._expected_by_function = {"write": patterns, "read": of_reads, "delete": of_reads, "cas": of_reads}
        return patterns

    def note(self, f: str, response: ObservedResponse, printed: Collection[str]) -> None:
        """Note a later response, and the patterns that have removed a line from it."""
        expected = self._expected_by_function.get(f, ())
        self._absences += [_Absence(f, response, line) for line in expected if line not in printed]

    def with_outcome(self, operations: Mapping[str, LearnedOperation]) -> list[str]:
        """Return the ignored lines that some response has lacked, although its remaining lines are those of a result."""

        lines = (
            line
            for f, response, line in self._absences
            if f in operations and is_listed(response, operations[f].results)
        )
        return list(dict.fromkeys(lines))
