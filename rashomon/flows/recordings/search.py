"""Searches a recording: replays it, and runs one flow for each pair, or with faults for each request.

`rounds.py` orders the trials. Afterwards, each tested request must still work at its checkpoint.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from rashomon.flows.checkers.harmless import unqualified
from rashomon.flows.checkers.merging import is_known_cause
from rashomon.flows.checkers.serial import SerialModel
from rashomon.flows.checkpoints.project import RestoreError
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.har.exchanges import RecordedRequest, Recording
from rashomon.flows.har.routes import mask_tokens, printable
from rashomon.flows.progress import FlowProgress
from rashomon.flows.recordings.coverage import WRITE_FLOWS, CoverageLedger
from rashomon.flows.recordings.finders import CommitFinder, PairFinder
from rashomon.flows.recordings.pairs import RequestPair, count_distant_pairs, rank_pairs, rank_single_requests
from rashomon.flows.recordings.replay import RecordingReplay
from rashomon.flows.recordings.rounds import PairFlow, Rounds
from rashomon.flows.recordings.stages import PairPlacement, StageFinder, placements_of
from rashomon.flows.recordings.steps import CheckpointSteps
from rashomon.flows.trials import OutOfTime, TrialContext, TrialRecipe, TrialRunner
from rashomon.flows.workload import FlowsOptions
from rashomon.harness.errors import NOTICES
from rashomon.harness.history.flow_trials import FlowEnd, FlowPlan, PairProgress, UnfinishedRecording, flow_event
from rashomon.harness.systems.http.recording import RecordingSettings
from rashomon.harness.text import counted
from rashomon.node.registry import unknown_name

_OPTIONAL_SHARE = 0.8
"""No optional flow begins after this share of the time, so that the last flow and the final check can finish."""
_RECHECK_MARGIN = 2.0
_RESTORE_SECONDS = 0.05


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
