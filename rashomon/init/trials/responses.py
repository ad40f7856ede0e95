"""Decides which responses of the experiments report a success, a missing key and a refusal.

Only the healthy cluster teaches successes and missing keys. Faults teach refusals. A response that may be either a refusal or
the symptom of a bug is not listed, so that runs read it in both ways.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from itertools import cycle
from typing import Any

from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.response_forms import ResponseForm, ResponsePattern
from rashomon.checking.history.response_patterns import (
    REPLY,
    contains_words_of,
    label_of,
    lacks_receipt,
    may_be_error_text,
)
from rashomon.common.errors import BadInput
from rashomon.faults import timing
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.harness.systems.http.refusals import FormDifference, refusal_patterns
from rashomon.init.trials.forms import LearnedOperation, ListedResponse, StoreForms, is_listed, quote, with_samples
from rashomon.init.trials.queues import survey_queue
from rashomon.init.trials.sender import ExampleSender
from rashomon.init.trials.survey import Survey, responses_of, take_survey

_SETTLING_SECONDS = 15.0
"""The time that the other replicas have to join and to catch up, after one has served a write and a read."""
_PAUSE_SECONDS = 0.5
_VERSIONS = 3
"""Two numbers may be the codes for a creation and an overwrite. Three are a counter."""
NOT_FOUND = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


@dataclass
class FaultResponses:
    """The responses of replicas that were cut off, had lost a peer, or had just restarted."""

    by_change: dict[str, list[ObservedResponse]] = field(default_factory=lambda: {"write": [], "delete": [], "cas": []})
    stored: list[ObservedResponse] = field(default_factory=list)
    """The responses of a new form to writes whose value the same replica then returned."""
    failed_reads: list[ObservedResponse] = field(default_factory=list)
    """The responses without a value for an existing key."""
    reads_after_restart: list[ObservedResponse] = field(default_factory=list)
    """The same from the restarted replica, which may have lost the key."""

    def without(self, replicas: Collection[str]) -> FaultResponses:
        def of_others(responses: list[ObservedResponse]) -> list[ObservedResponse]:
            return [response for response in responses if response.replica not in replicas]

        by_change = {f: of_others(responses) for f, responses in self.by_change.items()}
        return FaultResponses(by_change, self.stored, of_others(self.failed_reads), of_others(self.reads_after_restart))


def survey_until_settled(sender: ExampleSender, section: dict[str, Any], is_queue: bool = False) -> Survey:
    """Survey the replicas until two surveys agree and leave no doubt, or the cluster has had time to settle.

    Raises `BadInput` if no write takes effect any more.
    """
    deadline = timing.monotonic() + sender.timings.cluster_limit(_SETTLING_SECONDS)
    survey = survey_queue if is_queue else take_survey
    first = previous = survey(sender, section, sender.replicas, _VERSIONS)
    versions = cycle([_VERSIONS - 1, _VERSIONS])  # one of the two surveys can be shorter
    while True:
        timing.sleep(_PAUSE_SECONDS)
        oldest = [write for write in first.effective_writes if write.version == 1]
        latest = survey(sender, section, sender.replicas, next(versions), oldest)
        both = previous + latest
        is_late = timing.monotonic() > deadline
        if latest.effective_writes:
            sender.forms.learn_names([*both.acknowledgments, *responses_of(both.ineffective_writes), *both.values])
            sender.forms.learn_ports(both.acknowledgments, sender.port if isinstance(sender.port, list) else ())
            is_stable = previous.statuses == latest.statuses
            if is_late or (
                is_stable and not ResponseMeanings(sender.forms, section, both, FaultResponses(), is_queue).problems
            ):
                return both
        elif is_late:
            raise BadInput(f"the store stopped accepting writes ({latest.ineffective_writes[0]}): repeat the command")
        previous = latest


class ResponseMeanings:
    """The write and the read with their lists of responses."""

    def __init__(
        self, forms: StoreForms, section: dict[str, Any], survey: Survey, faults: FaultResponses, is_queue: bool = False
    ) -> None:
        self._is_queue = is_queue
        self._forms = forms
        self._general = section
        self._survey = survey
        self._faults = faults
        self._failed_reads = [*responses_of(survey.failed_reads), *faults.failed_reads]
        self._shapes_of_failed_reads = forms.shapes([*self._failed_reads, *faults.reads_after_restart])
        self._stored_shapes = forms.shapes(faults.stored)
        self._effective = forms.entries(survey.acknowledgments, _VERSIONS)
        self.problems: list[str] = []
        """A sentence for each thing that must be changed before a run."""
        self._unlisted: dict[str, list[ObservedResponse]] = {}
        """The responses to each operation whose status suggests a result, but that no list has."""
        ineffective = responses_of(survey.ineffective_writes)
        acknowledged = forms.entries(self._acknowledgments(), _VERSIONS)
        self.unacknowledged = [
            response for response in (*ineffective, *faults.by_change["write"]) if not is_listed(response, acknowledged)
        ]
        self._unacknowledged_shapes = forms.shapes(self.unacknowledged)
        self.lost = [response for response in ineffective if is_listed(response, acknowledged)]
        """The acknowledgments after which no replica returned the value."""
        self._missing = self._learn_missing_key()
        self.write = LearnedOperation(section["operations"]["write"], {"acknowledged": acknowledged})
        self.add_refusals("write", self.write, ineffective)
        values = forms.entries(survey.values)
        self.read = LearnedOperation(section["operations"]["read"], {"acknowledged": values, "missing": self._missing})
        self._add_refusals_of_reads()
        self._check_cluster()

    @property
    def section(self) -> dict[str, Any]:
        return {**self._general, "operations": {"write": self.write.keys, "read": self.read.keys}}

    def undecided(self, f: str, operation: LearnedOperation) -> list[ObservedResponse]:
        """Return the responses to an operation that runs read in both ways."""
        return [response for response in self._unlisted.get(f, ()) if not self._is_error_by_words(response, operation)]

    def _acknowledgments(self) -> list[ObservedResponse]:
        """Return the responses to effective writes, except those that deny another. A refused write can still take effect."""
        writes = [(write.version, write.attempt.response) for write in self._survey.effective_writes]
        forms = [(version, response, self._forms.of(response)) for version, response in writes if response]

        def denies_another(version: int, form: ResponseForm) -> bool:
            differences = (FormDifference(form, other) for alike, _, other in forms if alike == version)
            return any(difference.negates and difference.denies(False) for difference in differences)

        undisputed = [response for version, response, form in forms if not denies_another(version, form)]
        return undisputed or self._survey.acknowledgments

    def _may_be_hang_up(self, f: str, response: ObservedResponse) -> bool:
        """Return whether a program that only passes its input on, as `nc` does, has printed nothing."""
        return "{key}" in self._general["operations"][f].get("input", "") and response.is_empty

    def _is_also_for_writes(self, read: ObservedResponse) -> bool:
        return self._forms.of(read).shape in self._unacknowledged_shapes

    def _is_from_non_reader(self, read: ObservedResponse) -> bool:
        """Return whether a read failed on the healthy cluster, at a replica that has returned no value at all."""
        return read.replica not in self._survey.readers and read not in self._faults.failed_reads

    # ---- missing keys

    def _learn_missing_key(self) -> list[ListedResponse]:
        responses = [read for read in responses_of(self._survey.missing) if not self._may_be_hang_up("read", read)]
        # A replica that forwards the read may turn the leader's response into another error.
        entries = self._forms.entries(list(filter(_suggests_result, responses)) or responses)
        ambiguous = [read for read in self._failed_reads if is_listed(read, entries) and self._may_be_error(read)]
        entries = [entry for entry in entries if not any(read.matches(entry.pattern) for read in ambiguous)]
        if ambiguous and not entries:
            self.problems.append(
                "Cannot tell how the store says that a key does not exist, because a key that exists gets the same response "
                f"from {quote(ambiguous[0])}. Make the store respond differently to a missing key, or check that its "
                "replicas have formed a cluster"
            )
        elif not entries:
            self.problems.append(
                f"The read of a missing key got {self._survey.missing[0]}. Make the store respond to it"
            )
        return entries

    def _may_be_error(self, read: ObservedResponse) -> bool:
        """Return whether the response for a missing key, which an existing key has got, may also stand for an error."""
        if self._is_queue:  # the experiments leave their queues empty
            return self._is_also_for_writes(read)
        if not _suggests_result(read) or self._is_also_for_writes(read):
            return True
        is_explicit = read.http_status in NOT_FOUND and bool(read.body)
        return self._is_from_non_reader(read) and not is_explicit

    # ---- refusals

    def add_refusals(self, f: str, operation: LearnedOperation, ineffective: Sequence[ObservedResponse]) -> None:
        """Add `refused` to a change. `ineffective` has its responses on the healthy cluster after which nothing changed."""
        listed = operation.results
        successes = [ResponseForm(**entry.pattern) for entry in operation.lists["acknowledged"]]
        under_faults = [response for response in self._faults.by_change[f] if _suggests_result(response)]
        unlisted = [response for response in (*ineffective, *under_faults) if not is_listed(response, listed)]
        refusals = [response for response in unlisted if self._refuses(response, successes, response in ineffective)]
        patterns = refusal_patterns(
            list(map(self._forms.of, refusals)),
            successes[0],
            [*(entry.sample for entry in listed), *self._resembling(unlisted, refusals, successes)],
        )
        operation.lists["refused"] = with_samples(patterns, refusals)
        self._unlisted[f] = [response for response in unlisted if not is_listed(response, operation.lists["refused"])]

    def _resembling(
        self, responses: Sequence[ObservedResponse], refusals: Sequence[ObservedResponse], successes: list[ResponseForm]
    ) -> list[ObservedResponse]:
        """Return the responses that would be no refusals even on a healthy cluster. No pattern may match them."""
        labelled = [self._forms.of(refusal) for refusal in refusals if label_of(refusal.status, refusal.body)]
        others = (other for other in responses if other not in refusals and self._forms.of(other) not in labelled)
        return [response for response in others if not self._refuses(response, successes, is_healthy=True)]

    def _refuses(self, response: ObservedResponse, successes: Sequence[ResponseForm], is_healthy: bool) -> bool:
        if response.http_status >= 300:
            return True
        form = self._forms.of(response)
        differences = [FormDifference(form, success) for success in successes]
        is_also_for_reads = form.shape in self._shapes_of_failed_reads or any(
            map(self._marks_missing_keys, differences[0].conditions())
        )
        if is_listed(response, self._effective):
            return False
        if form.shape in self._stored_shapes and not all(difference.negates for difference in differences):
            return False
        acknowledged = [success.pattern for success in successes]
        may_be_error = response.status == REPLY or self._has_error_label(response, acknowledged)
        if may_be_error and not _resembles_any(response, acknowledged):
            return True
        return all(
            difference.denies(is_healthy and difference.has_other_fields, is_also_for_reads)
            for difference in differences
        )

    def _has_error_label(self, response: ObservedResponse, acknowledged: Sequence[ResponsePattern]) -> bool:
        """Return whether the response to a change has a label in place of a receipt, or has the label of a missing key.

        A follower or a cut-off replica may use the second for a write that it loses, so only a healthy writer counts.
        """
        label = label_of(response.status, response.body)
        if not label or any(success.matches({"text": label}) for success in self._survey.acknowledgments):
            return False
        if lacks_receipt(acknowledged, response.body, response.key):
            return True
        is_healthy = response in responses_of(self._survey.ineffective_writes)
        return is_healthy and response.replica in self._survey.writers and self._marks_missing_keys({"text": label})

    def _marks_missing_keys(self, condition: dict[str, Any]) -> bool:
        """Return whether a label or a field's value tells all missing keys from all existing ones, as `status: error` may."""
        missing = responses_of(self._survey.missing)
        is_in_values = any(response.matches(condition) for response in self._survey.values)
        return bool(missing) and all(response.matches(condition) for response in missing) and not is_in_values

    def _add_refusals_of_reads(self) -> None:
        missing = responses_of(self._survey.missing)
        telling = {
            *NOT_FOUND,
            *range(200, 300),
            *(response.http_status for response in missing if response.http_status < 500),
        }
        healthy = responses_of(self._survey.failed_reads)
        failed = [read for read in self._failed_reads if read.http_status in telling or read in healthy]
        unlisted = [read for read in failed if not is_listed(read, self._missing)]
        errors = [read for read in unlisted if read.http_status not in telling]
        refusals = [read for read in unlisted if read.http_status in telling and self._refuses_read(read)]
        accepted = [*self._survey.values, *missing]
        # A wider pattern would also match the new response of a replica that has lost its data.
        patterns = refusal_patterns(list(map(self._forms.of, refusals)), None, accepted)
        patterns += refusal_patterns(list(map(self._forms.of, errors)), self._forms.of(accepted[0]), accepted)
        refused = self.read.lists["refused"] = with_samples(patterns, unlisted)
        self._unlisted["read"] = [
            read
            for read in (*unlisted, *self._faults.reads_after_restart)
            if read.http_status in telling and not is_listed(read, [*refused, *self._missing])
        ]

    def _is_error_by_words(self, response: ObservedResponse, operation: LearnedOperation) -> bool:
        """Return whether runs take a response for an error, even if it is not listed."""
        results = [entry.pattern for entry in operation.results]
        may_be_error = may_be_error_text(self.section["operations"], response.status, response.body, response.key)
        return may_be_error and not _resembles_any(response, results)

    def _refuses_read(self, read: ObservedResponse) -> bool:
        if self._is_also_for_writes(read) and is_listed(read, self.write.lists["refused"]):
            return True
        if self._is_error_by_words(read, self.read):
            return True
        form = self._forms.of(read)
        for missing in (ResponseForm(**entry.pattern) for entry in self._missing if entry.sample.status == read.status):
            difference = FormDifference(form, missing)
            if difference.only_adds:
                return self._is_from_non_reader(read)
            if difference.keeps_wording or (form.shape == missing.shape and not difference.has_other_code):
                return False
        values = self._forms.merged(self._survey.values)
        return read.http_status >= 300 or all(FormDifference(form, value).denies(True) for value in values)

    # ---- the cluster

    def _check_cluster(self) -> None:
        survey = self._survey
        if any(self._may_be_hang_up("write", response) for response in survey.acknowledgments):
            self.problems.append(
                "A write has no output, so it looks like a closed connection. Make the store respond to it"
            )
        for attempt in (*survey.ineffective_writes, *survey.failed_reads):
            # A follower may wait for a leader that it will never reach.
            is_silent = attempt.response is None and not OperationError.parse(attempt.outcome.error or "").is_timeout
            if is_silent and attempt.replica not in (*survey.readers, *survey.writers):
                self.problems.append(f"A replica does not respond: {attempt}. Check its port and its log")
                return
        lacking = [read for read in responses_of(survey.failed_reads) if is_listed(read, self._missing)]
        if lacking and not survey.is_replicated:
            self.problems.append(
                f"No replica returned a value that was written through another: {quote(lacking[0])}. Check that the "
                "replicas have formed a cluster. If they have, a run will report this as a violation"
            )


def _resembles_any(reply: ObservedResponse, patterns: Sequence[ResponsePattern]) -> bool:
    return any(contains_words_of(pattern, reply.body, reply.key) for pattern in patterns)


def _suggests_result(response: ObservedResponse) -> bool:
    return response.http_status < 300 or response.http_status in NOT_FOUND
