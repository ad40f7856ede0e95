"""Finds out by experiment which candidate writes a key, which one reads it, and where the response has the value."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from typing import Any, NamedTuple

from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.response_patterns import WORD, is_of_command
from rashomon.common.errors import BadInput
from rashomon.faults import timing
from rashomon.faults.parallel import in_parallel
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.executables.http_operations import base64_of
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import LearnedOperation, ListedResponse, StoreForms, is_listed, quote
from rashomon.init.trials.key_probe import SAMPLES, Unconfirmed
from rashomon.init.trials.lines import Candidate, LabelledLines
from rashomon.init.trials.queues import confirm_queue
from rashomon.init.trials.sender import Attempt, ExampleSender
from rashomon.init.trials.variations import Variation, variations_of
from rashomon.init.trials.working_requests import REPLICATION_SECONDS, Creation, WorkingRequests

SEARCH_SECONDS = 40.0
"""The time that the cluster has to elect a leader, from when all replicas respond. A slow start prolongs it."""
_HOPELESS_SECONDS = 10.0
"""The time after which a request counts as wrong if the replicas only find fault with it."""
_ROUND_PAUSE_SECONDS = 0.3
_MAX_VISIBILITY_SECONDS = 6.0
_UNAVAILABLE = (HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)


@dataclass
class _WriteTrial:
    """A way to send a write, and what has come of it most recently."""

    write: Candidate
    variation: Variation
    attempts: list[Attempt] = field(default_factory=list)
    first_read: Attempt | None = None
    pause_seconds: float = 0.0
    """The time between the write and that read."""
    problem: str = ""
    """Why the write is of no use, although its status reported a success."""

    def has_only(self, statuses: Container[int]) -> bool:
        return all(not attempt.response or attempt.response.http_status in statuses for attempt in self.attempts)

    @property
    def is_rejected(self) -> bool:
        return all(OperationError.parse(attempt.outcome.error or "").objects_to_request for attempt in self.attempts)


class RequestSearch:
    def __init__(self, sender: ExampleSender, lines: LabelledLines) -> None:
        self._sender = sender
        self._lines = lines
        writes = lines.first_writes
        self._trials = [_WriteTrial(write, variation) for write in writes for variation in variations_of(write)]
        self._began = timing.monotonic()
        self._limit_seconds = sender.timings.cluster_limit(SEARCH_SECONDS)

    @property
    def _seconds(self) -> float:
        return timing.monotonic() - self._began

    def run(self) -> WorkingRequests:
        """Try the candidates until a pair works. Raises `BadInput` with the responses if none does.

        The cluster may still be electing its leader, so each round begins with the likeliest write. Other examples wait until
        that one has had its time.
        """
        likeliest = self._trials[0]
        limit = 1
        while self._seconds < self._limit_seconds:
            if death := self._sender.check_replicas():
                raise BadInput(death)
            if likeliest.attempts or not self._lines.are_guessed:  # a guessed setup may be unnecessary
                self._sender.set_up(self._lines, self._limit_seconds)
            has_waited = self._seconds > (_HOPELESS_SECONDS if likeliest.is_rejected else self._limit_seconds / 2)
            own = [trial for trial in self._trials if trial.write.example is likeliest.write.example]
            others = [trial for trial in self._trials if trial not in own] if has_waited else []
            trials = [likeliest, *others, *own[1:]][:limit]
            for trial in trials:
                if self._seconds < self._limit_seconds and (found := self._try(trial)):
                    return self._most_likely(found, trial)
                statuses = _UNAVAILABLE if self._seconds > _HOPELESS_SECONDS else range(500, 600)
                if self._sender.has_telling_errors and likeliest.has_only(statuses):
                    break  # another request would fare no better
            else:
                if has_waited and len(trials) == len(self._trials) and self._is_hopeless():
                    break
                limit *= 2
            timing.sleep(_ROUND_PAUSE_SECONDS)
        raise BadInput(self._describe_failure())

    def _most_likely(self, found: WorkingRequests, trial: _WriteTrial) -> WorkingRequests:
        """Try the likelier ways again, because they may only have come before the election."""
        likelier = self._trials[: self._trials.index(trial)]
        retried = [other for other in likelier if other.write is trial.write or other is self._trials[0]]
        found = next(filter(None, map(self._try, retried)), found)
        if found.variation.replacements and found.variation.keys != "any":
            usual_keys = replace(found, variation=found.variation._replace(keys="any"))
            return found if usual_keys.problem_as_register(self._sender) else usual_keys
        return found

    def _try(self, trial: _WriteTrial) -> WorkingRequests | None:
        sender = self._sender
        section = WorkingRequests(trial.write, trial.variation, trial.write).section
        key_by_replica = {replica: sender.new_key() for replica in sender.replicas}
        value = sender.new_value()
        trial.attempts = in_parallel(
            lambda replica: sender.send(replica, section, "write", key_by_replica[replica], value), sender.replicas
        )
        writers = [attempt.replica for attempt in trial.attempts if attempt.outcome.type == "ok"]
        written_seconds = sender.timings.seconds
        if not sender.timings.first_write_seconds:
            sender.progress.begin(f"no write has been read back yet ({trial.attempts[0]})")
        if not writers:
            return None
        trial.pause_seconds = self._pause_before_read(trial)
        timing.sleep(trial.pause_seconds)
        trial.first_read = None
        for found in self._reads_that_show(trial, {writer: key_by_replica[writer] for writer in writers}, value):
            sender.timings.first_write_seconds = sender.timings.first_write_seconds or written_seconds
            sender.progress.begin("trying the requests on the healthy cluster")
            if trial.pause_seconds > REPLICATION_SECONDS:
                sender.timings.visibility_seconds = trial.pause_seconds
            try:
                is_queue = found.read.example.label == "dequeue" or found.consumes(sender)
                return confirm_queue(sender, found) if is_queue else self._with_change(found)
            except Unconfirmed as problem:
                trial.problem = str(problem)
        return None

    def _pause_before_read(self, trial: _WriteTrial) -> float:
        """Give a store that applies its writes late more time in each round. Guessed lines need that time for other guesses."""
        if trial is not self._trials[0] or not trial.first_read:
            return max(_ROUND_PAUSE_SECONDS, self._sender.timings.visibility_seconds)
        if self._lines.are_guessed or trial.problem or trial.first_read.response is None:
            return max(REPLICATION_SECONDS, self._sender.timings.visibility_seconds)
        return min(max(REPLICATION_SECONDS, 2 * trial.pause_seconds), _MAX_VISIBILITY_SECONDS)

    def _with_change(self, found: WorkingRequests) -> WorkingRequests:
        """Complete requests that work for a new key, so that they also work for an existing one. Raises `Unconfirmed`."""
        changes = self._lines.candidates("write", [found.write])
        if found.write.example.label == "create":
            return learn_creation(self._sender, found, next(iter(changes), None))
        if not (problem := found.problem_as_register(self._sender)):
            return found
        for change in changes if self._lines.are_guessed else ():
            with suppress(Unconfirmed):
                return learn_creation(self._sender, found, change)
        raise Unconfirmed(
            f"{problem}. Label a request that only creates a key `create:`, and one that changes it `write:`"
        )

    def _reads_that_show(
        self, trial: _WriteTrial, key_by_writer: dict[str, str], value: int
    ) -> Iterator[WorkingRequests]:
        # A replica that forwards writes may not serve reads.
        pairs = [
            (writer, reader) for writer in key_by_writer for reader in dict.fromkeys([writer, *self._sender.replicas])
        ]
        for read in self._lines.reads(trial.write):
            requests = WorkingRequests(trial.write, trial.variation, read)
            for writer, reader in pairs:
                if self._seconds > self._limit_seconds and trial.first_read:
                    return
                attempt = self._sender.send(reader, requests.section, "read", key_by_writer[writer])
                trial.first_read = trial.first_read or attempt
                # A queue may begin with the value of an earlier trial.
                values = map(int, self._sender.forms.values) if read.example.label == "dequeue" else [value]
                locations = filter(None, (_locate(attempt.response, sought, trial.write) for sought in values))
                if attempt.outcome.type == "ok" and (location := next(locations, None)):
                    yield replace(requests, location=location, writer=writer, reader=reader)
                    break

    def _is_hopeless(self) -> bool:
        """Return whether no response suggests a cluster that is still starting."""
        likeliest = self._trials[0]
        return likeliest.is_rejected and not any("leader" in str(attempt).lower() for attempt in likeliest.attempts)

    def _describe_failure(self) -> str:
        trial = next((trial for trial in self._trials if trial.problem), self._trials[0])
        write = trial.write
        by_response = {str(attempt).partition(": ")[2]: str(attempt) for attempt in reversed(trial.attempts)}
        responses = "; ".join(by_response.values())
        start = f"{write} on port {self._sender.port} got {responses}"
        reads = self._lines.reads(write)
        if trial.problem:
            return f"{start}, but {trial.problem}"
        if reads and trial.first_read and str(trial.first_read).partition(": ")[2] not in by_response:
            read = reads[0]
            advice = "Add an example that reads the key, as plain text or JSON"
            if read.example.label == "dequeue":
                advice = (
                    "Check that both lines name the same queue. If it must be declared first, give it a fixed name, "
                    "and add a `setup:` line"
                )
            elif read.example is not write.example:
                advice = (
                    f"Check that line {read.example.line} reads such a key. A write that changes only existing keys also "
                    "needs a `create:` line"
                )
            return (
                f"{start}, but no read shows its value. `{read.operation['request']}` got {trial.first_read}. {advice}"
            )
        statuses = {attempt.response.status for attempt in trial.attempts if attempt.response}
        if statuses & {401, 403} and self._is_hopeless():
            return (
                f"{start}. The store needs a login: send a valid token from the environment, as in "
                '`-H "Authorization: Bearer $API_TOKEN"`, or describe `http.login` by hand'
            )
        if self._is_hopeless():
            return f"{start}. The examples may be for another version or port: correct them, or use --port"
        return (
            f"no replica accepted a write within {self._limit_seconds:.0f} s: {start}. {self._sender.quote_steps()}"
            "If the replicas have to be joined first, do that in the start commands or in a job of the Compose file"
            f"{self._sender.advice_on_failure}"
        )


def _locate(response: ObservedResponse | None, value: int, write: Candidate) -> dict[str, Any] | None:
    """Return the keys of an operation that select a value in a response, or None if the response lacks the value."""
    if response is None:
        return None
    fields = response.fields
    paths = [path for path, content in fields.items() if str(value) in str(content)]
    if not paths:
        encoded = (path for path, content in fields.items() if path and content == base64_of(str(value)))
        return next(({"result": path, "result_base64": True} for path in encoded), None)
    path = min(paths, key=lambda path: (str(fields[path]) != str(value), len(path)))
    if is_of_command(response.status):
        return _locate_in_output(path, str(fields[path]), str(value), response.key)
    text = str(fields[path]).replace(str(value), "{value}").replace(response.key, "{key}").strip()
    needs_text = isinstance(fields[path], str) and not (text == "{value}" and write.needs_strings)
    return {"result": path, "result_text": text} if needs_text else {"result": path}


def _locate_in_output(path: str, output: str, value: str, key: str) -> dict[str, Any]:
    """Return the keys that select the last line with a value. Its other words with digits, such as times, may vary."""
    line = next(line for line in reversed(output.split("\n")) if value in line)
    parts = re.split(r"(\{key\}|\{value\})", line.replace(value, "{value}", 1).replace(key, "{key}"))
    text = "".join(re.sub(r"\S*\d\S*", WORD, part) for part in parts)
    return {"result": path} if "." in path and text == "{value}" else {"result": path, "result_text": text}


# Learns a store that creates a key with one request, and changes it with another or not at all.


class _KeyResponses(NamedTuple):
    """The responses for one key. `missing` and `changed` are those of the change before and after the creation."""

    missing: ObservedResponse | None
    created: ObservedResponse
    exists: ObservedResponse | None
    """The response to a second creation, unless that has replaced the value."""
    changed: ObservedResponse | None


def learn_creation(sender: ExampleSender, creating: WorkingRequests, change: Candidate | None) -> WorkingRequests:
    """Combine requests whose write creates a key with the request that changes a key, if any. Raises `Unconfirmed`."""
    changing = replace(creating, write=change) if change else None
    if changing and not changing.problem_as_register(sender):
        return changing

    def sample(replica: str) -> list[_KeyResponses]:
        try:
            return [_try_key(sender, replica, creating, changing, digits) for digits in range(SAMPLES)]
        except Unconfirmed:
            if replica == creating.writer:
                raise
            return []

    keys = [key for own in in_parallel(sample, sender.replicas) for key in own]
    created = [key.created for key in keys]
    changed = [key.changed for key in keys if key.changed]
    samples = {
        "missing": [key.missing for key in keys if key.missing],
        "exists": [key.exists for key in keys if key.exists],
    }
    creation = Creation(creating.write if change else None, samples, {"missing": changed, "exists": created + changed})
    if lists := _lists_of(sender.forms, creation):
        return replace(changing or creating, creation=replace(creation, lists=lists))
    if samples["exists"]:
        raise Unconfirmed(
            f"a request that changed nothing got {quote(samples['exists'][0])}, like a success. Use a request that reports "
            "its effect, or one `write:` that both creates and changes a key"
        )
    return creating


def _try_key(
    sender: ExampleSender, replica: str, creating: WorkingRequests, changing: WorkingRequests | None, digits: int
) -> _KeyResponses:
    key = sender.new_key()
    unused, first, second, last = (sender.new_value(digits) for _ in range(4))

    def send(requests: WorkingRequests, value: int, has_effect: bool = False) -> ObservedResponse:
        attempt = sender.send(replica, requests.section, "write", key, value)
        if attempt.response is None or (has_effect and attempt.outcome.type != "ok"):
            raise Unconfirmed(f"{requests.write} then got {attempt}")
        if has_effect and (read := creating.await_value(sender, key, value)).outcome.result != value:
            raise Unconfirmed(f"after {requests.write} with the value {value} had got {attempt}, a read got {read}")
        return attempt.response

    missing = send(changing, unused) if changing else None
    created = send(creating, first, has_effect=True)
    again = send(creating, second)
    is_alike = sender.forms.of(again).shape == sender.forms.of(created).shape
    read = creating.await_value(sender, key, second if is_alike else first)
    body = str(read.response and read.response.body)
    if all(str(value) in body or base64_of(str(value)) in body for value in (first, second)):
        raise Unconfirmed("a key that is created twice has two values. Make the key unique, as PRIMARY KEY does")
    if read.outcome.result not in (first, second):
        raise Unconfirmed(f"after a second creation of a key, a read got {read}")
    changed = send(changing, last, has_effect=True) if changing else None
    return _KeyResponses(missing, created, again if read.outcome.result == first else None, changed)


def _lists_of(forms: StoreForms, creation: Creation) -> dict[str, list[ListedResponse]]:
    """Return those of the lists `missing` and `exists` that no success matches."""
    lists = {name: forms.entries(responses) for name, responses in creation.samples.items() if responses}
    return {
        name: entries
        for name, entries in lists.items()
        if not any(is_listed(success, entries) for success in creation.successes[name])
    }


def complete_write(
    write: LearnedOperation, creation: Creation, forms: StoreForms, errors: Sequence[ObservedResponse]
) -> list[str]:
    """Give a write the lists of its creation, with the numbers that faults have shown to vary. Return its problems."""
    lists = creation.lists | _lists_of(forms, creation)
    write.request = without_keys(write.request, lists)
    write.lists |= lists
    deciding = lists.get("missing") or lists["exists"]
    return [
        f"Cannot tell whether a write has found its key, because an error gets the same response: {quote(error)}. Use one "
        "`write:` that both creates and changes a key"
        for error in errors
        if is_listed(error, deciding)
    ][:1]
