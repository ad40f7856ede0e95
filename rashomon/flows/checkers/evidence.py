"""The conditions that the trials of a flow must meet for the verdict `valid`."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import product

from rashomon.checking.history.flow_trials import READING_METHODS, ActionResponse, FlowTrial, Overlap
from rashomon.checking.history.operations import grouped
from rashomon.common.text import join_names, shorten
from rashomon.flows.checkers.causes import RaceCause
from rashomon.flows.checkers.fields import EQUALITIES, FieldPath, name_of_field
from rashomon.flows.checkers.jobs import job_states
from rashomon.flows.checkers.noise import EXACT_RULES, FieldRule
from rashomon.flows.checkers.observers import blind_observers, observers_without_data, unobserved_trials
from rashomon.flows.checkers.refusals import describe_exchange, is_success, refusal_in
from rashomon.flows.checkers.serial import REPETITIONS, Deviation, SerialModel

REASON_BY_OVERLAP: dict[Overlap | None, str] = {
    "never started": "the second request could not start while the first was delayed",
    "missed": "the request did not send the message again",
    "no effect": "the effect of the fault could not be measured",
    "abandoned": "the application did not wait for the delayed message",
    "lease expired": "a lease in Redis could have expired during the delay",
}
_ADVICE_BY_OVERLAP: dict[Overlap | None, str] = {
    "never started": "give the server more threads, or run two replicas",
    "abandoned": "raise the application's timeouts",
    "lease expired": "make the lease longer",
}


def problems_of_serial_trials(model: SerialModel) -> Iterator[str]:
    """Yield the reasons why the serial trials could not reveal a race. Nothing else is worth trying then."""
    responses_by_action = defaultdict[str, list[ActionResponse]](list)
    responses_by_replica = defaultdict[str, list[ActionResponse]](list)
    for trial in model.serial_trials:
        for request, response in zip(trial.schedule.requests, trial.result.responses, strict=True):
            responses_by_action[request.action].append(response)
            responses_by_replica[request.replica].append(response)
    for action, responses in responses_by_action.items():
        if failure := _describe_if_all_failed(model, responses):
            yield f"{action} never succeeded ({failure}): fix the action or `setup`"
    for replica, responses in responses_by_replica.items():
        if failure := _describe_if_all_failed(model, responses):
            yield (
                f"no action succeeded on {replica} ({failure}): if the replicas do not share their "
                "data, use a campaign with `replicas: 1`"
            )
    yield from _unreliable_actions(model)
    yield from observers_without_data(model)


def _describe_if_all_failed(model: SerialModel, responses: Sequence[ActionResponse]) -> str | None:
    """Describe the first response, unless one of the requests succeeded."""
    if any(is_success(response.status) and not refusal_in(response, model.plan) for response in responses):
        return None
    return describe_exchange(responses[0])


def _unreliable_actions(model: SerialModel) -> Iterator[str]:
    """Describe the actions that fail in only some repetitions of a serial order. Their effects would pass for noise."""
    for trials in model.serial.values():
        for position, action in enumerate(trials[0].schedule.actions):
            failed = [trial for trial in trials if not model.kinds.of(trial)[position].is_success]
            if 0 < len(failed) < len(trials):
                yield (
                    f"{action} failed in {len(failed)} of {len(trials)} equal serial trials "
                    f"({describe_exchange(failed[0].result.responses[position])}): lift any limit for the test, "
                    "and let `setup` create everything that the action uses up"
                )


def _rate_limits(model: SerialModel) -> Iterator[str]:
    """Describe the schedules in whose trials a request always got status 429."""
    trials = [trial for trial in model.trials if trial.schedule.kind not in ("serial", "warm-up")]
    competed = {trial.schedule for trial in trials if not any(kind.is_rate_limited for kind in model.kinds.of(trial))}
    for trial in trials:
        if trial.schedule not in competed:
            yield (
                f"a rate limit (status 429) kept {join_names(trial.schedule.actions)} from being tested: lift the limit "
                "for the test, or add `refused: [{status: 429}]` to `http` if this limit is what the flow tests"
            )


def is_chance(model: SerialModel, cause: RaceCause) -> bool:
    return cause.proof is None and all(_is_coincidence(model, deviation) for deviation in cause.deviations)


def _is_coincidence(model: SerialModel, deviation: Deviation) -> bool:
    """Return whether a trial differs only in equalities, among values that also recur in unrelated trials."""

    def recurs(path: FieldPath) -> bool:
        values = [set(model.noise.under_rule(path, FieldRule.VALUES, seen)) for seen in model.snapshots.values()]
        trials_by_value = Counter(value for distinct in values for value in distinct if value not in (None, ""))
        return sum(count > 1 for count in trials_by_value.values()) > 1

    return bool(deviation.fields) and all(path[-1] in EQUALITIES and recurs(path[:-1]) for path in deviation.fields)


def problems_of_flow(model: SerialModel) -> Iterator[str]:
    """Yield the reasons why the trials do not show that the flow has no race."""
    yield from _rate_limits(model)
    yield from problems_of_serial_trials(model)
    yield from blind_observers(model)
    yield from unobserved_trials(model)
    yield from _damage_in_noise(model)
    for action in model.plan.actions:
        if model.plan.methods[action] not in READING_METHODS and not has_visible_effect(model, action):
            yield _describe_invisible(model, action)
    jobs = {job for trial in model.serial_trials for job in job_states(model.plan, trial)}
    for observer in model.plan.until:
        if not any(job.is_final and job.observer == observer for job in jobs):
            seen = shorten(", ".join(sorted(job.value for job in jobs if job.observer == observer)), 120) or "nothing"
            yield f"the observer {observer} never showed a final state (its `until` selected {seen}): fix its `until`"
    for pair in model.plan.pairs:
        trials = [trial for trial in model.trials if sorted(trial.schedule.actions) == sorted(pair)]
        held = [trial for trial in trials if trial.schedule.kind == "hold"]
        if any(message.writes for trial in held for message in trial.result.messages):
            trials = held  # nothing shows whether requests that were sent at once have overlapped
        if not any(trial.is_concurrent for trial in trials):
            yield _describe_untested(pair, trials)


def _damage_in_noise(model: SerialModel) -> Iterator[str]:
    """Describe the ignored fields in which a repeated schedule always left one value that no serial trial has.

    Damage can spill over into a later serial trial, and a single odd serial trial turns a field into noise.
    """
    noise = model.noise
    held = (trial for trial in model.concurrent_trials if trial.schedule.hold_name)
    trials_by_schedule = grouped(held, lambda trial: trial.schedule)
    repeated = [trials for trials in trials_by_schedule.values() if len(trials) >= REPETITIONS]
    for trials, path, rule in product(repeated, noise.rules, EXACT_RULES):
        if noise.rules[path] in EXACT_RULES or not noise.may_have_rule(path, rule):
            continue
        seen = _count_values(model, path, rule, trials)
        usual = [_count_values(model, path, rule, serial) for serial in model.serial.values()]
        outliers = sum(counts.total() - max(counts.values()) for counts in usual)
        is_new = len(seen) == 1 and not any(seen & counts for counts in usual)
        if is_new and 0 < outliers <= len(trials) and not any(map(model.compare, trials)):
            yield (
                f"`{trials[0].schedule.hold_name}` always left an unusual {shorten(name_of_field(path), 80)}, but some serial "
                "trials differed there too: let `setup` create that data, or add the field to `ignore` if it is noise"
            )


def _count_values(model: SerialModel, path: FieldPath, rule: FieldRule, trials: Sequence[FlowTrial]) -> Counter[str]:
    return Counter(repr(model.noise.under_rule(path, rule, model.snapshots[trial.index])) for trial in trials)


def has_visible_effect(model: SerialModel, action: str) -> bool:
    """Return whether the state after some serial order differs from the state after the same order without the action."""
    states = {trials[0].schedule.actions: model.state(trials[0]) for trials in model.serial.values()}
    return any(
        state != states.get(tuple(other for other in order if other != action), state)
        for order, state in states.items()
    )


def _describe_invisible(model: SerialModel, action: str) -> str:
    ignored = shorten(", ".join(model.noise.ignored), 150)
    sentence = f"the observers see no effect of {action}" + (f" (ignored as noise: {ignored})" if ignored else "")
    advice = "add an observer that shows what it changes"
    if model.noise.not_compared:
        advice = f"let `setup` create its data, or {advice}"
    for trial in model.serial_trials:
        if trial.schedule.actions == (action,):
            response = describe_exchange(trial.result.responses[0])
            return f"{sentence}: if its response ({response}) means success, {advice}"
    return f"{sentence}: {advice}"


def _describe_untested(pair: tuple[str, ...], trials: list[FlowTrial]) -> str:
    overlaps = Counter(trial.result.overlap for trial in trials if trial.result.overlap)
    untested = f"no schedule of {join_names(pair)} could be tested"
    for overlap, _ in overlaps.most_common(1):
        advice = f": {_ADVICE_BY_OVERLAP[overlap]}" if overlap in _ADVICE_BY_OVERLAP else ""
        return f"{untested}, because {REASON_BY_OVERLAP[overlap]}{advice}"
    return untested
