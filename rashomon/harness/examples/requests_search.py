"""Finds out by experiment which candidate writes a key, which one reads it, and where the response has the value."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from pydantic import ValidationError

from rashomon.faults.parallel import in_parallel
from rashomon.harness.errors import BadInput
from rashomon.harness.examples.candidates import Candidate, read_candidates, write_candidates
from rashomon.harness.examples.curl import CurlExample
from rashomon.harness.examples.sender import Attempt, ExampleSender
from rashomon.harness.history.operation_errors import OperationError
from rashomon.harness.systems.http.description import HttpOperation
from rashomon.harness.systems.http.observed import ObservedResponse

SEARCH_SECONDS = 40.0
"""The time that the cluster has to elect a leader, from when all replicas respond."""
_HOPELESS_SECONDS = 10.0
"""The time after which the search ends if the replicas only find fault with the requests."""
_FIRST_CANDIDATES = 2
_ROUND_PAUSE_SECONDS = 0.3
_REPLICATION_SECONDS = 1.5
_POLL_SECONDS = 0.05


@dataclass
class WorkingRequests:
    """A write and a read with which a key has returned the value that was written last."""

    write: Candidate
    read: Candidate
    location: dict[str, str]
    """The keys `result`, and perhaps `result_text`."""

    @property
    def http(self) -> dict[str, Any]:
        """The keys of the `http` section."""
        operations = {"write": {**self.write.operation}, "read": {**self.read.operation, **self.location}}
        return {**({"values": "strings"} if self.write.needs_strings else {}), "operations": operations}


def usable_writes(examples: Sequence[CurlExample]) -> list[Candidate]:
    return list(filter(is_valid, write_candidates(examples)))


class RequestSearch:
    def __init__(self, sender: ExampleSender, examples: Sequence[CurlExample]) -> None:
        self._sender = sender
        self._examples = examples
        self._writes = usable_writes(examples)
        self._deadline = time.monotonic() + SEARCH_SECONDS
        self._attempts_by_write: dict[int, list[Attempt]] = {}
        """The latest attempts of each candidate, by its position."""
        self._problem_by_write: dict[int, str] = {}
        """Why a candidate that was acknowledged is of no use."""

    def run(self) -> WorkingRequests:
        """Try the candidates until a pair works. The likely ones are repeated most, because the cluster may still be starting.

        Raises `BadInput` with the responses if none works.
        """
        limit = _FIRST_CANDIDATES
        began = time.monotonic()
        while time.monotonic() < self._deadline:
            if death := self._sender.check_replicas():
                raise BadInput(death)
            for position in range(min(limit, len(self._writes))):
                if time.monotonic() < self._deadline and (found := self._try(position)):
                    return self._most_likely(found, position)
            if limit >= len(self._writes) and self._is_hopeless() and time.monotonic() - began > _HOPELESS_SECONDS:
                break
            limit *= 2
            time.sleep(_ROUND_PAUSE_SECONDS)
        raise BadInput(self._describe_failure())

    def _most_likely(self, found: WorkingRequests, position: int) -> WorkingRequests:
        """Try the likelier candidates again, because they may only have come before the election."""
        in_time = (earlier for earlier in range(position) if time.monotonic() < self._deadline)
        return next(filter(None, map(self._try, in_time)), found)

    def _try(self, position: int) -> WorkingRequests | None:
        sender = self._sender
        write = self._writes[position]
        trial = WorkingRequests(write, write, {})
        key_by_replica = {replica: sender.new_key() for replica in sender.replicas}
        value = sender.new_value()
        attempts = in_parallel(
            lambda replica: sender.send(replica, trial.http, "write", key_by_replica[replica], value), sender.replicas
        )
        self._attempts_by_write[position] = attempts
        keys = {
            attempt.replica: key_by_replica[attempt.replica] for attempt in attempts if attempt.outcome.type == "ok"
        }
        if not keys:
            return None
        time.sleep(_ROUND_PAUSE_SECONDS)
        self._problem_by_write.pop(position, None)
        for found, writer, reader in self._reads_that_show(position, keys, value):
            if (problem := self._problem_as_register(found, writer, reader, keys[writer])) is None:
                return found
            self._problem_by_write[position] = problem
        return None

    def _reads_that_show(
        self, position: int, keys: dict[str, str], value: int
    ) -> Iterator[tuple[WorkingRequests, str, str]]:
        """Yield each read that shows a value, with the replica that took the write and the replica that served the read."""
        write = self._writes[position]
        for read in filter(is_valid, read_candidates(self._examples, write)):
            for writer, key in keys.items():
                # A replica that forwards writes may not serve reads.
                for reader in dict.fromkeys([writer, *self._sender.replicas]):
                    if time.monotonic() > self._deadline:
                        return
                    attempt = self._sender.send(reader, WorkingRequests(write, read, {}).http, "read", key)
                    if (
                        attempt.outcome.type == "ok"
                        and attempt.response
                        and (place := _locate(attempt.response, value, write))
                    ):
                        yield WorkingRequests(write, read, place), writer, reader
                        break
                    problem = f"no read shows its value. `{read.operation['request']}` got {attempt}"
                    self._problem_by_write.setdefault(position, problem)
                else:
                    continue
                break

    def _problem_as_register(self, found: WorkingRequests, writer: str, reader: str, key: str) -> str | None:
        """Return a problem unless a second write replaces the value of its key, and leaves other keys alone."""
        sender = self._sender
        value_by_key = {key: sender.new_value(), sender.new_key(): sender.new_value()}
        for written_key, value in value_by_key.items():
            attempt = sender.send(writer, found.http, "write", written_key, value)
            if attempt.outcome.type != "ok":
                return f"a second write got {attempt}"
        deadline = time.monotonic() + _REPLICATION_SECONDS
        for written_key, value in reversed(value_by_key.items()):
            while (attempt := sender.send(reader, found.http, "read", written_key)).outcome.result != value:
                if time.monotonic() > deadline:
                    return f"it does not replace the value of its key: after a write of {value}, a read got {attempt}"
                time.sleep(_POLL_SECONDS)
        return None

    def _is_hopeless(self) -> bool:
        """Return whether no response suggests a cluster that is still starting."""
        attempts = self._attempts_by_write.get(0, [])
        errors = [OperationError.parse(attempt.outcome.error or "") for attempt in attempts]
        return all(error.objects_to_request and "leader" not in error.message.lower() for error in errors)

    def _describe_failure(self) -> str:
        position = min(self._problem_by_write, default=0)
        write = self._writes[position]
        attempts = self._attempts_by_write.get(position, [])
        responses = "; ".join(
            {str(attempt).partition(": ")[2]: str(attempt) for attempt in reversed(attempts)}.values()
        )
        start = (
            f"`{write.operation['request']}` (line {write.example.line}) on port {self._sender.port} got {responses}"
        )
        if position in self._problem_by_write:
            return f"{start}, but {self._problem_by_write[position]}. Add an example that reads the key, as plain text or JSON"
        statuses = {attempt.response.status for attempt in attempts if attempt.response}
        if statuses & {401, 403} and self._is_hopeless():
            return (
                f"{start}. The store needs a login: add a valid token to the examples, or describe `http.login` by hand"
            )
        if self._is_hopeless():
            return f"{start}. The examples may be for another version or port: correct them, or use --port"
        return (
            f"no replica accepted a write within {SEARCH_SECONDS:g} s: {start}. The cluster may have no leader. "
            "If its replicas have to be joined first, do that in the start command or in a job of the Compose file"
        )


def is_valid(candidate: Candidate) -> bool:
    try:
        return HttpOperation.model_validate(candidate.operation).placeholders <= {"key", "value", "old", "new"}
    except ValidationError:
        return False


def _locate(response: ObservedResponse, value: int, write: Candidate) -> dict[str, str] | None:
    """Return the keys of an operation that select a value in a response, or None if the response lacks the value."""
    paths = [path for path, content in response.fields.items() if str(value) in str(content)]
    if not paths:
        return None
    path = min(paths, key=lambda path: (str(response.fields[path]) != str(value), len(path)))
    content = response.fields[path]
    text = str(content).replace(str(value), "{value}").replace(response.key, "{key}").strip()
    needs_text = isinstance(content, str) and not (text == "{value}" and write.needs_strings)
    return {"result": path, "result_text": text} if needs_text else {"result": path}
