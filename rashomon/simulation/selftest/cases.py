"""Builds the cases of the self-test: one per seeded bug, per correct protocol, and per known limit of a protocol."""

from __future__ import annotations

import functools
from collections.abc import Collection, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal, get_args

import yaml

from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import builtin_faults
from rashomon.common.yaml_document import to_list
from rashomon.harness.campaign.case_names import without_seed
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.spec.run import ExploreSpec, NemesisSpec, RunSpec
from rashomon.node.bugs import Bug, bugs_of
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.node.registry import UnknownName, unknown_name
from rashomon.simulation.generate.option_values import default_options
from rashomon.simulation.updated import updated

TOLERANCE = Path(__file__).with_name("tolerance.yaml")
"""The path of the campaign that lists which faults each protocol promises to tolerate, and which faults break it."""

# Extra cluster sizes to choose from, because triggered faults do harm more often in small clusters.
FEW_REPLICAS = [3, 3, 3]

DEFAULT_MAX_REPLICAS = 7  # the maximum cluster size of an exploration, if the campaign does not set `replicas`

CaseCategory = Literal["bug", "limit", "harmless", "correct"]
"""The category of a self-test case, which determines whether a finding is expected:

    bug        a seeded bug                                                a finding is expected
    limit      a correct protocol, with faults that it does not tolerate   a finding is expected
    harmless   a seeded bug that does not break this protocol              no finding is expected
    correct    a correct protocol, with faults that it tolerates           no finding is expected
"""
CASE_CATEGORIES: tuple[CaseCategory, ...] = get_args(CaseCategory)


@dataclass(frozen=True)
class Case:
    """One case of the self-test: a protocol, possibly with a seeded bug, and the faults to explore it with."""

    protocol: str
    sort: CaseCategory
    name: str
    """The name of the seeded bug, or for a known limit, a description of what goes wrong.

    For a correct protocol the name is usually empty. If an earlier case has the same protocol and options, this is the
    name of the case's set of faults.
    """
    spec: RunSpec

    @property
    def title(self) -> str:
        """The display name of the case, such as `raft votes-twice`, `quorum(read_quorum=1): latency` or `raft`."""
        if self.sort == "limit":
            return f"{self.protocol_with_options}: {self.name}"
        if self.sort == "correct" and self.name:
            return f"{self.protocol_with_options}, {self.name}"
        return f"{self.protocol if self.name else self.protocol_with_options} {self.name}".rstrip()

    @property
    def protocol_with_options(self) -> str:
        """The protocol's name with its non-default options but without the seeded bug, such as `quorum(read_quorum=1)`."""
        defaults = default_options(self.protocol)
        options = {name: value for name, value in self.spec.system.options.items() if defaults.get(name) != value}
        return str(updated(self.spec.system, options=options, bugs=[]))

    @property
    def expects_finding(self) -> bool:
        return self.sort in ("bug", "limit")

    @property
    def has_hint(self) -> bool:
        """Whether the search is guided, either by the seeded bug's hints or by triggers that the case lists."""
        return bool(_hinted_bugs(self.spec) or (self.spec.explore and self.spec.explore.triggers))


def promised_cases(protocol: str | None = None) -> list[RunSpec]:
    """Return the cases in which a protocol promises to be correct. If `protocol` is None, return those of all protocols."""
    return [spec for spec in _load_tolerance() if spec.expect == "valid" and protocol in (None, spec.system.name)]


def promised_keys(protocol: str) -> dict[str, Any]:
    """Return the campaign keys, such as `faults`, `explore` and `simulation`, that describe what a protocol tolerates.

    A user's protocol inherits these keys from the built-in protocol that it is derived from. If there is no such
    protocol, it is expected to tolerate all the default faults of `tolerance.yaml`.
    """
    campaign = deepcopy(_parse_tolerance())
    promised: dict[str, dict[str, Any]] = {}
    for case in campaign["cases"]:
        systems = case.pop("systems")
        if case.get("expect") != "violation":
            for system in to_list(systems):
                promised.setdefault(next(iter(system)) if isinstance(system, dict) else system, case)
    try:
        names = [vars(ancestor).get("name") for ancestor in getattr(PROTOCOLS[protocol], "__mro__", ())]
    except UnknownName:  # loading the campaign will report this error
        names = []
    return {
        "replicas": DEFAULT_MAX_REPLICAS,
        "faults": campaign["faults"],
        **next((promised[name] for name in names if name in promised), {}),
    }


def tolerated_faults(protocol: str) -> tuple[str, ...]:
    """Return the names of the faults that a built-in protocol promises to tolerate. The result is empty for other
    protocols.
    """
    promised = promised_cases(protocol)
    membership = builtin_faults("membership")
    changes = [fault.fault for spec in promised for fault in spec.nemesis.choices if fault.fault in membership]
    return tuple(dict.fromkeys([*(fault.fault for spec in promised[:1] for fault in spec.nemesis.choices), *changes]))


def cases(protocols: Sequence[str] = (), bugs: Sequence[str] = (), sorts: Sequence[str] = ()) -> list[Case]:
    """Return the self-test cases, optionally filtered by protocol, bug and category. Seeded bugs come first.

    Raises `BadInput` if a name is unknown or if no case matches.
    """
    check_names(protocols, bugs)
    chosen = [case for case in _all_cases() if not protocols or case.protocol in protocols]
    if bugs:
        chosen = [case for case in chosen if case.name in bugs and case.sort in ("bug", "harmless")]
    if sorts and not (chosen := [case for case in chosen if case.sort in sorts]):
        raise BadInput(
            f"--only {', '.join(sorts)}: no case matches. Use `--dry-run` without `--only` to list the cases"
        )
    return sorted(chosen, key=lambda case: CASE_CATEGORIES.index(case.sort))


def check_names(protocols: Sequence[str], bugs: Sequence[str]) -> None:
    """Raise `BadInput` for an unknown protocol, or a bug that none of the protocols has."""
    known_protocols = {spec.system.name for spec in promised_cases()}
    for name in protocols:
        if name not in known_protocols:
            raise BadInput(f"--system: {unknown_name('system', name, known_protocols)}")
    known_bugs = {name for protocol in protocols or sorted(known_protocols) for name in bugs_of(protocol)}
    for name in bugs:
        if name not in known_bugs:
            of_protocols = f" of {' or '.join(protocols)}" if protocols else ""
            raise BadInput(f"--bug: {unknown_name(f'bug{of_protocols}', name, known_bugs)}")


def _all_cases() -> Iterator[Case]:
    promised: dict[str, list[RunSpec]] = {}
    for spec in _load_tolerance():
        if spec.expect == "violation":
            yield Case(spec.system.name, "limit", spec.nemesis.name, spec)
        else:
            known = promised.setdefault(spec.system.name, [])
            is_another = any(spec.system == other.system for other in known)
            known.append(spec)
            yield Case(spec.system.name, "correct", spec.nemesis.name if is_another else "", spec)
    for protocol, specs in promised.items():
        for name, bug in bugs_of(protocol).items():
            options = {**bug.needs_options, **protocol_traits(protocol).options_for_bugs.get(name, {})}
            fitting = [spec for spec in specs if options.items() <= spec.system.options.items()]
            yield _add_bug(max(fitting or specs, key=partial(_count_faults, bug.shows_under)), name, bug)


def _add_bug(spec: RunSpec, name: str, bug: type[Bug]) -> Case:
    """Return a self-test case that enables a seeded bug in the case of a correct protocol."""
    options = {**spec.system.options, **bug.needs_options, **bug.shows_with}
    protocol = updated(spec.system, bugs=[name], options=options)
    is_harmless = bug.harmless or name in protocol_traits(spec.system.name).harmless_bugs
    changes: dict[str, object] = {
        "system": protocol,
        "case": f"{spec.system.name} {name}",
        "expect": "valid" if is_harmless else "violation",
    }
    if any(option.endswith("_seconds") for option in bug.shows_with):
        # With one timeout far from the others, even a correct protocol may not make progress.
        changes["explore"] = updated(spec.explore or ExploreSpec(), timeouts=False)
        changes["simulation"] = updated(spec.simulation, liveness_seconds=0.0)
    return Case(spec.system.name, "harmless" if is_harmless else "bug", name, updated(spec, **changes))


def focus_faults(spec: RunSpec, seed: int) -> RunSpec:
    """Narrow a case to the faults and triggers that expose its seeded bug, if the bug has such hints (`Bug.has_hint`).

    Only every second seed is narrowed, or three out of four if the hints include triggers. Other seeds get the
    unchanged case.
    """
    focused = _only_relevant_triggers(_only_relevant_faults(spec))
    has_triggers = focused.explore is not None and bool(focused.explore.triggers)
    return focused if seed % (4 if has_triggers else 2) else spec


def _hinted_bugs(spec: RunSpec) -> list[type[Bug]]:
    known = bugs_of(spec.system.name)
    return [known[name] for name in spec.system.bugs if known[name].has_hint()]


def _only_relevant_faults(spec: RunSpec) -> RunSpec:
    """Return the case with only the faults that are known to expose its seeded bug. If none is known, keep all faults."""
    names = {fault for bug in _hinted_bugs(spec) for fault in bug.shows_under}
    faults = [fault for fault in spec.nemesis.choices if fault.fault in names]
    if not faults:
        return spec
    stream = updated(spec.nemesis.streams[0], choices=faults)
    return updated(spec, nemesis=NemesisSpec(name=spec.nemesis.name, streams=[stream]))


def _only_relevant_triggers(spec: RunSpec) -> RunSpec:
    """Return the case with the trigger events that are known to expose its seeded bug. If none is known, change nothing."""
    triggers: dict[str, list[str]] = {}
    for bug in _hinted_bugs(spec):
        for fault, events in bug.shows_at.items():
            triggers.setdefault(fault, []).extend(events)
    if not triggers:
        return spec
    explore = spec.explore or ExploreSpec()
    replicas = explore.replicas or [*FEW_REPLICAS, spec.replicas]
    return updated(spec, explore=updated(explore, triggers=triggers, replicas=replicas))


def _count_faults(names: Collection[str], spec: RunSpec) -> int:
    """Return how many of these faults the case has."""
    return len({fault.fault for fault in spec.nemesis.choices}.intersection(names))


@functools.cache
def _parse_tolerance() -> Any:
    return yaml.safe_load(TOLERANCE.read_text("utf-8"))


@functools.cache
def _load_tolerance() -> tuple[RunSpec, ...]:
    specs = load_campaign(TOLERANCE, Overrides(cluster="simulated"))
    return tuple(updated(spec, case=without_seed(spec.case)) for spec in specs)
