"""Finds out which replica is the leader, and a request that shows it."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median
from typing import Any, NamedTuple

from rashomon.examples.forms import LearnedOperation, ListedResponse, is_listed, quote
from rashomon.examples.lines import LabelledLines
from rashomon.examples.responses import ResponseMeanings
from rashomon.examples.sender import Attempt, ExampleSender
from rashomon.examples.survey import responses_of
from rashomon.examples.working_requests import Creation
from rashomon.faults import timing
from rashomon.faults.parallel import in_parallel
from rashomon.harness.history.response_forms import ResponseForm
from rashomon.harness.systems.description import reports_leader_role
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.harness.systems.place import PING_SECONDS

_ABOUT_LEADER = re.compile(r"(?i)lead|master|primary")
"""Matches the fields that are tried first, and that are trusted where no experiment can decide."""
_IP_ADDRESS = re.compile(r"(?!127\.|0\.)\b\d+\.\d+\.\d+\.\d+")
_ROUNDS = 7
"""The number of keys that only the leader must take. In a sharded store, each key has another owner."""
_UNUSED_KEYS = ("result", "result_text", "result_base64", "create", "missing", "exists")


@dataclass
class LearnedRole:
    operation: LearnedOperation
    leader_role: Any
    evidence: str


class _RoleField(NamedTuple):
    """A field that singles out one replica."""

    path: str
    leader: str
    leader_role: Any

    @property
    def is_named_so(self) -> bool:
        is_own_role = isinstance(self.leader_role, str) and "$ME" not in self.leader_role
        return _ABOUT_LEADER.search(self.leader_role if is_own_role else self.path or "leader") is not None

    def marks(self, response: ObservedResponse) -> bool:
        return reports_leader_role(self.leader_role, response.replica, str(response.fields.get(self.path)).strip())


@dataclass
class _RoleGuess:
    request: dict[str, Any]
    field: _RoleField
    response: ObservedResponse
    is_trusted: bool

    @property
    def role(self) -> LearnedRole:
        text = {"result_text": "{value}"} if isinstance(self.response.body, str) else {}
        operation = LearnedOperation({**self.request, "result": self.field.path, **text})
        evidence = f"{self.field.leader}: {self.response.about(self.field.path)}"
        return LearnedRole(operation, self.field.leader_role, evidence)


class RoleSearch:
    """Looks for a field that singles out the replica that takes writes, or else for a request that the others refuse."""

    def __init__(self, sender: ExampleSender, host_names: Sequence[str], creation: Creation | None = None) -> None:
        """`host_names` has the names by which the replicas know each other, unless these are `n1`, `n2`, and so on."""
        self._sender = sender
        self._host_names = host_names
        self._creation = creation
        self._guesses: list[_RoleGuess] = []
        self._by_acceptance: LearnedRole | None = None
        self.leader: str | None = None
        """The replica that is most likely to be the leader."""

    def examine(self, lines: LabelledLines, meanings: ResponseMeanings, writers: Sequence[str]) -> None:
        """Examine the healthy cluster."""
        requests = [candidate.operation for candidate in lines.candidates("leader")]
        earlier = [guess.field for request in requests for guess in self._guesses_from(request)]
        self._find_sole_acceptor(meanings, meanings.write, "acknowledged")
        if self.leader:  # a read disturbs the store less than a write
            self._find_sole_acceptor(meanings, meanings.read, "missing")
        leaders = [self.leader] if self.leader else writers
        # The writes in between have changed the fields that only count them.
        guesses = [guess for request in requests for guess in self._guesses_from(request) if guess.field in earlier]
        self._guesses = [guess for guess in guesses if guess.field.leader in leaders]
        self._guesses.sort(key=lambda guess: (not guess.field.is_named_so, not guess.is_trusted))
        if self._guesses:
            self.leader = self._guesses[0].field.leader

    def examine_failover(self, writers: Sequence[str]) -> None:
        """Examine the cluster while `leader` is down. If the others take writes, the role must have moved to one of them."""
        for guess in self._guesses:
            if writers and guess.field.leader == self.leader and not guess.field.is_named_so:
                responses = _ask_all(self._sender, guess.request).values()
                marked = [response.replica for response in responses if guess.field.marks(response)]
                guess.is_trusted = len(marked) == 1 and marked[0] in writers

    def examine_isolation(self, writers: Collection[str]) -> None:
        """Trust a field that singles out a fixed leader: the only replica that takes writes without the others."""
        for guess in self._guesses:
            if list(writers) == [guess.field.leader] and not _is_number(guess.field.leader_role):
                guess.is_trusted = True

    @property
    def role(self) -> LearnedRole | None:
        return next((guess.role for guess in self._guesses if guess.is_trusted), self._by_acceptance)

    def _guesses_from(self, request: dict[str, Any]) -> Iterator[_RoleGuess]:
        responses = _ask_all(self._sender, request)
        if len(responses) < len(self._sender.replicas):
            return
        fields = {replica: response.fields for replica, response in responses.items()}
        for found in (*_own_roles(fields), *_leader_names(fields, self._host_names)):
            is_trusted = found.is_named_so or (found.leader == self.leader and not _is_number(found.leader_role))
            yield _RoleGuess(request, found, responses[found.leader], is_trusted)

    def _find_sole_acceptor(self, meanings: ResponseMeanings, operation: LearnedOperation, success: str) -> None:
        """Send an operation as `role`, which follows no redirects. Note the replica that alone serves it, if there is one."""
        entries = operation.lists[success]
        if success == "acknowledged" and self._creation:  # the key may or may not exist, and only one request is sent
            entries = [*entries, *(entry for listed in self._creation.lists.values() for entry in listed)]
        request = {name: part for name, part in operation.request.items() if name not in _UNUSED_KEYS}
        section = {
            **meanings.section,
            "operations": {"role": LearnedOperation(request, {"acknowledged": entries}).keys},
        }
        leader = self.leader
        seconds = []
        responses = []
        for _ in range(_ROUNDS):
            began = timing.monotonic()
            attempts = self._send_to_all(section)
            seconds.append(timing.monotonic() - began)
            accepting = [attempt.replica for attempt in attempts if attempt.outcome.result is True]
            refusals = responses_of(attempt for attempt in attempts if attempt.outcome.result is False)
            refusals = [
                other for other in refusals if other.http_status >= 300 or is_listed(other, operation.lists["refused"])
            ]
            if len(accepting) != 1 or len(refusals) < len(attempts) - 1 or leader not in (None, *accepting):
                return
            leader = accepting[0]
            responses += responses_of(attempts)
            if sum(seconds) > _ROUNDS * PING_SECONDS / 2:
                break
        self.leader = leader
        self._sender.forms.learn_names(responses)  # after a redirect, only the leader has named itself
        has_own_key = "key" in placeholders_in(request)  # otherwise it would change the queue under test
        if has_own_key and median(seconds) < PING_SECONDS / 2:
            role = LearnedOperation(request, {"acknowledged": [_widest(entry, refusals) for entry in entries]})
            self._by_acceptance = LearnedRole(
                role, True, f"only {leader} serves {request['request']}; {quote(refusals[0])}"
            )

    def _send_to_all(self, section: dict[str, Any]) -> list[Attempt]:
        sender = self._sender
        key = sender.new_key()
        return in_parallel(
            lambda replica: sender.send(replica, section, "role", key, sender.new_value()), sender.replicas
        )


def _widest(entry: ListedResponse, refusals: Sequence[ObservedResponse]) -> ListedResponse:
    """Return an entry that also fits another leader, because a run cannot begin until it has found one."""
    form = ResponseForm(**entry.pattern)
    for path in form.numbers:
        wider = form.varying_at([path])
        if not any(refusal.matches(wider.pattern) for refusal in refusals):
            form = wider
    shares_status = any(refusal.status == form.status for refusal in refusals)
    return entry._replace(pattern=form.pattern if shares_status else {"status": form.status})


def _is_number(role: Any) -> bool:
    """Return whether a role may instead be a count, such as that of the votes."""
    return isinstance(role, str) and role.isdecimal()


def _ask_all(sender: ExampleSender, request: dict[str, Any]) -> dict[str, ObservedResponse]:
    section = {"learned": True, "operations": {"role": request}}
    attempts = in_parallel(lambda replica: sender.send(replica, section, "role"), sender.replicas)
    return {
        attempt.replica: attempt.response for attempt in attempts if attempt.response and attempt.outcome.type == "ok"
    }


def _columns(fields: Mapping[str, Mapping[str, Any]]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield each path that all replicas have, with its values by replica. Elements of arrays describe other replicas."""
    for path in next(iter(fields.values())):
        if all(path in own for own in fields.values()) and not any(map(str.isdecimal, path.split("."))):
            values = {replica: own[path] for replica, own in fields.items()}
            yield (
                path,
                {replica: value.strip() if isinstance(value, str) else value for replica, value in values.items()},
            )


def _own_roles(fields: Mapping[str, Mapping[str, Any]]) -> Iterator[_RoleField]:
    """Yield the fields in which one replica has a distinct word, flag or digit, and the others agree."""
    for path, values in _columns(fields):
        for replica, value in values.items():
            others = {other for name, other in values.items() if name != replica}
            if value is None or value in others or not re.fullmatch(r"\d|[^\d$]+", str(value)):
                continue
            found = _RoleField(path, replica, value if value is True or isinstance(value, str) else str(value).lower())
            if len(others) == 1 or found.is_named_so:
                yield found


def _leader_names(fields: Mapping[str, Mapping[str, Any]], host_names: Sequence[str]) -> Iterator[_RoleField]:
    """Yield the fields in which all replicas name the same leader, if the replicas' own names are known."""
    replicas = list(fields)
    columns = dict(_columns(fields))
    for path, values in columns.items():
        named = values[replicas[0]]
        may_be_counter = str(named).isdecimal() and path and not _ABOUT_LEADER.search(path)
        if may_be_counter or any(value != named for value in values.values()):
            continue
        if type(named) not in (str, int) or _IP_ADDRESS.search(str(named)):  # the next cluster has other addresses
            continue
        own_names = [list(own.values()) for own in columns.values() if _are_names(list(own.values()))]
        for names in (replicas, host_names):
            for name in names:
                pattern = rf"\b{re.escape(name)}\b"
                if re.search(pattern, str(named)):
                    own_names.append([re.sub(pattern, other, str(named)) for other in names])
        for names in (names for names in own_names if named in names):
            template = str(names[0]).replace(replicas[0], "$ME")
            is_regular = [template.replace("$ME", replica) for replica in replicas] == names
            yield _RoleField(path, replicas[names.index(named)], template if is_regular else names)


def _are_names(values: Sequence[Any]) -> bool:
    """Return whether values differ only in a short number, so that they are probably the same at the next start."""
    is_plain = all(type(value) in (str, int) for value in values)
    forms = {re.sub(r"\d{1,5}", "0", str(value)) for value in values}
    return is_plain and len(set(values)) == len(values) and len(forms) == 1 and "00" not in forms.pop()
