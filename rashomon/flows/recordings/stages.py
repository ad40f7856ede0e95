"""Finds a checkpoint at which both requests of a pair work, and replays the recording again when a login has ended."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Literal, NamedTuple

from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.checkpoints.project import Checkpoint
from rashomon.flows.har.divergence import asks_for_login, difference
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse, RecordedRequest
from rashomon.flows.recordings.effects import ChangeKind, kinds_of
from rashomon.flows.recordings.flash_messages import signs_with_flash
from rashomon.flows.recordings.pairs import RequestPair
from rashomon.flows.recordings.replay import RecordingReplay, TrialStage
from rashomon.flows.recordings.sending import is_error

_MAX_REPLAYED_FOR_PAIR = 200
_MAX_FUTILE_RENEWALS = 2


class PairPlacement(NamedTuple):
    """The place in the recording at which a pair is tested. Unlike a checkpoint, it remains valid after another replay."""

    pair: RequestPair
    place: Literal["first", "second", "after", "postponed"]

    @property
    def name(self) -> str:
        """The checkpoint, as the workload's option `checkpoint` names it."""
        first = self.pair.first.name
        second = self.pair.second.name
        return {
            "first": f"before {first}",
            "second": f"before {second}",
            "after": f"after {first}",
            "postponed": f"before {second}, with {first} postponed",
        }[self.place]


class _ProbeResult(NamedTuple):
    response: LiteralResponse
    kinds: frozenset[ChangeKind]


def placements_of(pair: RequestPair) -> list[PairPlacement]:
    """Return the possible placements, the cheapest first."""
    if pair.first is pair.second:
        return [PairPlacement(pair, "first"), PairPlacement(pair, "after")]
    return [PairPlacement(pair, "first"), PairPlacement(pair, "second"), PairPlacement(pair, "postponed")]


class StageFinder:
    """Sends single requests at checkpoints, to see whether they work there."""

    def __init__(self, replay: RecordingReplay) -> None:
        self.replay = replay
        self.broken: dict[RecordedRequest, str] = {}
        """What happens to each request that does not work at its own checkpoint, even after another replay."""
        self.renewals = 0
        self._futile_renewals = 0
        self._verified: set[RecordedRequest] = set()
        self._signs_of_success: dict[tuple[PairPlacement, RecordedRequest], set[str]] = {}
        self._branches: dict[RequestPair, TrialStage] = {}

    def stage_of(self, placement: PairPlacement) -> TrialStage:
        pair = placement.pair
        if placement.place == "postponed":
            if pair not in self._branches:
                self._branches[pair] = self.replay.branch(pair.first, self._others_between(pair), pair.second)
            return self._branches[pair]
        first = self.replay.requests[pair.first]
        second = self.replay.requests[pair.second]
        checkpoint = {"first": first.before, "second": second.before, "after": first.after}[placement.place]
        return TrialStage(checkpoint, {pair.first: first.sent, pair.second: second.sent})

    def signs_of_success(self, placement: PairPlacement, request: RecordedRequest) -> set[str]:
        """Return the signs of a refusal that a request has even when it runs alone. This may restore the checkpoint."""
        if (placement, request) not in self._signs_of_success:
            stage = self.stage_of(placement)
            sent = stage.requests[request]
            response = self._probe(stage.checkpoint, request, sent).response
            self._signs_of_success[placement, request] = signs_with_flash(self.replay.sender, sent, response)
        return self._signs_of_success[placement, request]

    def is_repeatable(self, request: RecordedRequest) -> bool:
        if request not in self._verified:
            self.verify(request)
        return request not in self.broken

    def verify(self, request: RecordedRequest) -> None:
        """Send a request at its own checkpoint. If it is refused, replay the recording again, and then give it up."""
        has_worked = request in self._verified and request not in self.broken
        self._verified.add(request)
        result = self._probe_in_place(request)
        if self._problem_in_place(request, result):
            is_optional = self.replay.requests[request].is_reading or request.is_login
            may_help = has_worked or self._futile_renewals < _MAX_FUTILE_RENEWALS
            renews = may_help and (not is_optional or asks_for_login(result.response))
            if renews:
                self._renew()
            if problem := self._problem_in_place(request, self._probe_in_place(request)):
                self.broken[request] = problem
                self._futile_renewals += renews

    def find_placements(self, pair: RequestPair) -> Iterator[PairPlacement]:
        """Yield the first placement at which both requests work. A request with itself may have two."""
        for placement in placements_of(pair):
            if self.is_usable(placement):
                yield placement
                if pair.first is not pair.second:
                    return

    def is_usable(self, placement: PairPlacement) -> bool:
        first, second, _ = placement.pair
        match placement.place:
            case "first":
                return first is second or (not self._logs_in_between(placement.pair) and self._works(placement, second))
            case "second":
                return bool(self.replay.requests[second].kinds) and self._works(placement, first)
            case "after":  # a request may update the row that it has inserted the first time
                return not first.has_password and self._works(placement, first)
            case "postponed":
                is_possible = self._may_postpone(placement.pair)
                return is_possible and self._works(placement, second) and self._works(placement, first)

    def _works(self, placement: PairPlacement, request: RecordedRequest, may_renew: bool = True) -> bool:
        stage = self.stage_of(placement)
        result = self._probe(stage.checkpoint, request, stage.requests[request])
        if may_renew and asks_for_login(result.response):
            renewals = self.renewals
            self.verify(request)
            return self.renewals > renewals and self._works(placement, request, may_renew=False)
        replayed = self.replay.requests[request]
        if not result.kinds or not is_success(result.response.status):
            return False
        if placement.place == "after":
            is_redirected = result.response.status in range(300, 400)
            is_turned_away = is_redirected and difference(replayed.response, result.response, is_strict=False)
            return not is_turned_away and not result.kinds <= replayed.kinds
        if not replayed.kinds or not is_success(replayed.response.status):
            return True  # the other request was the reason for its refusal
        rival = placement.pair.first
        models = [request, rival] if rival.route == request.route else [request]
        return any(not self._difference(model, result) for model in models)

    def _probe(self, checkpoint: Checkpoint, request: RecordedRequest, sent: LiteralRequest) -> _ProbeResult:
        self.replay.checkpoints.restore(checkpoint)
        began = time.time()
        response = self.replay.send(request, sent)
        return _ProbeResult(response, kinds_of(self.replay.changes(began)))

    def _probe_in_place(self, request: RecordedRequest) -> _ProbeResult:
        replayed = self.replay.requests[request]
        result = self._probe(replayed.before, request, replayed.sent)
        if is_error(result.response):  # a pool may still have had a broken connection
            return self._probe(replayed.before, request, replayed.sent)
        return result

    def _problem_in_place(self, request: RecordedRequest, result: _ProbeResult) -> str:
        return self.replay.requests[request].divergence or self._difference(request, result)

    def _difference(self, request: RecordedRequest, result: _ProbeResult) -> str:
        """Compare a result with the replay. Some tables may be missing, because the application's caches are not restored."""
        replayed = self.replay.requests[request]
        tables = {kind.table for kind in result.kinds}
        if found := difference(replayed.response, result.response, is_strict=not replayed.tables <= tables):
            return found
        if replayed.tables and tables.isdisjoint(replayed.tables):
            return f"no longer changed {min(replayed.tables)}"
        return ""

    def _renew(self) -> None:
        self._branches.clear()
        self.renewals += 1
        self.replay.repeat()

    def _logs_in_between(self, pair: RequestPair) -> bool:
        """Return whether the second user may not exist yet at the first checkpoint. A request there could end the login."""
        between = self.replay.recording.requests[pair.first.number - 1 : pair.second.number - 1]
        return any(request.has_password and request.user == pair.second.user for request in between)

    def _may_postpone(self, pair: RequestPair) -> bool:
        """Return whether the requests may belong to two users. Without cookies or tokens, only their route suggests that."""
        are_rivals = pair.first.user != pair.second.user or pair.first.route == pair.second.route
        return are_rivals and 0 < len(self._others_between(pair)) <= _MAX_REPLAYED_FOR_PAIR

    def _others_between(self, pair: RequestPair) -> list[RecordedRequest]:
        between = self.replay.recording.requests[pair.first.number : pair.second.number - 1]
        if pair.first.user == pair.second.user:
            return between
        return [request for request in between if request.user != pair.first.user]
