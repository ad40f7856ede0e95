"""Learns the delete and the compare-and-set of a store whose write and read are known."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from rashomon.examples.deletes import learn_delete
from rashomon.examples.forms import LearnedOperation, StoreForms, is_listed, quote
from rashomon.examples.key_probe import KeyProbe, LearnedChange, Unconfirmed
from rashomon.examples.lines import Candidate, LabelledLines
from rashomon.examples.responses import NOT_FOUND, FaultResponses, ResponseMeanings
from rashomon.examples.swaps import MISMATCH_STATUSES, learn_cas
from rashomon.examples.working_requests import WorkingRequests

_UNSAFE_DELETE = "it was not sent, because it has no key, or has words that may select other keys"


@dataclass
class LearnedChanges:
    by_function: dict[str, LearnedChange] = field(default_factory=dict)
    left_out: dict[str, str] = field(default_factory=dict)
    """Why an operation is not described, although an example seems to show it."""

    def operations(
        self, forms: StoreForms, meanings: ResponseMeanings, faults: FaultResponses
    ) -> dict[str, LearnedOperation]:
        """Return the operations with their refusals. A response that also reports errors cannot mean a missing key."""
        operations = {}
        for f, change in self.by_function.items():
            operation = change.operation(forms)
            clear = (*NOT_FOUND, *MISMATCH_STATUSES)
            under_faults = [response for response in faults.by_change[f] if response.http_status not in clear]
            errors = [*change.ineffective, *under_faults, *meanings.unacknowledged]
            if alike := [error for error in errors if is_listed(error, operation.lists.get("mismatch", ()))]:
                self.left_out[f] = f"a mismatch cannot be told from a refusal: both got {quote(alike[0])}"
                continue
            operation.lists["missing"] = [
                entry
                for entry in operation.lists.get("missing", ())
                if not any(error.matches(entry.pattern) for error in errors)
            ]
            meanings.add_refusals(f, operation, change.ineffective)
            operations[f] = operation
        return operations


def learn_changes(probe: KeyProbe | None, requests: WorkingRequests, lines: LabelledLines) -> LearnedChanges:
    """Try the candidates for each operation. `probe` is None if the responses to writes and reads are not understood."""
    changes = LearnedChanges()
    if requests.is_queue:
        return changes

    known = [requests.write, requests.read]

    def learn(f: str, experiment: Callable[[KeyProbe, Candidate], LearnedChange], lack: str) -> None:
        likely = [example for example in lines.shown(f) if all(example != request.example for request in known)]
        reasons = []
        for candidate in map(requests.variation.apply, lines.candidates(f, known)):
            try:
                if requests.only_creates:
                    raise Unconfirmed("without a `write:`, each key is written only once")
                if probe is None:
                    raise Unconfirmed("it cannot be tried before writes and reads work")
                changes.by_function[f] = experiment(probe, candidate)
                return
            except Unconfirmed as reason:
                if candidate.example in likely:
                    reasons.append(f"{candidate}: {reason}")
        if likely:
            changes.left_out[f] = reasons[0] if reasons else f"{likely[0]} (line {likely[0].line}): {lack}"
        elif f == "delete":
            changes.left_out[f] = "no example shows it. To test deletes, add a `delete:` line"

    learn("delete", learn_delete, _UNSAFE_DELETE)
    if probe and (delete := changes.by_function.get("delete")):
        probe = probe.describing("delete", delete.operation(probe.sender.forms).keys)
    learn("cas", learn_cas, "it lacks a key, an expected value or a new value")
    return changes
