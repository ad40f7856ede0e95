"""Reports the messages that a flow could not read or test: those that were ignored as polls, and those under TLS."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from rashomon.faults.cluster import Link
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.exchanges import ends_of
from rashomon.harness.engine.polls import MessageKind
from rashomon.harness.engine.traffic import RequestTraffic
from rashomon.harness.history.flow_trials import ActionResponse, FlowEnd, PlannedRequest
from rashomon.harness.history.request_steps import name_of
from rashomon.harness.text import join_names

_MAX_COINCIDENCE = 0.002
_MIN_REQUESTS = 2
_WITHOUT_TLS = (
    "To name them, switch TLS off for the test: start PostgreSQL with `-c ssl=off`, MySQL with `--tls-version=`, or MariaDB "
    "with `--skip-ssl`, or use the client's option, such as `sslmode=disable` or `ssl_disabled=True`"
)


class _WatchedRequest(NamedTuple):
    """What the services that handled a request sent before its response."""

    seconds: float
    polls: Counter[MessageKind]
    listed: set[MessageKind]
    """The messages that were not ignored."""

    def has_message_from(self, sender: str) -> bool:
        return any(link.source == sender for link, _ in self.listed)


class BlindSpots:
    """Collects the notes of one flow, and finds out whether an action's own messages were ignored as polls."""

    def __init__(self, traffic: RequestTraffic) -> None:
        self._traffic = traffic
        self._watched_by_request = defaultdict[PlannedRequest, list[_WatchedRequest]](list)

    def add_request(self, request: PlannedRequest, response: ActionResponse, seen: Sequence[SeenExchange]) -> None:
        """Count the polls during a request that has just run alone on fresh data. `seen` has its other messages."""
        traffic = self._traffic
        if not traffic.background:
            return
        listed = {(sent.link, sent.statement.shape) for sent in seen if traffic.time_of(sent) <= response.ended}
        called = {request.replica, *(link.target for link, _ in listed)}
        polls = Counter(
            (poll.link, poll.statement.shape)
            for poll in traffic.watch.polls()
            if poll.link.source in called and poll.statement.tables and traffic.time_of(poll) <= response.ended
        )
        seconds = (response.ended - traffic.began) / 1e9
        self._watched_by_request[request].append(_WatchedRequest(seconds, polls, listed))

    def added_to(self, end: FlowEnd) -> FlowEnd:
        """Add the notes to the end of the flow, and a problem if all messages of an action were ignored."""
        problem = end.problem
        notes = [*end.notes, *self._general_notes()]
        for request, watched in self._watched_by_request.items():
            own = [kind for kind in self._traffic.background if self._is_sent_by(kind, watched)]
            if not own:
                continue
            reason = (
                f"ignored as polls, because the idle application sends the same ({self._describe(own)}): "
                "switch that polling off for the test, or give it its own connection"
            )
            if not problem and any(not sent.has_message_from(link.source) for link, _ in own for sent in watched):
                problem = f"all messages of {request.action} were {reason}"
            else:
                notes.append(f"some messages of {request.action} were {reason}")
        return replace(end, problem=problem, notes=list(dict.fromkeys(notes)))

    def _is_sent_by(self, kind: MessageKind, watched: Sequence[_WatchedRequest]) -> bool:
        """Return whether a poll came with every request, and too often to be a coincidence (by Markov's inequality)."""
        watched = [request for request in watched if kind not in request.listed]
        if len(watched) < _MIN_REQUESTS or not all(request.polls[kind] for request in watched):
            return False
        per_second = self._traffic.background[kind].per_second
        chances = (min(1.0, per_second * request.seconds / request.polls[kind]) for request in watched)
        return math.prod(chances) < _MAX_COINCIDENCE

    def _general_notes(self) -> Iterator[str]:
        traffic = self._traffic
        if traffic.background:
            yield f"ignored as polls, because the idle application repeats them: {self._describe(traffic.background)}"
        polls = (message.last for message in traffic.background.values())
        if links := traffic.encrypted_links | {poll.link for poll in polls if poll.statement.is_encrypted}:
            routes = join_names(sorted(set(map(self._route, links))))
            yield f"the messages {routes} are encrypted, so they are only numbered. {_WITHOUT_TLS}"

    def _describe(self, kinds: Iterable[MessageKind]) -> str:
        names_by_route = defaultdict[str, set[str]](set)
        for kind in kinds:
            poll = self._traffic.background[kind].last
            names_by_route[self._route(poll.link)].add(f"`{poll.text}`" if poll.text else "unnamed messages")
        return "; ".join(f"{join_names(sorted(names))} {route}" for route, names in sorted(names_by_route.items()))

    def _route(self, link: Link) -> str:
        source, target = ends_of(self._traffic.services, link)
        return f"from {name_of(source)} to {name_of(target)}"
