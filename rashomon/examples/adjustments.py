"""Adjusts a working write and read so that they ask for what runs check: values that last, and current reads."""

from __future__ import annotations

from dataclasses import replace
from itertools import compress
from typing import Any

from rashomon.examples.lines import LabelledLines
from rashomon.examples.sender import ExampleSender
from rashomon.examples.variations import OMITTED, amount_of, other_fields, with_amount
from rashomon.examples.vocabulary import TIME_TO_LIVE
from rashomon.examples.working_requests import WorkingRequests
from rashomon.faults import timing
from rashomon.faults.cluster import Mode
from rashomon.faults.parallel import in_parallel

_EXPIRY_SECONDS = 2.5
_LONG_TIMES = (100_000_000, 86_400, 3_600)
_MAX_READS = 4


def without_expiry(sender: ExampleSender, requests: WorkingRequests) -> WorkingRequests:
    """Make each time to live of the write large, or else omit it. A number that the read has too selects the data."""
    in_read = other_fields(requests.read)
    fields = other_fields(requests.variation.apply(requests.write))
    numbers = {name: value for name, value in fields.items() if amount_of(value) and name not in in_read}

    def is_time_to_live(name: str) -> bool:
        is_named_so = TIME_TO_LIVE.search(f"{name} {numbers[name]}") is not None
        return is_named_so or _expires(sender, _with_field(requests, name, with_amount(numbers[name], 1)))

    for name in compress(numbers, in_parallel(is_time_to_live, list(numbers))):
        long_times = [
            with_amount(numbers[name], time) for time in _LONG_TIMES if time > (amount_of(numbers[name]) or 0)
        ]
        replacements = [*long_times, OMITTED]  # the store may have an upper limit, and a default
        trials = (_with_field(requests, name, replacement) for replacement in replacements)
        requests = next((trial for trial in trials if not trial.problem_as_register(sender)), requests)
    return requests


def _with_field(requests: WorkingRequests, name: str, value: Any) -> WorkingRequests:
    return replace(requests, variation=requests.variation.replacing(name, value))


def _expires(sender: ExampleSender, requests: WorkingRequests) -> bool:
    key = sender.new_key()
    value = sender.new_value()
    if sender.send(requests.writer, requests.section, "write", key, value).outcome.type != "ok":
        return False
    timing.sleep(_EXPIRY_SECONDS)
    return bool(sender.send(requests.reader, requests.section, "read", key).outcome.result != value)


def with_strongest_read(sender: ExampleSender, requests: WorkingRequests, lines: LabelledLines) -> WorkingRequests:
    """Of several working reads, prefer one that a replica does not serve while it is cut off."""
    reads = lines.alternative_reads(requests.write)
    best_by_line = {read.example.line: read for read in reversed(reads)}
    choices = [replace(requests, read=read) for read in reads if read in (requests.read, *best_by_line.values())]
    others = [replica for replica in sender.replicas if replica != requests.writer]
    if len(choices) < 2 or requests.is_queue or not others or not sender.can_inject_faults:
        return requests
    key = sender.new_key()
    value = sender.new_value()
    sender.send(requests.writer, requests.section, "write", key, value)
    replace(requests, reader=others[-1]).await_value(sender, key, value)

    def serves(replica: str, choice: WorkingRequests) -> bool:
        return bool(sender.send(replica, choice.section, "read", key).outcome.result == value)

    choices = [choice for choice in choices if choice == requests or not choice.consumes(sender)]
    choices = [choice for choice in choices if serves(requests.writer, choice)][:_MAX_READS]
    if len(choices) < 2:
        return requests
    with sender.cut_off(others[-1:], Mode.REFUSE):
        are_local = in_parallel(lambda choice: serves(others[-1], choice), choices)
    return choices[are_local.index(min(are_local))]
