"""The experiments in which a queue differs from a register.

All other experiments are shared, so the enqueue is called `write` and the dequeue `read` until the description is written.
If the requests have no `{key}`, all keys lead to one queue, which may hold the values of earlier experiments.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from rashomon.checking.history.response_patterns import ANY
from rashomon.common.errors import BadInput
from rashomon.faults import timing
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.init.trials.example import CommandExample
from rashomon.init.trials.forms import LearnedOperation, with_samples
from rashomon.init.trials.key_probe import Unconfirmed
from rashomon.init.trials.lines import LabelledLines
from rashomon.init.trials.sender import Attempt, ExampleSender
from rashomon.init.trials.survey import Survey, SurveyWrite, responses_of
from rashomon.init.trials.working_requests import WorkingRequests

DELIVERY_LINE = "delivery: at-least-once  # remove this line if the queue promises order, and no duplicates"
_DELIVERY_SECONDS = 1.5
_POLL_SECONDS = 0.05
_MAX_DELIVERIES = 3
"""A value that one replica returns this often is not being removed."""
REDELIVERY_SECONDS = 5.0
"""How long dequeued values must stay away."""
_LEASE_SECONDS = 35.0
"""The same, if a response seems to have a receipt. Many queues deliver a value again after 30 seconds."""
_RECEIPT = re.compile(r"(?i)receipt|(?<![a-z])(lease|ack.?(id|token)|lock|reserv)|visib|delivery.?(tag|id)")
_REDELIVERY_POLL_SECONDS = 0.5
ACKNOWLEDGMENT_LIMIT = (
    "A receive with a separate acknowledgment cannot be learned. Use a request that does both, or write a client class "
    "whose `dequeue` sends both"
)


def _drain(
    sender: ExampleSender, section: Mapping[str, Any], replicas: Sequence[str], key: str, awaited: Collection[int]
) -> list[Attempt]:
    """Dequeue at the replicas in turn, until none returns a value and the `awaited` values have had time to arrive."""
    attempts: list[Attempt] = []
    deadline = timing.monotonic() + sender.timings.visibility_limit(_DELIVERY_SECONDS)
    while True:
        latest = [sender.send(replica, section, "read", key) for replica in replicas]
        attempts += latest
        values = [attempt.outcome.result for attempt in attempts if sender.has_value(attempt)]
        if any(map(sender.has_value, latest)):
            if values.count(values[-1]) >= _MAX_DELIVERIES * len(replicas):
                return attempts
        elif set(awaited) <= set(values) or timing.monotonic() > deadline:
            return attempts
        else:
            timing.sleep(_POLL_SECONDS)


def confirm_queue(sender: ExampleSender, requests: WorkingRequests) -> WorkingRequests:
    """Return requests whose read removes its value as those of a queue. Raises `Unconfirmed`."""
    if requests.read.example.label == "read":
        raise Unconfirmed(
            f"{requests.read} removes the value that it returns. For a queue, label the lines `enqueue:` and `dequeue:`"
        )
    location = dict(requests.location)
    if isinstance(requests.read.example, CommandExample) and "result_text" in location:
        before, value, after = location["result_text"].partition("{value}")
        ending, space, _ = after.partition(" ")  # the later words may report a redelivery
        location["result_text"] = before + value + ending + (f" {ANY}" if space else "")
    queue = replace(requests, location=location, is_queue=True)
    if problem := _problem_as_queue(sender, queue.section, queue.writer, queue.reader):
        raise Unconfirmed(f"with {queue.read} as a dequeue, {problem}")
    return queue


def check_queue_names(lines: LabelledLines, is_running: bool) -> None:
    """Raise `BadInput` if the lines may use different queues, or an existing queue of a running cluster."""
    requests = [*lines.candidates("enqueue"), *lines.candidates("dequeue")]
    keyless = [request for request in requests if "key" not in placeholders_in(request.operation)]
    if keyless and is_running:
        raise BadInput(f"{keyless[-1]} would use an existing queue of a running cluster: write {{key}} for its name")
    if len(keyless) == 1:
        raise BadInput(f"{keyless[0]} has no {{key}}: name the queue with it in both lines, or in neither")


def _problem_as_queue(sender: ExampleSender, section: Mapping[str, Any], writer: str, reader: str) -> str | None:
    """Return a problem unless a queue keeps two values, and each dequeue removes one. The queue is then empty.

    Raises `BadInput` if the values return later, because another attempt would fare no better.
    """
    key = sender.new_key()
    values = [sender.new_value(), sender.new_value()]
    for value in values:
        if (enqueue := sender.send(writer, section, "write", key, value)).outcome.type != "ok":
            return f"a second enqueue got {enqueue}"
    dequeues = _drain(sender, section, [reader], key, values)
    if sender.has_value(dequeues[-1]):
        return "the value stays in the queue. A dequeue must also acknowledge or remove it"
    if not all(any(dequeue.outcome.result == value for dequeue in dequeues) for value in values):
        return f"two values did not come out one at a time ({dequeues[0]}). A dequeue must take a single value"
    if dequeues[-1].response is None:
        return f"an empty queue got {dequeues[-1]}. A dequeue must not wait for a value"
    has_receipt = any(_RECEIPT.search(str(dequeue.response.body)) for dequeue in dequeues if dequeue.response)
    seconds = _LEASE_SECONDS if has_receipt else REDELIVERY_SECONDS
    if _are_redelivered(partial(sender.send, reader, section, "read", key), values, seconds):
        raise BadInput(f"the dequeued values were delivered again within {seconds:g} s. {ACKNOWLEDGMENT_LIMIT}")
    return None


def _are_redelivered(dequeue: Callable[[], Attempt], values: Collection[int], seconds: float) -> bool:
    """Return whether all values return in time. A queue that delivers at least once may repeat one by chance."""
    awaited = list(values)
    deadline = timing.monotonic() + seconds
    while awaited and timing.monotonic() < deadline:
        timing.sleep(_REDELIVERY_POLL_SECONDS)
        result = dequeue().outcome.result
        awaited = [value for value in awaited if value != result]
    return not awaited


def survey_queue(
    sender: ExampleSender,
    section: Mapping[str, Any],
    replicas: Sequence[str],
    versions: int,
    earlier: Sequence[SurveyWrite] = (),
) -> Survey:
    """Like `take_survey`: fill a queue through each replica, and drain it through all. The `earlier` values are gone."""
    survey = Survey()
    without_value: list[Attempt] = []
    for writer in replicas:
        key = sender.new_key()
        enqueues = _fill(sender, section, writer, key, max(versions, len(replicas)))
        accepted = {enqueue.value: enqueue for enqueue in enqueues if enqueue.attempt.outcome.type == "ok"}
        dequeues = _drain(sender, section, replicas, key, accepted) if accepted else []
        deliveries = list(filter(sender.has_value, dequeues))
        reader_by_value = {delivery.outcome.result: delivery.replica for delivery in deliveries}
        for enqueue in enqueues:
            if enqueue.value in accepted and enqueue.value in reader_by_value:
                survey.effective_writes.append(enqueue)
                survey.served.append((reader_by_value[enqueue.value], enqueue))
            else:
                survey.ineffective_writes.append(enqueue.attempt)
        survey.values += responses_of(deliveries)
        without_value += [dequeue for dequeue in dequeues[-len(replicas) :] if dequeue not in deliveries]
    # A queue that was never used may get another response than one that was drained.
    without_value += [sender.send(reader, section, "read", sender.new_key()) for reader in survey.readers]
    for dequeue in without_value:
        if not sender.has_value(dequeue):
            (survey.missing if dequeue.replica in survey.readers else survey.failed_reads).append(dequeue)
    return survey


def _fill(sender: ExampleSender, section: Mapping[str, Any], replica: str, key: str, count: int) -> list[SurveyWrite]:
    enqueues = []
    for number in range(count):
        value = sender.new_value(extra_digits=number)  # a response may state the size
        enqueues.append(SurveyWrite(key, value, number + 1, sender.send(replica, section, "write", key, value)))
        if enqueues[-1].attempt.outcome.type != "ok":
            break
    return enqueues


def as_queue(operations: Mapping[str, LearnedOperation]) -> dict[str, LearnedOperation]:
    """Return the operations under their real names. A dequeue that has a value has succeeded, whatever else it says."""
    read = operations["read"]
    samples = [entry.sample for entry in read.lists["acknowledged"]]
    acknowledged = with_samples([{"status": sample.status} for sample in samples], samples)
    return {
        "enqueue": operations["write"],
        "dequeue": LearnedOperation(read.request, read.lists | {"acknowledged": acknowledged}),
    }
