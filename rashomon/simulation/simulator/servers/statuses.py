"""Polls the roles of the replicas. Faults ask for a status in the middle of an event, when no time can pass."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import partial
from typing import Literal, cast

from rashomon.checking.history.operation_errors import connect_failure
from rashomon.faults.targets import Status
from rashomon.faults.timing import wait_until
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.place import PING_SECONDS, Place
from rashomon.harness.systems.system import System
from rashomon.node.protocol import Outcome
from rashomon.simulation.simulator.event_loop import MILLISECOND
from rashomon.simulation.simulator.servers.clients import ClientRunner, Response
from rashomon.simulation.simulator.servers.host import ServerReplica
from rashomon.simulation.simulator.servers.machine import Site

_POLL_NS = 250 * MILLISECOND
_MEMBERS_EVERY = 10
_CLIENT = "status"
_CONNECT_FAILURE = connect_failure("ConnectionError: ")


class StatusPoller:
    """Keeps the last status that each replica has reported since it was started or resumed."""

    def __init__(
        self, site: Site, runner: ClientRunner, system: ExternalSystem, replicas: Mapping[str, ServerReplica]
    ) -> None:
        self.runner = runner
        self.errors: dict[str, str] = {}
        """Why the last request to each replica has failed."""
        self.is_eager = False
        """Whether no poll is skipped, and each asks for the members too. That costs as much as a workload."""
        self._steady_skips = 3 if site.world.settings.cpus == 1 else 1
        """The number of polls that are skipped after an unchanged status. A run with one CPU favors speed."""
        self._loop = site.world.loop
        self._system = system
        self._replicas = replicas
        self._statuses: dict[str, tuple[int, Status | None]] = {}
        """The last status of each replica, with its number of wakings at the time of the request."""
        self._responded_at: dict[str, int] = {}
        self._polls: Counter[str] = Counter()

    def start(self) -> None:
        for name in filter(self._system.serves_clients, self._replicas):
            self._poll(name)

    def status(self, name: str) -> Status | None:
        replica = self._replicas[name]
        (wakings, status) = self._statuses.get(name, (0, None))
        return status if replica.state == "up" and replica.wakings == wakings else None

    def has_responded(self, name: str) -> bool:
        """Return whether a replica has responded since it was last started or resumed."""
        return self._responded_at.get(name) == self._replicas[name].wakings

    def wait_for_fresh_statuses(self) -> None:
        """Run the event loop until every replica has been asked again, and has responded or timed out."""
        polls = dict(self._polls)
        wait_until(lambda: all(self._polls[name] > count + 1 for name, count in polls.items()), float("inf"))

    def _poll(self, name: str, skips: int = 0) -> None:
        if skips and self.status(name) is not None:  # a restart or a pause discards the status
            self._loop.call_later(_POLL_NS, self._poll, name, skips - 1)
            return
        replica = self._replicas[name]
        self._polls[name] += 1
        if replica.state != "up" or replica.is_preparing:
            self._loop.call_later(_POLL_NS, self._poll, name)
            return
        if self.status(name) is None:
            self.runner.close_sessions(_CLIENT, name)  # the connection may be broken
        self.runner.request(_CLIENT, name, {"role": True}, PING_SECONDS, partial(self._on_role, name, replica.wakings))

    def _on_role(self, name: str, wakings: int, response: Response) -> None:
        role = self._system.description.role_of(name, response.get("ok"))
        status = {"role": role, "leader": name if role == self._system.leader_role is not None else None}

        def on_members(members: Response) -> None:
            self._finish(name, wakings, {**status, "members": list(map(str, members.get("ok", ())))}, members)

        if "ok" not in response or not self._system.changes_members:
            self._finish(name, wakings, status, response)
        elif not self.is_eager and self._polls[name] % _MEMBERS_EVERY and (members := self._usual_members(name)):
            self._finish(name, wakings, {**status, "members": members}, response)
        else:
            self.runner.request(_CLIENT, name, {"members": True}, PING_SECONDS, on_members)

    def _usual_members(self, name: str) -> list[str]:
        """Return the members that a replica last reported if they are all replicas, and otherwise an empty list."""
        members: list[str] = (self.status(name) or {}).get("members", [])
        return members if set(members) == set(self._replicas) else []

    def _finish(self, name: str, wakings: int, status: Status, response: Response) -> None:
        is_steady = "ok" in response and status == self.status(name) and not self.is_eager
        self._statuses[name] = wakings, status if "ok" in response else None
        if "ok" in response:
            self._responded_at[name] = wakings
        else:
            self.errors[name] = next(iter(response.values())).removeprefix(_CONNECT_FAILURE)
        self._loop.call_later(_POLL_NS, self._poll, name, self._steady_skips if is_steady else 0)


class PolledSystem(ExternalSystem):
    """A described system in virtual time. Only a description with `run` or `kinds` can run there."""

    poller: StatusPoller

    def status(self, place: Place) -> Status | None:
        if self._is_idle(place.replica) or not self.serves_clients(place.replica):
            return {"role": None, "leader": None}
        if (status := self.poller.status(place.replica)) is None:
            self.last_error = self.poller.errors.get(place.replica, "")
        return status

    def change_members(
        self, place: Place, f: Literal["join", "leave"], other: Place, timeout_seconds: float
    ) -> Outcome:
        if self._is_idle(place.replica):
            return Outcome.fail(f"{place.replica} is no member")
        self.poller.is_eager = True
        responses: list[Response] = []
        self.poller.runner.request(f, place.replica, {"change": [f, other.replica]}, timeout_seconds, responses.append)
        wait_until(lambda: responses, float("inf"))
        self.poller.runner.close_sessions(f)
        if "ok" not in responses[0]:
            return Outcome.info(next(iter(responses[0].values())))
        self.poller.wait_for_fresh_statuses()  # they list the members
        return Outcome.ok(None)


def polled(system: System) -> PolledSystem:
    """Return a copy of a described system that takes its statuses from a `StatusPoller`, which the caller has to set."""
    described = cast(ExternalSystem, system)
    return PolledSystem(described.loaded, described.options)
