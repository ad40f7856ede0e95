"""What is explored: a described system, with the workloads and faults that its campaign allows."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any

from rashomon.harness.clusters.power import why_no_tracing
from rashomon.harness.clusters.systems.by_name import make_system
from rashomon.harness.errors import BadInput
from rashomon.harness.runs.campaign import parse_campaign
from rashomon.harness.runs.complete_case import distinct_workloads
from rashomon.harness.spec import ExploreSpec, FaultChoice, FaultStream, RunSpec

Entry = dict[str, Any]
"""A campaign as its YAML file has it."""

FaultItem = dict[str, Any]
"""One item of a list of faults: `{"kill": {"target": "leader", "at_seconds": [2]}}`, or a `mix`."""

_NOT_KEPT = ("systems", "workloads", "faults", "seeds", "expect", "until_violation", "explore", "scenario")
_USUAL_REPLICAS = 3


class Subject:
    """One system of a campaign. What the campaign states is never drawn."""

    def __init__(self, entry: Entry) -> None:
        """`entry` is one of `campaign_entries`. Raises `BadInput` if the system can't have any workload."""
        self.entry = entry
        self.cases = load_entry(entry)
        first = self.cases[0]
        self.name = str(first.system.model_copy(update={"options": _stated(first.system)}))
        self.system = make_system(first.system.name)
        self.explore = first.explore or ExploreSpec()
        self.kept = {key: value for key, value in entry.items() if key not in _NOT_KEPT}
        """The keys that every run has."""
        self.system_options = _stated(first.system)
        self.workloads = {name: dict[str, Any]() for name in distinct_workloads(self.system)}
        """With their stated options."""
        if "workloads" in entry:
            self.workloads = {case.workload.name: _stated(case.workload) for case in self.cases}
        self.own_faults = {
            case.nemesis.name: [_as_item(stream) for stream in case.nemesis.streams]
            for case in self.cases
            if "faults" in entry
        }
        """The faults of the campaign, by their names."""

    @property
    def replicas(self) -> list[int]:
        """The sizes of the cluster to draw from, unless the campaign states one."""
        return self.explore.replicas or [self.system.replicas or _USUAL_REPLICAS]

    @property
    def can_be_alone(self) -> bool:
        """Whether a run may have a single replica."""
        if "replicas" in self.kept:
            return bool(self.kept["replicas"] == 1)
        return 1 in self.explore.replicas if self.explore.replicas else self.system.replicas in (None, 1)

    def allowed(self, fault: str, options: Mapping[str, Any]) -> FaultItem | None:
        """Return the fault with the options that the campaign adds; None if the campaign states faults, and none like it."""
        if "faults" not in self.entry:
            return {fault: dict(options)}
        for choice in [one for case in self.cases for stream in case.nemesis.streams for one in stream.choices]:
            stated = _stated(choice)
            fixed = {"power": False, **stated}
            if choice.fault == fault and all(fixed.get(name, value) == value for name, value in options.items()):
                return {fault: {**options, **stated}}
        return None


def load_entry(entry: Entry) -> list[RunSpec]:
    """Return the cases of the entry. Raises `BadInput` with a sentence that names no file, since the entry is in none."""
    return _load(json.dumps(entry))


@lru_cache(maxsize=256)  # each run is asked for several times
def _load(entry: str) -> list[RunSpec]:
    try:
        return parse_campaign(json.loads(entry), Path("entry"))
    except BadInput as error:
        raise BadInput(re.sub(r"^entry(:\d+)?: ", "", str(error))) from error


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
