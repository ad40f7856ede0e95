"""What is explored: a described system, with the workloads and faults that its campaign allows."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any

from rashomon.harness.campaign.defaults import distinct_workloads
from rashomon.harness.campaign.load import campaign_entries, parse_campaign
from rashomon.harness.clusters.power import why_no_tracing
from rashomon.harness.errors import BadInput
from rashomon.harness.spec import ExploreSpec, FaultChoice, FaultStream, RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.yaml_document import DocumentError

Entry = dict[str, Any]
"""A campaign as its YAML file has it."""

FaultItem = dict[str, Any]
"""One item of a list of faults: `{"kill": {"target": "leader", "at_seconds": [2]}}`, or a `mix`."""

_NOT_KEPT = ("systems", "workloads", "faults", "seeds", "expect", "until_violation", "explore", "scenario", "replicas")
_USUAL_REPLICAS = 3


class Subject:
    """One system of a campaign. What the campaign states is never drawn."""

    def __init__(self, entry: Entry, cases: Sequence[RunSpec]) -> None:
        """`entry` is one of `campaign_entries`, and `cases` are those of its cases that are to be explored."""
        self.entry = entry
        self.cases = cases
        first = cases[0]
        self.name = str(first.system.model_copy(update={"options": _stated(first.system)}))
        self.system = make_system(first.system.name)
        self.explore = first.explore or ExploreSpec()
        self.kept = {key: value for key, value in entry.items() if key not in _NOT_KEPT}
        """The keys that every run has."""
        self.system_options = _stated(first.system)
        self.workloads: dict[str, list[dict[str, Any]]] = {}
        """Each with the sets of options that the campaign states for it."""
        if "workloads" not in entry:
            self.workloads = {name: [{}] for name in distinct_workloads(self.system)}
        for case in cases if "workloads" in entry else ():
            self.workloads.setdefault(case.workload.name, []).append(_stated(case.workload))
        self.own_faults: dict[str, list[FaultItem]] = {}
        """The faults of the campaign, by their names."""
        for case in cases if "faults" in entry else ():
            items, name = [_as_item(stream) for stream in case.nemesis.streams], case.nemesis.name
            if items not in self.own_faults.values():
                self.own_faults[f"{name} ({len(self.own_faults) + 1})" if name in self.own_faults else name] = items
        self.replicas: list[Any] = self.explore.replicas or [entry.get("replicas") or self._usual_replicas()]
        """The values of `replicas` to draw from."""

    def _usual_replicas(self) -> int:
        """Return 3, unless the system has a number of its own, or the campaign names a replica such as n5."""
        try:
            return load_entry({**self.entry, "replicas": _USUAL_REPLICAS})[0].replicas
        except BadInput:
            return self.cases[0].replicas

    @property
    def can_be_alone(self) -> bool:
        """Whether a run may have a single replica that is killed: for it, that is the death of all replicas."""
        if self.explore.replicas or "replicas" in self.entry:
            return 1 in self.replicas
        return self.system.replicas in (None, 1) and self.allowed("kill", {"target": "all"}) is not None

    def allowed(self, fault: str, options: Mapping[str, Any]) -> FaultItem | None:
        """Return the fault with the options that the campaign adds; None if the campaign states faults, and none like it.

        `options` have `for_seconds`, if the fault is to be used: it is shortened to what the campaign states.
        """
        if "faults" not in self.entry:
            return {fault: dict(options)}
        for choice in [one for case in self.cases for stream in case.nemesis.streams for one in stream.choices]:
            stated = _stated(choice)
            fixed = {"power": False, **stated}
            if choice.fault == fault and all(fixed.get(name, value) == value for name, value in options.items()):
                if "for_seconds" in choice.model_fields_set and options.get("for_seconds", 0) > choice.for_seconds:
                    stated["for_seconds"] = choice.for_seconds
                return {fault: {**options, **stated}}
        return None

    def can_overlap(self, faults: Sequence[str]) -> bool:
        """Return whether faults of these kinds may be active at once: if the campaign states faults, one case has as many."""
        kinds = [
            Counter(choice.fault for stream in case.nemesis.streams for choice in stream.choices) for case in self.cases
        ]
        return "faults" not in self.entry or any(Counter(faults) <= stated for stated in kinds)


def subjects_of(campaign: Path, is_chosen: Callable[[RunSpec], bool] = lambda case: True) -> list[Subject]:
    """Return the systems of a campaign or a description that have chosen cases without a scenario. Raises `BadInput`."""
    entries = [entry for entry in campaign_entries(campaign) if not entry.get("scenario")]
    return [Subject(entry, cases) for entry in entries if (cases := [*filter(is_chosen, load_entry(entry))])]


def load_entry(entry: Entry) -> list[RunSpec]:
    """Return the cases of the entry. Raises `BadInput` with a sentence that names no file, since the entry is in none."""
    return _load(json.dumps(entry))


@lru_cache(maxsize=256)  # each run is asked for several times
def _load(entry: str) -> list[RunSpec]:
    try:
        return parse_campaign(json.loads(entry), Path("entry"))
    except DocumentError as error:
        raise BadInput(str(error.problem)) from error


def why_impossible(entry: Entry) -> str | None:
    """Return why the run can't be done with this system or on this machine; None if it can."""
    try:
        (case,) = load_entry(entry)
    except BadInput as error:
        return str(error)
    return why_no_tracing() if case.loses_power else None


def _stated(chosen: Any) -> dict[str, Any]:
    return {name: chosen.options[name] for name in chosen.stated}


def _as_item(stream: FaultStream) -> FaultItem:
    schedule: dict[str, Any] = {"every_seconds": stream.every_seconds, "first_seconds": stream.first_seconds}
    if stream.trigger is not None:
        schedule = {"trigger": stream.trigger.model_dump(exclude_defaults=True), "first_seconds": stream.first_seconds}
    elif stream.at_seconds is not None:
        schedule = {"at_seconds": stream.at_seconds}

    def item(choice: FaultChoice, more: Mapping[str, Any]) -> FaultItem:
        return {choice.fault: {**_stated(choice), "for_seconds": choice.for_seconds, **more}}

    if len(stream.choices) == 1:
        return item(stream.choices[0], schedule)
    return {"mix": [item(choice, {"weight": choice.weight}) for choice in stream.choices], **schedule}
