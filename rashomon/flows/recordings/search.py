"""Searches a recording: replays it, and runs one flow for each pair, or with faults for each request.

`rounds.py` orders the trials. Afterwards, each tested request must still work at its checkpoint.

This module also chooses the trials of recorded requests.

A recording has many flows, so each pauses twice: after its best schedules, and after those that the verdict `valid` needs.
"""

from __future__ import annotations

import json
import math
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from itertools import filterfalse
from typing import Any, NamedTuple

from msgspec.structs import replace

from rashomon.checking.history.flow_trials import (
    PAGE_BODY,
    ActionResponse,
    FlowEnd,
    FlowPlan,
    FlowTrial,
    ObservedValue,
    PairProgress,
    PlannedRequest,
    RecordingCoverage,
    Schedule,
    UnfinishedRecording,
    flow_event,
)
from rashomon.checking.history.request_steps import name_of
from rashomon.common.errors import NOTICES
from rashomon.common.text import counted, join_names
from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.merging import is_known_cause
from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.checkers.serial import SerialModel
from rashomon.flows.checkpoints.project import RestoreError
from rashomon.flows.database.net_change import net_change
from rashomon.flows.database.value_changes import TrialPeriod
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.fault_selection import FaultCandidate, RequestProfile, StepRank, rank_messages
from rashomon.flows.half_done import HalfDoneFinder
from rashomon.flows.har.divergence import asks_for_login, refusal_signs
from rashomon.flows.har.exchanges import LiteralResponse, RecordedRequest, Recording
from rashomon.flows.har.routes import mask_tokens, printable
from rashomon.flows.progress import FlowProgress
from rashomon.flows.quiet_period import FixedQuietPeriod
from rashomon.flows.races import RaceFinder
from rashomon.flows.recordings.effects import INSERTED
from rashomon.flows.recordings.flash_messages import signs_with_flash
from rashomon.flows.recordings.pairs import RequestPair, count_distant_pairs, rank_pairs, rank_single_requests
from rashomon.flows.recordings.replay import RecordingReplay, ReplayedRequest
from rashomon.flows.recordings.rounds import PairFlow, Rounds
from rashomon.flows.recordings.sending import (
    declared_refusals,
    is_error,
    is_page,
    learn_trial_secrets,
    send_literal,
)
from rashomon.flows.recordings.stages import PairPlacement, StageFinder, placements_of
from rashomon.flows.steps import DataRenewed, StepFailed, TrialSteps, failing_step_on
from rashomon.flows.trials import OutOfTime, TrialContext, TrialRecipe, TrialRunner
from rashomon.flows.workload import FlowsOptions
from rashomon.harness.systems.client import RequestId
from rashomon.harness.systems.hashed_secrets import redact_json, redact_rows
from rashomon.harness.systems.http.flows import RecordingSettings
from rashomon.harness.systems.http.steps import redact_url
from rashomon.node.registry import unknown_name

_OPTIONAL_SHARE = 0.8
"""No optional flow begins after this share of the time, so that the last flow and the final check can finish."""
_RECHECK_MARGIN = 2.0
_RESTORE_SECONDS = 0.05

WRITE_FLOWS = "write `flows` for such requests, and add them to `skip`"


@dataclass
class RecordingSearch:
    """The search of one run. `plan` is that of the whole recording, and has no pairs. Times are those of `time.monotonic`."""

    recording: Recording
    settings: RecordingSettings
    plan: FlowPlan
    options: FlowsOptions
    context: TrialContext
    replicas: Sequence[str]
    news: FlowProgress
    share_ends: float
    deadline: float
    earlier: Mapping[str, PairProgress]
    """How far earlier runs of the search have come with each pair."""

    def __post_init__(self) -> None:
        context = self.context
        self._replay = RecordingReplay(
            self.recording, self.settings, context.sender, context.traffic, self.news.set_text
        )
        self._stages = StageFinder(self._replay)
        self._has_faults = bool(context.interrupter.choices)
        self._unit = "request" if self._has_faults else "pair"
        self._problems: list[str] = []
        self._announced: set[str] = set()
        now = time.monotonic()
        self._optional_until = min(self.share_ends, now + _OPTIONAL_SHARE * (self.deadline - now))

    def run(self) -> FlowEnd:
        replay = self._replay
        with closing(replay.checkpoints):
            try:
                initial = replay.start()
                self._announce_unrestored_stores()
                replay.run(initial)
                if self._has_faults:
                    replay.hide_request_logs()
                replay.checkpoints.find_new_stores()
                self._announce_unrestored_stores()
            except RestoreError as error:
                return FlowEnd(self.plan.flow, str(error))
            except OutOfTime:
                problem = "the time was up during the replay: allow more time, or record less"
                return FlowEnd(self.plan.flow, problem, unfinished=UnfinishedRecording(dict(self.earlier), 0))
            self._ledger = CoverageLedger(self._stages, self.settings.skip)
            unfinished = self._search()
            if replay.outside_hosts_since(replay.began_ns):  # a later run must not skip the pair that has used the host
                unfinished = None
            problems = [*self._ledger.problems_of_replay(), *self._problems, *self._ledger.problems()]
            notes = [*self._unrestored_stores(), *replay.checkpoints.notes(), *replay.effects.notes()]
            if self.context.sender.http.flows and not self.options.flow:
                with suppress(RestoreError):  # the setup of a written flow then reports what is wrong
                    replay.checkpoints.reset()
        if not (self._has_faults or self.options.pair) and (distant := count_distant_pairs(self._ledger.candidates())):
            notes.append(f"left out {counted(distant, 'pair')} with many other or similar requests in between")
        if self._stages.renewals:
            notes.append(
                f"the replay was repeated {counted(self._stages.renewals, 'time')}, as requests stopped working"
            )
        coverage = self._ledger.summary(lists_untested=not self.options.pair)
        return FlowEnd(self.plan.flow, next(iter(problems), ""), notes=notes, coverage=coverage, unfinished=unfinished)

    def _unrestored_stores(self) -> Iterator[str]:
        for store, kind in self._replay.checkpoints.unrestored.items():
            yield f"{store} ({kind}) can be neither restored nor observed: {WRITE_FLOWS}"

    def _announce_unrestored_stores(self) -> None:
        for note in self._unrestored_stores():
            if note not in self._announced:
                self._announced.add(note)
                NOTICES.warning("%s", note)

    def _search(self) -> UnfinishedRecording | None:
        starting_seconds = self.context.history.now() / 1e9
        pairs = self._choose_pairs()
        if pairs and (problem := next(self._ledger.problems_of_replay(), "")):
            NOTICES.warning("%s. The other requests are still tested.", problem)
        rounds = Rounds(self, pairs, self.earlier)
        for pair in pairs:
            if self.earlier.get(pair.name) == "finished":
                self._ledger.tested |= {pair.first, pair.second}
                self._ledger.left_out_pairs[f"{self._unit}s that an earlier run has tested"].append(
                    self._title_of(pair)
                )
        unfinished = None
        try:
            rounds.run()
            self.news.set_text("checking that the requests still work")
            for request in sorted(self._ledger.tested, key=lambda request: request.number):
                self._stages.verify(request)
        except OutOfTime:
            minutes = math.ceil((starting_seconds + rounds.seconds_left()) / 60)
            unfinished = UnfinishedRecording(rounds.progress_by_pair(), minutes)
            self._problems.append(self._describe_rest(rounds, minutes))
        except RestoreError as error:
            self._problems.append(str(error))
        for pair in dict.fromkeys([*rounds.unfinished_pairs(), *rounds.unopened]) if not self._has_faults else ():
            self._ledger.left_out_pairs["pairs, or some of their schedules, for lack of time"].append(pair.name)
        for flow in rounds.flows:
            if flow.end is None:
                flow.end = flow.finder.end_early()
                self.record_turn(flow)
        return unfinished

    def _describe_rest(self, rounds: Rounds, minutes: int) -> str:
        rest = "the last checks"
        if pairs := rounds.unfinished_pairs():
            begun = {*self.earlier, *(flow.pair.name for flow in rounds.flows if flow.is_begun)}
            untried = sum(pair.name not in begun for pair in pairs)
            tried = f"{untried:,} had no trial" if untried else "each had its best schedule"
            rest = f"{counted(len(pairs), f'promising {self._unit}')} had been tested completely ({tried})"
        return f"the time was up before {rest}: allow about {counted(minutes, 'more minute')}"

    def _choose_pairs(self) -> list[RequestPair]:
        candidates = self._ledger.candidates()
        if not self.options.pair:
            return rank_single_requests(candidates) if self._has_faults else rank_pairs(candidates)
        request_by_name = {request.recorded.name: request.recorded for request in candidates}
        for name in self.options.pair:
            if name not in request_by_name:
                self._problems.append(str(unknown_name("writing request", name, request_by_name)))
                return []
        named = [request for name, request in request_by_name.items() if name in self.options.pair]
        if self._has_faults:
            return [RequestPair(request, request) for request in named]
        return [RequestPair(named[0], named[-1])]

    def spare_seconds(self) -> float:
        replay = self._replay
        recheck_seconds = sum(replay.requests[request].seconds + _RESTORE_SECONDS for request in self._ledger.tested)
        ends = min(self._optional_until, self.deadline - _RECHECK_MARGIN * recheck_seconds)
        return max(0.0, ends - time.monotonic())

    def _title_of(self, pair: RequestPair) -> str:
        return pair.first.name if self._has_faults else pair.name

    def show(self, activity: str, pair: RequestPair) -> None:
        self.news.set_text(f"{activity}: {self._title_of(pair)}")

    def open_flows(self, pair: RequestPair) -> Iterator[PairFlow]:
        self.context.traffic.sleep(0)  # raises OutOfTime
        if not (self._stages.is_repeatable(pair.first) and self._stages.is_repeatable(pair.second)):
            return
        is_placed = False
        for placement in self._placements(pair):
            is_placed = True
            yield self._open(placement)
        if not is_placed and (pair.is_required or self._replay.requests[pair.second].kinds):
            self._ledger.left_out_pairs["pairs whose requests do not work at a common checkpoint"].append(pair.name)

    def _placements(self, pair: RequestPair) -> Iterable[PairPlacement]:
        if self._has_faults:
            return placements_of(pair)[:1]
        if name := self.options.checkpoint:
            placement_by_name = {placement.name: placement for placement in placements_of(pair)}
            if name not in placement_by_name:
                self._problems.append(str(unknown_name("checkpoint", name, placement_by_name)))
            elif self._stages.is_usable(placement_by_name[name]):
                return [placement_by_name[name]]
        return self._stages.find_placements(pair)

    def _open(self, placement: PairPlacement) -> PairFlow:
        pair = placement.pair
        is_single = self._has_faults or len(self.options.pair) == 1
        requests = [pair.first] if is_single else [pair.first, pair.second]
        title = self._title_of(pair)
        written = {unqualified(table) for request in requests for table in self._replay.requests[request].tables}
        read = self._replay.read_tables
        plan = replace(
            self.plan,
            flow=f"{title}, {placement.name}" if placement.place == "after" else title,
            pairs=(tuple(request.name for request in requests),),
            methods={request.name: request.request.method for request in requests},
            databases=tuple(self._replay.checkpoints.services),
            recording=self.plan.flow,
            checkpoint=placement.name,
            origins={request.name: self._origin_of(request) for request in requests},
            unread_tables=tuple(sorted(written - read)) if any(read) else (),
        )
        recipe = TrialRecipe(
            new_steps=partial(CheckpointSteps, self._stages, placement),
            quiet_by_action={request.name: self._replay.late_work.period_of(request.route) for request in requests},
            resendable={request.name for request in requests if "idempotency-key" in request.request.headers},
        )
        self.context.history.append(flow_event(plan))
        model = SerialModel(plan)
        runner = TrialRunner(recipe, model, self.context, self.deadline)
        is_known = partial(is_known_cause, self.news.causes, model)
        on_examined = partial(self.news.collect_findings, model)
        examiner = FlowExaminer(runner, self.replicas, self.options.repetitions, on_examined, is_known)
        finder = (CommitFinder if self._has_faults else PairFinder)(examiner, self.options)
        return PairFlow(pair, finder, examiner)

    def _origin_of(self, request: RecordedRequest) -> str:
        path = mask_tokens(request.request.path.partition("?")[0], self.recording.secrets)
        return f"request {request.number}, by {request.user} to {printable(path)}"

    def record_turn(self, flow: PairFlow) -> None:
        runner = flow.examiner.runner
        if flow.is_begun:
            self._ledger.tested |= {flow.pair.first, flow.pair.second}
        if flow.end is None:
            return
        if flow.end.is_cut_short and not (flow.end.problem or flow.lacks_trials):
            kind = f"the less likely schedules of {self._unit}s, for lack of time"
            self._ledger.left_out_pairs[kind].append(self._title_of(flow.pair))
        flow.end = runner.blind_spots.added_to(flow.end)
        self.context.history.append(flow_event(flow.end))


class PairFinder(RaceFinder):
    """Searches one pair at one checkpoint. It tries no unlikely holds, of which a large application has hundreds."""

    def _search(self) -> Iterator[None]:
        examiner = self._examiner
        has_work = not all(isinstance(period, FixedQuietPeriod) for period in examiner.runner.quiet_by_action.values())
        if has_work:  # the replay has warmed the application up, but the runner has to learn the workers
            examiner.warm_up()
        if len(examiner.single_orders) > 1 or not has_work:
            self._untested = list(self._model.plan.pairs)
        examiner.learn([(), *examiner.single_orders], times=1)
        yield from self._try_likely_holds()
        if not any(len(trial.schedule.requests) > 1 for trial in self._model.concurrent_trials):
            for schedule in [*self._possible[:1], *self._at_once] or self._unlikely[:1]:
                examiner.try_schedule(schedule)
        self._unlikely.clear()
        self.has_required_trials = True
        yield from self._pause()
        if not examiner.confirms_finding():
            yield from self._try_possible_schedules()

    def _try_queued_holds(self) -> Iterator[None]:
        if self._likely and not self._untested:
            *earlier, commit = self._first_transaction()
            is_blocked = self._examiner.try_schedule(commit).result.overlap == "blocked"
            if is_blocked and earlier:  # the other request can only run before the first write takes its lock
                self._examiner.try_schedule(earlier[0])
            yield from self._pause()
        yield from super()._try_queued_holds()

    def _first_transaction(self) -> list[Schedule]:
        """Return the likely holds of the first transaction that changes a compared row, ending with that at its commit.

        Until this commit, the other request reads stale data.
        """
        for order in dict.fromkeys(schedule.requests for schedule in self._likely):
            serial = self._model.serial[order][0]
            changed = {unqualified(table) for seen in serial.result.state.values() for table in seen.body}
            messages = serial.messages_of(0)
            has_effect = False
            holds = []
            for message, rank in zip(messages, rank_messages(messages), strict=True):
                has_effect |= message.writes and not changed.isdisjoint(map(unqualified, message.tables))
                schedule = Schedule("hold", order, message.point)
                if schedule in self._likely:
                    holds.append(schedule)
                if rank is StepRank.COMMIT:
                    if has_effect and schedule in holds:
                        return holds
                    holds.clear()
        return self._likely[:1]

    def _try_at_once(self, schedule: Schedule) -> None:
        self._examiner.try_at_once(schedule, seconds=0.0)

    def _give_up(self, undecided: str) -> str:
        return ""  # the search reports all unfinished pairs together


class CommitFinder(HalfDoneFinder):
    """Interrupts one request at its commits. Its first turn ends before a slow restart, or with its first lasting damage."""

    _has_paused = False

    def _allowed_candidates(self, profile: RequestProfile) -> Iterator[FaultCandidate]:
        return (candidate for candidate in super()._allowed_candidates(profile) if candidate.rank is StepRank.COMMIT)

    def _order_first_pass(self, passes: list[list[Schedule]]) -> list[Schedule]:
        return sorted(super()._order_first_pass(passes), key=lambda schedule: self._untried[schedule].needs_restart)

    def _before_step(self, schedule: Schedule, ends_first_pass: bool) -> Iterator[None]:
        self.has_required_trials |= ends_first_pass
        has_lasting_damage = bool(self._examiner.runner.unrecovered)
        if has_lasting_damage:  # the next fault may wait for recovery until the time is up
            self._examiner.confirms_finding()
        is_slow = has_lasting_damage or self._untried[schedule].needs_restart
        ends_best = self._steps_done and is_slow and not self._has_paused
        if ends_first_pass or ends_best:
            self._has_paused = True
            yield from self._pause()

    def _give_up(self, undecided: str) -> str:
        return super()._give_up(undecided) if undecided else ""


class CoverageLedger:
    """Classifies the requests of the first complete replay. `skip` has the user's patterns."""

    def __init__(self, stages: StageFinder, skip: Sequence[str]) -> None:
        self._stages = stages
        self._skip = skip
        self._requests = list(stages.replay.requests.values())
        self.writing = [request for request in self._requests if request.kinds or not request.is_reading]
        self._unskipped = list(filterfalse(self._is_skipped, self._requests))
        self.tested: set[RecordedRequest] = set()
        self.left_out_pairs = defaultdict[str, list[str]](list)

    def candidates(self) -> list[ReplayedRequest]:
        """Return the requests that change rows, and those that may have been refused because of an earlier request."""
        return [request for request in self.writing if not self._why_unusable(request)]

    def problems_of_replay(self) -> Iterator[str]:
        needed = [request for request in self.writing if not self._is_skipped(request)]
        if failed := [request for request in needed if request.divergence]:
            first = next(request for request in self._unskipped if request.divergence)
            _, separator, cause = first.divergence.partition(": ")
            later = failed[0].divergence.removesuffix(separator + cause)
            also = "" if first is failed[0] else f"; then {failed[0].recorded.name} {later}"
            yield (
                f"{len(failed):,} of {counted(len(self.writing), 'writing request')} did not replay. The first difference "
                f"is request {first.recorded.number}, {first.recorded.name}, which {first.divergence}{also}"
            )
        yield from self._problems_of_outside_hosts()
        for request in self._unskipped:
            yield from self._problems_of_tables(request)
        unrestored = self._stages.replay.checkpoints.unrestored
        for request in needed:
            for store in sorted(unrestored.keys() & set(map(name_of, request.written_services))):
                yield f"{request.recorded.name} uses {store}, which is neither restored nor observed: {WRITE_FLOWS}"
        for request in needed:
            is_unexplained = not (request.kinds or request.recorded.is_login) and is_success(request.response.status)
            if is_unexplained and unrestored:
                yield f"{request.recorded.name} changed no rows, but may have written to {min(unrestored)}: {WRITE_FLOWS}"
            if is_unexplained and request.recorded.response.text is None and request.response.status == 200:
                yield (
                    f"{request.recorded.name} changed no rows, and may have been refused: export the recording with the "
                    "bodies of its responses, or add the request to `skip`"
                )
        if not any(request.kinds for request in self.candidates()):
            yield "no request that can be tested changes a row: record some that do, such as creating or editing something"

    def _problems_of_tables(self, request: ReplayedRequest) -> Iterator[str]:
        replay = self._stages.replay
        name = request.recorded.name
        for table in replay.new_tables_by_request.get(request.recorded, ()):
            yield (
                f"{table} appeared or got a partition during {name}, so the request's rows there are neither restored "
                "nor observed: create the table or partition when the project starts, or add the request to `skip`"
            )
        for part in sorted(replay.checkpoints.unrestored_behind(request.written_tables)):
            yield f"{name} may write to {part}, which is neither restored nor observed: {WRITE_FLOWS}"

    def _problems_of_outside_hosts(self) -> Iterator[str]:
        replay = self._stages.replay
        unrestored = "which is outside the project, and neither restored nor observed"
        for request in self._unskipped:
            if request.outside_hosts:
                yield f"{request.recorded.name} uses {min(request.outside_hosts)}, {unrestored}: {WRITE_FLOWS}"
        explained = {address for request in self._requests for address in request.outside_hosts}
        for address in sorted(replay.outside_hosts_since(replay.began_ns) - explained):
            yield f"the application used {address}, {unrestored}: add that server to the Compose file"
        for access in replay.checkpoints.unguarded:
            yield f"{access.service} {access.description}, so a request may use a server {unrestored}: remove that"

    def problems(self) -> Iterator[str]:
        """Yield the reasons why the recording is not `valid`."""
        yield from self.problems_of_replay()
        for request in self.writing:
            recorded = request.recorded
            is_optional = (request.is_reading or recorded.is_login) and recorded not in self.tested
            if recorded in self._stages.broken and not is_optional:
                yield (
                    f"{recorded.name} no longer works at its checkpoint (it {self._stages.broken[recorded]}). It may depend "
                    "on something that is not restored, such as a limit or a cache in memory: switch that off, or add the "
                    "request to `skip`"
                )
        if not self.tested:
            yield "no request could be tested"

    def summary(self, lists_untested: bool) -> RecordingCoverage:
        left_out = defaultdict[str, list[str]](list)
        for kind, names in self._stages.replay.recording.left_out.items():
            left_out[kind] += names
        for request in self.writing:
            if request.recorded not in self.tested:
                left_out[self._why_untested(request)].append(request.recorded.name)
        replayed = sum(not request.divergence for request in self.writing)
        listed = {**left_out, **self.left_out_pairs} if lists_untested else {}
        return RecordingCoverage(len(self.writing), replayed, len(self.tested), listed)

    def _is_skipped(self, request: ReplayedRequest) -> bool:
        names = (request.recorded.route, request.recorded.name)
        return any(name == pattern or fnmatchcase(name, pattern) for name in names for pattern in self._skip)

    def _why_unusable(self, request: ReplayedRequest) -> str:
        if self._is_skipped(request):
            return "requests in `skip`"
        if request.divergence:
            return "requests that did not replay"
        is_sign_up = is_success(request.response.status) and any(kind.column == INSERTED for kind in request.kinds)
        return "logins" if request.recorded.is_login and not is_sign_up else ""

    def _why_untested(self, request: ReplayedRequest) -> str:
        if reason := self._why_unusable(request):
            return reason
        if request.recorded in self._stages.broken:
            return "requests that do not work a second time"
        if not is_success(request.response.status):
            return "requests that were refused"
        if request.kinds:
            return "requests for which there was no time"
        if stores := request.after.other_stores:
            return f"requests that change only {join_names(stores)}, which is restored but not compared"
        return "requests that change no compared rows"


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
