"""Finds the observers that cannot be trusted: they get no data, or they stop seeing what the actions do."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any

from rashomon.checking.history.flow_trials import FlowPlan, ObservedValue
from rashomon.checking.history.values import single_line
from rashomon.common.text import shorten
from rashomon.flows.checkers.fields import LENGTH, UNIQUE, FieldPath, name_of_field, template_of
from rashomon.flows.checkers.noise import EXACT_RULES, FieldRule
from rashomon.flows.checkers.refusals import DECLARED, describe_exchange, is_success, refusal_in
from rashomon.flows.checkers.serial import REPETITIONS, SerialModel


def observers_without_data(model: SerialModel) -> Iterator[str]:
    """Describe the observers that fail in all serial trials, or in only some repetitions of one order."""
    trials = model.serial_trials
    for name in trials[0].result.state if trials else ():
        responses = [seen for trial in trials for seen in trial.result.state[name].responses]
        if not responses:
            if reason := next((error for trial in trials for error in trial.result.state[name].body), ""):
                yield f"the observer {name} never ran ({shorten(single_line(reason), 200)}): fix the action's `save`"
            continue
        if not any(_has_data(seen, model.plan) for seen in responses) and not _is_redirect_with_state(responses):
            yield f"the observer {name} never succeeded ({describe_exchange(responses[-1])}): fix its request"
            continue
        for order in model.serial.values():
            responses_by_trial = [trial.result.state[name].responses for trial in order]
            failures = [[seen for seen in ran if not _has_data(seen, model.plan)] for ran in responses_by_trial]
            failed = [of_trial[0] for of_trial in failures if of_trial]
            if failed and (len(failed) < len(order) or failed[0].status == 429):
                yield (
                    f"the observer {name} got no data in some serial trials ({describe_exchange(failed[0])}): "
                    "make it work for the whole run"
                )


def unobserved_trials(model: SerialModel) -> Iterator[str]:
    """Describe the trials in which a request may have had an effect, but no observer could run."""
    for trial in model.trials:
        incomplete = model.incomplete_observers(trial)
        if incomplete and not any(incomplete.get(name, seen.responses) for name, seen in trial.result.state.items()):
            yield (
                f"no observer could run after {trial.schedule.actions[0]} failed, because all need a value from a response: "
                "add an observer that finds the data by {unique}"
            )
            return


def _has_data(seen: ObservedValue, plan: FlowPlan) -> bool:
    if seen.status is None:
        return True
    refusal = refusal_in(seen, plan)
    if refusal == DECLARED and isinstance(seen.body, str) and not seen.location:
        return seen.status < 300  # a page may show the words of a refusal, such as "sold out", as its state
    return seen.status < 300 and not refusal


def _is_redirect_with_state(responses: Sequence[ObservedValue]) -> bool:
    """Return whether the redirect depends on the actions, as that of a short link does."""
    is_redirect = any(seen.location and is_success(seen.status) for seen in responses)
    return is_redirect and len({template_of(seen.location.partition("?")[0]) for seen in responses}) > 1


def blind_observers(model: SerialModel) -> Iterator[str]:
    """Describe the fields that showed the effects of the actions at first, and then never again."""
    for path, rule in model.noise.rules.items():
        if rule in EXACT_RULES or _is_markup_of_moving_page(model, path):
            continue
        may_accumulate = path[-1] == LENGTH or "*" not in path
        if _has_gone_blind(model, path, FieldRule.VALUES) or (
            may_accumulate and _has_gone_blind(model, path, FieldRule.CHANGE)
        ):
            yield (
                f"the observer {path[0]} stopped seeing the effect of the actions in "
                f"{shorten(single_line(name_of_field(path)), 80)}: if it reads a page that has filled up, or a cache, "
                "let it select the data by {unique}, or add the field to `ignore`"
            )


def _is_markup_of_moving_page(model: SerialModel, path: FieldPath) -> bool:
    """Return whether a field only counts the markup of a page on which the actions still add lines with `{unique}`."""
    if len(path) < 2 or not path[1].startswith("<") or UNIQUE in path[1] or () not in model.serial:
        return False
    effects = (model.differences(trials[-1], model.serial[()][-1]) for trials in model.serial.values())
    return any(other[0] == path[0] and UNIQUE in name_of_field(other) for paths in effects for other in paths)


def _has_gone_blind(model: SerialModel, path: FieldPath, rule: FieldRule) -> bool:
    def value_in(index: int) -> list[Any]:
        return model.noise.under_rule(path, rule, model.snapshots[index])

    if not model.noise.may_have_rule(path, rule):
        return False
    untouched = [value_in(trial.index) for trial in model.serial.get((), ())]
    if not untouched or any(value != untouched[0] for value in untouched):
        return False
    if path[-1] == LENGTH and any(change and change < 0 for change in untouched[0]):
        return False  # each trial has its own array
    undisturbed = [trial for trial in model.trials if trial.schedule.kind in ("serial", "warm-up")]
    sees_effect = {trial.index: value_in(trial.index) != untouched[0] for trial in undisturbed}
    if not any(sees_effect[trial.index] for trial in model.serial_trials):
        return False  # a warm-up trial has created the field
    effective = {trial.schedule.actions for trial in undisturbed if sees_effect[trial.index]}
    history = [sees_effect[trial.index] for trial in undisturbed if trial.schedule.actions in effective]
    periods = [len(list(trials)) for _, trials in groupby(history)]
    return len(periods) == 2 and history[0] and min(periods) >= REPETITIONS
