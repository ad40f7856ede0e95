"""Finds out which replica is the leader, and a request that shows it."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from statistics import median
from typing import Any, NamedTuple

from rashomon.checking.history.response_forms import ResponseForm
from rashomon.faults import timing
from rashomon.faults.parallel import in_parallel
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.description import reports_leader_role
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.harness.systems.place import PING_SECONDS
from rashomon.init.trials.forms import LearnedOperation, ListedResponse, is_listed, quote
from rashomon.init.trials.lines import LabelledLines
from rashomon.init.trials.responses import ResponseMeanings
from rashomon.init.trials.sender import Attempt, ExampleSender
from rashomon.init.trials.survey import Survey, responses_of
from rashomon.init.trials.working_requests import Creation

_ABOUT_LEADER = re.compile(r"(?i)lead|master|primary")
"""Matches the fields that are tried first, and that are trusted where no experiment can decide."""
_IP_ADDRESS = re.compile(r"(?!127\.|0\.)\b\d+\.\d+\.\d+\.\d+")
_ROUNDS = 7
"""The number of keys that only the leader must take. In a sharded store, each key has another owner."""
_PAUSE_SECONDS = 0.2
_UNUSED_KEYS = ("result", "result_text", "result_base64", "create", "missing", "exists")


@dataclass
class LearnedRole:
    operation: LearnedOperation
    keys: dict[str, Any]
    """`leader_role`, and the other keys of the description that concern the role."""
    evidence: str


class _RoleRequest(NamedTuple):
    keys: dict[str, Any]
    ports: list[int] | None = None
    """The port of each replica, unless these are the ports of the clients."""
    owner: str | None = None
    """The replica to whose port for clients the example was sent."""


class _RoleField(NamedTuple):
    """A field that singles out one replica."""

    path: str | None
    """None stands for the status, if the request succeeds at only one replica."""
    leader: str
    leader_role: Any
    is_port: bool = False
    """Whether the field names the leader by a port."""

    @property
    def is_named_so(self) -> bool:
        if self.path is None:
            return False
        is_own_role = isinstance(self.leader_role, str) and "$ME" not in self.leader_role
        return _ABOUT_LEADER.search(self.leader_role if is_own_role else self.path or "leader") is not None

    def marks(self, replica: str, response: ObservedResponse) -> bool:
        if self.path is None:
            return response.http_status < 300
        return reports_leader_role(self.leader_role, replica, str(response.fields.get(self.path)).strip())


@dataclass
class _RoleGuess:
    request: _RoleRequest
    field: _RoleField
    response: ObservedResponse
    is_trusted: bool
    sources: Sequence[str] = ()
    """The replicas that report the role of all others, if these do not report their own."""
    silent: Collection[str] = ()
    """The replicas for which the request does not work. It is also the health check, so they must have no clients."""

    @property
    def role(self) -> LearnedRole:
        path = self.field.path
        if path is None:
            success = ListedResponse({"status": self.response.status}, self.response)
            operation = LearnedOperation(dict(self.request.keys), {"acknowledged": [success]})
        else:
            text = {"result_text": "{value}"} if isinstance(self.response.body, str) else {}
            operation = LearnedOperation({**self.request.keys, "result": path, **text})
        keys = {"leader_role": self.field.leader_role}
        if ports := self.request.ports:
            keys["role_port"] = ports if len(set(ports)) > 1 else ports[0]
        if self.sources:
            keys["role_from"] = list(self.sources)
        return LearnedRole(operation, keys, self.evidence)

    @property
    def evidence(self) -> str:
        shown = self.response if self.field.path is None else self.response.about(self.field.path)
        return f"{self.field.leader}{f', according to {self.response.replica}' if self.sources else ''}: {shown}"

    def marked(self, responses: Mapping[str, ObservedResponse], replicas: Sequence[str]) -> set[str]:
        """Return the replicas that some responses show as the leader."""
        if not self.sources:
            return {replica for replica, response in responses.items() if self.field.marks(replica, response)}
        reports = [responses[source] for source in self.sources if source in responses]
        return {replica for replica in replicas for report in reports if self.field.marks(replica, report)}


class RoleSearch:
    """Looks for a field that singles out the replica that takes writes, or else for a request that the others refuse."""

    def __init__(self, sender: ExampleSender, host_names: Sequence[str], creation: Creation | None = None) -> None:
        """`host_names` has the names by which the replicas know each other, unless these are `n1`, `n2`, and so on."""
        self._sender = sender
        self._host_names = host_names
        self._creation = creation
        self._guesses: list[_RoleGuess] = []
        self._by_acceptance: LearnedRole | None = None
        self._is_labelled = False
        self._serving: Collection[str] = ()
        self._port_lists: list[list[int]] = []
        self.leader: str | None = None
        """The replica that is most likely to be the leader."""
        self.problem = "is of no use with a single replica"
        """Why the likeliest example does not show the leader, if it turns out not to."""

    def examine(
        self, lines: LabelledLines, meanings: ResponseMeanings, survey: Survey, stated_port: int | None
    ) -> None:
        """Examine the healthy cluster. `stated_port` is the port that the line `leader:` names."""
        sender = self._sender
        self._is_labelled = not lines.are_guessed
        self._serving = {*survey.writers, *survey.readers}
        requests = [self._request_of(candidate.operation, stated_port) for candidate in lines.candidates("leader")]
        self._port_lists = sender.distinct_ports() if requests else []
        earlier: list[_RoleGuess] = []

        def poll(request: _RoleRequest) -> None:
            earlier.extend(self._guesses_from(request))

        problems = [sender.problem_of_polling(request.keys, partial(poll, request)) for request in requests]
        if sender.problem_of_polling(meanings.write.request) is None:
            self._find_sole_acceptor(meanings, meanings.write, "acknowledged")
            if self.leader:  # a read disturbs the store less than a write
                self._find_sole_acceptor(meanings, meanings.read, "missing")
        elif len(survey.writers) == 1:
            self.leader = survey.writers[0]
        usable = [request for request, problem in zip(requests, problems, strict=True) if problem is None]
        later = [guess for request in usable for guess in self._guesses_from(request)]
        # The writes in between have changed the fields that only count them.
        guesses = [guess for guess in later if guess.field in (other.field for other in earlier)]
        leaders = [self.leader] if self.leader else survey.writers
        self._guesses = [guess for guess in guesses if guess.field.leader in leaders]
        self._guesses.sort(key=lambda guess: (guess.field.is_port, not guess.field.is_named_so, not guess.is_trusted))
        if self._guesses:
            self.leader = self._guesses[0].field.leader
            self.problem = f"seems to show the leader ({self._guesses[0].evidence}), but no failover has confirmed that"
        elif guesses:
            self.problem = f"singles out a replica that takes no writes ({guesses[0].evidence})"
        elif requests and not usable:
            self.problem = str(problems[0])
        elif later:
            self.problem = f"singles out a replica only by a field that keeps changing ({later[0].evidence})"
        if requests and not later and stated_port and self._is_labelled and not self._has_port(stated_port):
            self.problem += f". It was sent to the port of the clients, because no replica has the port {stated_port}"

    def _has_port(self, port: int) -> bool:
        return port in self._sender.ports or self._sender.ports_like(port) is not None

    def _request_of(self, keys: dict[str, Any], port: int | None) -> _RoleRequest:
        if not (self._is_labelled and port):
            return _RoleRequest(keys)
        if port in self._sender.ports:
            return _RoleRequest(keys, owner=self._sender.replicas[self._sender.ports.index(port)])
        return _RoleRequest(keys, self._sender.ports_like(port))

    @property
    def needs_failover(self) -> bool:
        """Whether only a failover can confirm the line `leader:`."""
        return self._is_labelled and bool(self._guesses) and not any(guess.is_trusted for guess in self._guesses)

    def examine_failover(self, writers: Sequence[str], seconds: float) -> None:
        """Examine the cluster while `leader` is down. If the others take writes, the role must move to one of them.

        A monitor may learn of the failover later than the clients, so it gets the same `seconds` again.
        """
        guesses = [
            guess
            for guess in self._guesses
            if writers and guess.field.leader == self.leader and (guess.field.is_port or not guess.field.is_named_so)
        ]
        deadline = timing.monotonic() + seconds
        while guesses:
            for guess in guesses:
                responses = _responses_in(_ask_all(self._sender, guess.request))
                marked = guess.marked(responses, self._sender.replicas)
                guess.is_trusted = len(marked) == 1 and marked <= set(writers)
            self.problem = f"seemed to show the leader ({guesses[0].evidence}), but not the new one after a failover"
            if not self.needs_failover or timing.monotonic() > deadline:
                return
            timing.sleep(_PAUSE_SECONDS)

    def examine_isolation(self, writers: Collection[str]) -> None:
        """Trust a field that singles out a fixed leader: the only replica that takes writes without the others."""
        for guess in self._guesses:
            if list(writers) == [guess.field.leader] and not _is_number(guess.field.leader_role):
                guess.is_trusted = True

    def choose(self, without_clients: Collection[str]) -> LearnedRole | None:
        for guess in (guess for guess in self._guesses if guess.is_trusted):
            if not (unserved := sorted(set(guess.silent) - set(without_clients))):
                return guess.role
            self.problem = (
                f"shows the leader ({guess.evidence}), but nothing about {unserved[0]}, which may serve clients"
            )
        return self._by_acceptance

    def _guesses_from(self, request: _RoleRequest) -> list[_RoleGuess]:
        """Send a request to all replicas, and return the fields that single one out. If there are none, set `problem`."""
        replicas = self._sender.replicas
        attempts = _ask_all(self._sender, request)
        responses = _responses_in(attempts)
        successes = _responses_in(attempt for attempt in attempts if attempt.outcome.type == "ok")
        guesses = list(self._guesses_among(request, successes, replicas))
        if self._is_labelled and not guesses and len(self._serving) > 1:
            guesses = list(
                self._guesses_among(request, successes, [name for name in replicas if name in self._serving])
            )
        if self._is_labelled and not guesses and request.owner in successes and self._sender.has_fixed_replicas:
            guesses = list(self._guesses_of_monitors(request, successes))
        if self._is_labelled and not guesses and len(successes) == 1 and len(responses) == len(replicas):
            (leader,) = successes
            guesses = [_RoleGuess(request, _RoleField(None, leader, True), successes[leader], leader == self.leader)]
        if failed := next((attempt for attempt in attempts if attempt.replica not in successes), None):
            self.problem = f"must work at every replica, but got {failed}"
        else:
            distinct = {str(response): quote(response) for response in reversed(successes.values())}
            shown = "; ".join(sorted(distinct.values())[:2])
            self.problem = (
                f"shows neither a role that only one replica has, nor the name or port of a replica ({shown})"
            )
        return guesses

    def _guesses_among(
        self, request: _RoleRequest, responses: Mapping[str, ObservedResponse], replicas: Sequence[str]
    ) -> Iterator[_RoleGuess]:
        """Yield the guesses in which each of these replicas reports its own role."""
        if not set(replicas) <= responses.keys():
            return
        fields = {replica: responses[replica].fields for replica in replicas}
        silent = set(self._sender.replicas) - set(replicas)
        for found in (*_own_roles(fields), *self._leader_names(fields)):
            if found.leader in replicas:
                yield _RoleGuess(request, found, responses[found.leader], self._seems_right(found), silent=silent)

    def _guesses_of_monitors(
        self, request: _RoleRequest, responses: Mapping[str, ObservedResponse]
    ) -> Iterator[_RoleGuess]:
        """Yield the guesses in which the replica that the example addresses, and others like it, name the leader."""
        report = responses[str(request.owner)]
        fields = {
            name: other.fields for name, other in responses.items() if other.fields.keys() == report.fields.keys()
        }
        for found in self._leader_names({report.replica: report.fields}):
            sources = [name for name, own in fields.items() if own[str(found.path)] == report.fields[str(found.path)]]
            if found.leader not in sources:
                yield _RoleGuess(request, found, report, self._seems_right(found), sources)

    def _seems_right(self, found: _RoleField) -> bool:
        return found.is_named_so or (found.leader == self.leader and not _is_number(found.leader_role))

    def _leader_names(self, fields: Mapping[str, Mapping[str, Any]]) -> Iterator[_RoleField]:
        """Yield the fields in which all responses name the same leader, if the names or the ports of the replicas are known."""
        replicas = self._sender.replicas
        columns = dict(_columns(fields))
        stated_names = [list(own.values()) for own in columns.values() if len(own) == len(replicas)]
        for path, values in columns.items():
            named = next(iter(values.values()))
            if any(value != named for value in values.values()):
                continue
            if type(named) not in (str, int) or _IP_ADDRESS.search(str(named)):  # the next cluster has other addresses
                continue
            may_be_counter = str(named).isdecimal() and path and not _ABOUT_LEADER.search(path)
            own_names = (
                [] if may_be_counter else [names for names in stated_names if _are_names(names) and named in names]
            )
            for words in (replicas, self._host_names):
                own_names += _spellings(str(named), words)
            for names in own_names:
                leader = replicas[names.index(named)]
                for ports in self._port_lists:  # as in `n2:8002`
                    by_port = (_spellings(str(name), ports) for name in names)
                    names = [spelled[0][index] if spelled else names[index] for index, spelled in enumerate(by_port)]
                template = str(names[0]).replace(replicas[0], "$ME")
                is_regular = [template.replace("$ME", replica) for replica in replicas] == names
                yield _RoleField(path, leader, template if is_regular else names)
            for ports in () if own_names else self._port_lists:
                for names in _spellings(str(named), ports):
                    yield _RoleField(path, replicas[names.index(str(named))], names, is_port=True)

    def _find_sole_acceptor(self, meanings: ResponseMeanings, operation: LearnedOperation, success: str) -> None:
        """Send an operation as `role`, which follows no redirects. Note the replica that alone serves it, if there is one."""
        entries = operation.lists[success]
        if success == "acknowledged" and self._creation:  # the key may or may not exist, and only one request is sent
            entries = [*entries, *(entry for listed in self._creation.lists.values() for entry in listed)]
        request = without_keys(operation.request, _UNUSED_KEYS)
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
            evidence = f"only {leader} serves {request['request']}; {quote(refusals[0])}"
            self._by_acceptance = LearnedRole(role, {"leader_role": True}, evidence)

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


def _ask_all(sender: ExampleSender, request: _RoleRequest) -> list[Attempt]:
    section = {
        "learned": True,
        "operations": {"role": request.keys},
        **({"port": request.ports} if request.ports else {}),
    }
    return in_parallel(lambda replica: sender.send(replica, section, "role"), sender.replicas)


def _responses_in(attempts: Iterable[Attempt]) -> dict[str, ObservedResponse]:
    return {response.replica: response for response in responses_of(attempts)}


def _columns(fields: Mapping[str, Mapping[str, Any]]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield each path that all replicas have, with its values by replica.

    The elements of an array describe other replicas, unless it has only one, such as the row of a query. With two replicas,
    such an element counts only if the array is the whole response, because it may otherwise describe the peer.
    """
    elements = {element for own in fields.values() for path in own for element in _elements_in(path)}
    lists = {array for array, index in elements if index != "0" or (len(fields) == 2 and array not in ("", "stdout"))}
    for path in next(iter(fields.values())):
        if all(path in own for own in fields.values()) and lists.isdisjoint(dict(_elements_in(path))):
            values = {replica: own[path] for replica, own in fields.items()}
            yield (
                path,
                {replica: value.strip() if isinstance(value, str) else value for replica, value in values.items()},
            )


def _elements_in(path: str) -> list[tuple[str, str]]:
    """Return the path of each array within a path, with the index of its element."""
    parts = path.split(".")
    return [(".".join(parts[:position]), part) for position, part in enumerate(parts) if part.isdecimal()]


def _own_roles(fields: Mapping[str, Mapping[str, Any]]) -> Iterator[_RoleField]:
    """Yield the fields in which one replica has a distinct word, flag or digit, and the others agree."""
    for path, values in _columns(fields):
        for replica, value in values.items():
            others = {other for name, other in values.items() if name != replica}
            if value is None or value in others or not re.fullmatch(r"\d|[^\d$]+", str(value)):
                continue
            found = _RoleField(path, replica, value if value is True or isinstance(value, str) else str(value).lower())
            if value == "true" and others == {"false"}:
                found = found._replace(leader_role=True)
            if len(others) == 1 or found.is_named_so:
                yield found


def _spellings(text: str, words: Sequence[str | int]) -> list[list[Any]]:
    """For each of the words that a text contains, return the text with each of the words in its place."""
    patterns = [rf"\b{re.escape(str(word))}\b" for word in words]
    return [[re.sub(pattern, str(word), text) for word in words] for pattern in patterns if re.search(pattern, text)]


def _are_names(values: Sequence[Any]) -> bool:
    """Return whether values differ only in a short number, so that they are probably the same at the next start."""
    is_plain = all(type(value) in (str, int) for value in values)
    forms = {re.sub(r"\d{1,5}", "0", str(value)) for value in values}
    return is_plain and len(set(values)) == len(values) and len(forms) == 1 and "00" not in forms.pop()
