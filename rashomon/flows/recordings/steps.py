"""The steps of a trial with recorded requests: restore a checkpoint, send the requests as they are, and observe the rows."""

from __future__ import annotations

import json
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from msgspec.structs import replace

from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.checkpoints.project import RestoreError
from rashomon.flows.database.net_change import net_change
from rashomon.flows.database.value_changes import TrialPeriod
from rashomon.flows.har.divergence import asks_for_login, refusal_signs
from rashomon.flows.har.exchanges import LiteralResponse, RecordedRequest
from rashomon.flows.recordings.flash_messages import signs_with_flash
from rashomon.flows.recordings.sending import (
    declared_refusals,
    is_error,
    is_page,
    learn_trial_secrets,
    send_literal,
)
from rashomon.flows.recordings.stages import PairPlacement, StageFinder
from rashomon.flows.steps import DataRenewed, StepFailed, TrialSteps, failing_step_on
from rashomon.harness.history.flow_trials import (
    PAGE_BODY,
    ActionResponse,
    FlowTrial,
    ObservedValue,
    PlannedRequest,
    Schedule,
)
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.hashed_secrets import redact_json, redact_rows
from rashomon.harness.systems.http.steps import redact_url


class _SentRequest(NamedTuple):
    request: RecordedRequest
    response: LiteralResponse


class CheckpointSteps(TrialSteps):
    def __init__(self, stages: StageFinder, placement: PairPlacement) -> None:
        super().__init__(stages.replay.sender)
        self._stages = stages
        self._replay = stages.replay
        self._placement = placement
        self._sent: list[_SentRequest] = []

    def set_up(self) -> None:
        with failing_step_on(RestoreError):
            self._replay.checkpoints.restore(self._stages.stage_of(self._placement).checkpoint)

    def act(
        self, request: PlannedRequest, barrier: threading.Barrier | None = None, request_id: RequestId | None = None
    ) -> ActionResponse:
        requests = self._stages.stage_of(self._placement).requests
        recorded = self._request_named(request.action)
        if barrier is not None:
            barrier.wait()
        began = self._sender.now()
        response = send_literal(self._sender, request.replica, requests[recorded])
        ended = self._sender.now()
        learn_trial_secrets(response)
        self._sent.append(_SentRequest(recorded, response))
        location = redact_url(response.header("location"))
        signs = tuple(sorted(refusal_signs(response))) if is_success(response.status) else ()
        return ActionResponse(response.status, self._body_of(response), began, ended, location, recorded.route, signs)

    def observe(self) -> dict[str, ObservedValue]:
        with failing_step_on(RestoreError):
            changes = self._replay.changes(self.began)
        period = TrialPeriod(self.began, time.time())
        return {
            service: ObservedValue(None, redact_rows(net_change(rows, (), period)), unix_time=period.ended)
            for service, rows in changes.items()
        }

    def finish(self, trial: FlowTrial, is_damaged: Callable[[], object]) -> None:
        with failing_step_on(RestoreError):
            has_redirect = any(response.location for response in trial.result.responses)
            if len(self._sent) > 1 and self._has_disguised_refusal():
                self._add_refusals(trial, are_certain=True)
            elif trial.is_concurrent and has_redirect and is_damaged():
                self._add_refusals(trial, are_certain=False)
            if not trial.schedule.fault:
                self._check_logins(trial.schedule)

    def _has_disguised_refusal(self) -> bool:
        """Return whether the second user came too late in the recording, but got the status of a success.

        If both users are told that they have the last seat, only these messages differ from a serial order.
        """
        pair = self._placement.pair
        second = self._replay.requests[pair.second]
        return pair.first.user != pair.second.user and is_success(second.response.status) and not second.kinds

    def _add_refusals(self, trial: FlowTrial, are_certain: bool) -> None:
        """Add the signs that a success lacks. One user's requests share them, because a session may hold flash messages."""
        requests = self._stages.stage_of(self._placement).requests
        signs_by_user = defaultdict[str, set[str]](set)
        for request, response in self._sent:
            if is_success(response.status):
                signs_by_user[request.user] |= signs_with_flash(self._sender, requests[request], response)
        for request in requests:
            if signs_by_user[request.user]:
                signs_by_user[request.user] -= self._stages.signs_of_success(self._placement, request)
        responses = trial.result.responses
        for index, action in enumerate(trial.schedule.actions):
            if signs := signs_by_user[self._request_named(action).user]:
                responses[index] = replace(responses[index], refusal_signs=tuple(sorted(signs)), is_refusal=are_certain)

    def _request_named(self, action: str) -> RecordedRequest:
        pair = self._placement.pair
        return pair.first if pair.first.name == action else pair.second

    def _check_logins(self, schedule: Schedule) -> None:
        """Discard the trial if a request was refused only because its token has expired, or a restart has ended its login."""
        renewals = self._stages.renewals
        for position, (request, response) in enumerate(self._sent):
            ran_alone = position == 0 and schedule.kind in ("warm-up", "serial")
            is_refused = not (is_success(response.status) or is_error(response))
            has_no_effect = len(self._sent) == 1 and not (
                is_error(response) or any(self._replay.changes(self.began).values())
            )
            if asks_for_login(response) or (ran_alone and (is_refused or has_no_effect)):
                self._stages.verify(request)
            if request in self._stages.broken:
                raise StepFailed(f"{request.name} no longer works at its checkpoint: it {self._stages.broken[request]}")
        if self._stages.renewals > renewals:
            raise DataRenewed(
                "a login had ended: if tokens expire within seconds, give them a longer life for the test"
            )

    def _body_of(self, response: LiteralResponse) -> Any:
        """Return the body for the history. Of a page, only the texts of `refused` are kept."""
        text = response.text or ""
        with suppress(ValueError, RecursionError):
            return redact_json(json.loads(text, parse_constant=str))
        if not is_page(response):
            return redact_json(text)
        return " ".join([PAGE_BODY, *declared_refusals(self._sender, response)])
