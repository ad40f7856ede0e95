"""Decides which replayed requests are tested, and accounts for all the others."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from itertools import filterfalse

from rashomon.flows.checkers.refusals import is_success
from rashomon.flows.har.exchanges import RecordedRequest
from rashomon.flows.recordings.effects import INSERTED
from rashomon.flows.recordings.replay import ReplayedRequest
from rashomon.flows.recordings.stages import StageFinder
from rashomon.harness.history.flow_trials import RecordingCoverage
from rashomon.harness.history.request_steps import name_of
from rashomon.harness.text import counted, join_names

WRITE_FLOWS = "write `flows` for such requests, and add them to `skip`"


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
