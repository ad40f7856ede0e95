"""Keeps the values that the actions of one trial save, and runs the observers that use them."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from rashomon.harness.history.flow_trials import Lookup, ObservedValue
from rashomon.harness.systems.http.flows import CommandStep, Flow
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.harness.systems.http.steps import StepResponse


class _SentAction(NamedTuple):
    action: str
    began: int
    response: StepResponse


class ActionValues:
    """The saved values of each request. Two requests of one action save under the same names."""

    def __init__(self, flow: Flow) -> None:
        self._flow = flow
        self._sent: list[_SentAction] = []

    def add(self, action: str, began: int, response: StepResponse) -> None:
        self._sent.append(_SentAction(action, began, response))

    def observe(
        self, step: HttpRequest | CommandStep, run: Callable[[Mapping[str, Any]], ObservedValue]
    ) -> ObservedValue:
        """Call `run` with each distinct set of the actions' values that an observer uses, or once if it uses none."""
        names = step.placeholders & self._flow.saved_by_actions
        if not names:
            return run({})
        actions = tuple(name for name, action in self._flow.actions.items() if names & action.save.keys())
        requests = [sent for sent in self._sent if sent.action in actions]
        of_all = {name: value for sent in requests for name, value in sent.response.saved.items()}
        sources_by_values = defaultdict[str, list[int]](list)
        for sent in requests:
            if sent.response.saved and names <= of_all.keys():
                values = {name: sent.response.saved.get(name, of_all[name]) for name in sorted(names)}
                sources_by_values[json.dumps(values)].append(sent.began)
        lookups = tuple(Lookup(run(json.loads(text)), tuple(sources)) for text, sources in sources_by_values.items())
        errors = (f"{sent.action}: {sent.response.error}" for sent in requests if sent.response.error)
        return ObservedValue(None, list(errors), saved_by=actions, lookups=lookups)
