"""The conditions that the trials of a flow must meet for the verdict `valid`."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence

from rashomon.harness.checkers.flows.jobs import job_states
from rashomon.harness.checkers.flows.serial import AnsweredRequest, SerialModel, is_success, responses_of
from rashomon.harness.history.flow_trials import FlowTrial, Overlap
from rashomon.harness.text import join_names, shorten

READING_METHODS = ("GET", "HEAD", "OPTIONS")
REASON_BY_OVERLAP: dict[Overlap | None, str] = {
    "never started": "the second request could not start while the first was held",
    "missed": "the request did not send the message again",
    "no effect": "the effect of the fault could not be measured",
    "abandoned": "the application did not wait for the held message",
    "lease expired": "a lease in Redis could have expired during the hold",
}
_ADVICE_BY_OVERLAP: dict[Overlap | None, str] = {
    "never started": "give the server more threads, or run two replicas",
    "abandoned": "raise the application's timeouts",
    "lease expired": "make the lease longer",
}


def problems_of_serial_trials(model: SerialModel) -> Iterator[str]:
    """Yield the reasons why the serial trials could not reveal a race. Nothing else is worth trying then."""
    trials = [trial for trials in model.serial.values() for trial in trials]
    responses = list(responses_of(trials))
    for action in dict.fromkeys(response.action for response in responses):
        if failure := _describe_if_all_failed([response for response in responses if response.action == action]):
            yield f"{action} never succeeded ({failure}): fix the action or `setup`"
    for replica in dict.fromkeys(response.replica for response in responses):
        if failure := _describe_if_all_failed([response for response in responses if response.replica == replica]):
            yield (
                f"no action succeeded on {replica} ({failure}): if the replicas do not share their "
                "data, use a campaign with `replicas: 1`"
            )
    for name, first in trials[0].result.state.items() if trials else ():
        if first.status and not any(is_success(trial.result.state[name].status) for trial in trials):
            yield f"the observer {name} never succeeded ({describe_response(first.status, first.body)}): fix its request"


def _describe_if_all_failed(responses: Sequence[AnsweredRequest]) -> str | None:
    """Describe the first response, unless one of the requests succeeded."""
    if any(is_success(response.status) for response in responses):
        return None
    return describe_response(responses[0].status, responses[0].body) or "no response"


def problems_of_flow(model: SerialModel) -> Iterator[str]:
    """Yield the reasons why the trials do not show that the flow has no race."""
    yield from problems_of_serial_trials(model)
    for action in model.plan.actions:
        if model.plan.methods[action] not in READING_METHODS and not has_visible_effect(model, action):
            ignored = shorten(", ".join(model.noise.ignored), 150)
            noise = f" (ignored as noise: {ignored})" if ignored else ""
            yield f"the observers see no effect of {action}{noise}: add an observer that shows what it changes"
    jobs = {job for trial in model.trials_of(model.serial) for job in job_states(model.plan, trial)}
    for observer in model.plan.until:
        if not any(job.is_final and job.observer == observer for job in jobs):
            seen = shorten(", ".join(sorted(job.value for job in jobs if job.observer == observer)), 120) or "nothing"
            yield f"the observer {observer} never showed a final state (its `until` selected {seen}): fix its `until`"
    for pair in model.plan.pairs:
        trials = [trial for trial in model.trials if sorted(trial.schedule.actions) == sorted(pair)]
        if not any(trial.is_concurrent for trial in trials):
            yield _describe_untested(pair, trials)


def has_visible_effect(model: SerialModel, action: str) -> bool:
    """Return whether the state after some serial order differs from the state after the same order without the action."""
    states = {trials[0].schedule.actions: model.state(trials[0]) for trials in model.serial.values()}
    return any(
        state != states.get(tuple(other for other in order if other != action), state)
        for order, state in states.items()
    )


def _describe_untested(pair: tuple[str, ...], trials: list[FlowTrial]) -> str:
    overlaps = Counter(trial.result.overlap for trial in trials if trial.result.overlap)
    untested = f"no schedule of {join_names(pair)} could be tested"
    for overlap, _ in overlaps.most_common(1):
        advice = f": {_ADVICE_BY_OVERLAP[overlap]}" if overlap in _ADVICE_BY_OVERLAP else ""
        return f"{untested}, because {REASON_BY_OVERLAP[overlap]}{advice}"
    return untested


def describe_response(status: int | None, body: object) -> str:
    text = shorten(" ".join((body if isinstance(body, str) else json.dumps(body, ensure_ascii=False)).split()), 120)
    return text if status is None else f"status {status}: {text}".removesuffix(": ")
