"""The cases of the selftest: each seeded bug of each protocol, each correct protocol, and the limits of its promises."""

from __future__ import annotations

import functools
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal, get_args

import yaml

from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.errors import BadInput
from rashomon.harness.explore.draw_run import without_seed
from rashomon.harness.fault_catalogue import built_in_faults
from rashomon.harness.spec import ExploreSpec, FaultChoice, NemesisSpec, RunSpec
from rashomon.node.bugs import Bug, bugs_of
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.node.registry import UnknownName, unknown_name

TOLERANCE = Path(__file__).with_name("tolerance.yaml")
"""A campaign whose cases say which faults each protocol promises to survive, and which it doesn't."""

FEW_REPLICAS = [3, 3, 3]  # added to the sizes to draw from: in small clusters triggered faults do harm more often

LARGEST_CLUSTER = 7  # of an exploration, if the campaign doesn't say how many replicas there are

Sort = Literal["bug", "limit", "harmless", "correct"]
"""What is switched on in a case, and whether a finding is expected:

    bug        a seeded bug                                               a finding
    limit      a correct protocol, and faults that it doesn't survive     a finding
    harmless   a seeded bug that the protocol survives                    no finding
    correct    a correct protocol, and faults that it survives            no finding
"""
SORTS: tuple[Sort, ...] = get_args(Sort)


@dataclass(frozen=True)
class Case:
    """One case of the selftest."""

    protocol: str
    sort: Sort
    name: str
    """The name of the bug; for a limit, what goes wrong. For a correct protocol it is empty, or the name of the faults, if the
    protocol promises to survive these as well."""
    spec: RunSpec

    @property
    def title(self) -> str:
        """`raft votes-twice`, `quorum(read_quorum=1): latency`, `raft`, `raft, members change`."""
        if self.sort == "limit":
            return f"{self.protocol_with_options}: {self.name}"
        if self.sort == "correct" and self.name:
            return f"{self.protocol_with_options}, {self.name}"
        return f"{self.protocol if self.name else self.protocol_with_options} {self.name}".rstrip()

    @property
    def protocol_with_options(self) -> str:
        """`quorum(read_quorum=1)`: without options at their defaults, and without the bug."""
        defaults = PROTOCOLS[self.protocol].Options().model_dump(mode="json")
        options = {name: value for name, value in self.spec.system.options.items() if defaults.get(name) != value}
        return str(self.spec.system.model_copy(update={"options": options, "bugs": []}))

    @property
    def expects_finding(self) -> bool:
        return self.sort in ("bug", "limit")

    @property
    def has_hint(self) -> bool:
        """Whether the search is steered: by a hint of the bug, or by triggers that the case names."""
        return bool(_hinted_bugs(self.spec) or (self.spec.explore and self.spec.explore.triggers))


def promised_cases(protocol: str | None = None) -> list[RunSpec]:
    """The cases under which a protocol promises to be correct; those of all protocols, if none is given."""
    return [spec for spec in _load_tolerance() if spec.expect == "valid" and protocol in (None, spec.system.name)]


def promised_keys(protocol: str) -> dict[str, Any]:
    """The keys of a campaign that say what a protocol promises to survive, such as `faults`, `explore` and `simulation`.

    A protocol of other packages promises what the shipped one promises from which it is derived; else to survive everything.
    """
    campaign = yaml.safe_load(TOLERANCE.read_text("utf-8"))
    promised: dict[str, dict[str, Any]] = {}
    for case in campaign["cases"]:
        systems = case.pop("systems")
        if case.get("expect") != "violation":
            for system in systems if isinstance(systems, list) else [systems]:
                promised.setdefault(next(iter(system)) if isinstance(system, dict) else system, case)
    try:
        names = [vars(ancestor).get("name") for ancestor in getattr(PROTOCOLS[protocol], "__mro__", ())]
    except UnknownName:  # reading the campaign reports it
        names = []
    return {
        "replicas": LARGEST_CLUSTER,
        "faults": campaign["faults"],
        **next((promised[name] for name in names if name in promised), {}),
    }


def tolerated_faults(protocol: str) -> tuple[str, ...]:
    """The faults that a protocol promises to survive; empty for a protocol of other packages."""
    promised = promised_cases(protocol)
    membership = built_in_faults("membership")
    changes = [fault.fault for spec in promised for fault in _faults(spec) if fault.fault in membership]
    return tuple(dict.fromkeys([*(fault.fault for spec in promised[:1] for fault in _faults(spec)), *changes]))


def cases(protocols: Sequence[str] = (), bugs: Sequence[str] = (), sorts: Sequence[str] = ()) -> list[Case]:
    """All cases, or those of some protocols, bugs and sorts. Seeded bugs come first, correct protocols last.

    Raises `BadInput` for an unknown name, and if no case is left.
    """
    check_names(protocols, bugs)
    chosen = [case for case in _all_cases() if not protocols or case.protocol in protocols]
    if bugs:
        chosen = [case for case in chosen if case.name in bugs and case.sort in ("bug", "harmless")]
    if sorts and not (chosen := [case for case in chosen if case.sort in sorts]):
        raise BadInput(f"--only {', '.join(sorts)}: no case is left: `--dry-run` without `--only` lists the cases")
    return sorted(chosen, key=lambda case: SORTS.index(case.sort))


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
    """The case of a correct protocol, with the bug switched on."""
    options = {**spec.system.options, **bug.needs_options, **bug.shows_with}
    protocol = spec.system.model_copy(update={"bugs": [name], "options": options})
    is_harmless = bug.harmless or name in protocol_traits(spec.system.name).harmless_bugs
    changes: dict[str, object] = {
        "system": protocol,
        "case": f"{spec.system.name} {name}",
        "expect": "valid" if is_harmless else "violation",
    }
    if any(option.endswith("_seconds") for option in bug.shows_with):
        # With one timeout far from the others, even a correct protocol may not make progress.
        changes["explore"] = (spec.explore or ExploreSpec()).model_copy(update={"timeouts": False})
        changes["simulation"] = spec.simulation.model_copy(update={"liveness_seconds": 0.0})
    return Case(spec.system.name, "harmless" if is_harmless else "bug", name, spec.model_copy(update=changes))


def focus_faults(spec: RunSpec, seed: int) -> RunSpec:
    """Return the case for this seed. It is unchanged, unless its bug has a hint (`Bug.has_hint`).

    Then every second seed gets only the faults that bring out the bug; three of four do, if the hint names triggers.
    """
    focused = _only_relevant_triggers(_only_relevant_faults(spec))
    has_triggers = focused.explore is not None and bool(focused.explore.triggers)
    return focused if seed % (4 if has_triggers else 2) else spec


def _hinted_bugs(spec: RunSpec) -> list[type[Bug]]:
    known = bugs_of(spec.system.name)
    return [known[name] for name in spec.system.bugs if known[name].has_hint()]


def _only_relevant_faults(spec: RunSpec) -> RunSpec:
    """Leave out all faults but those that bring out the bug, if any are known."""
    names = {fault for bug in _hinted_bugs(spec) for fault in bug.shows_under}
    faults = [fault for fault in _faults(spec) if fault.fault in names]
    if not faults:
        return spec
    stream = spec.nemesis.streams[0].model_copy(update={"choices": faults})
    return spec.model_copy(update={"nemesis": NemesisSpec(name=spec.nemesis.name, streams=[stream])})


def _only_relevant_triggers(spec: RunSpec) -> RunSpec:
    """Trigger faults by the events that bring out the bug, if any are known."""
    triggers: dict[str, list[str]] = {}
    for bug in _hinted_bugs(spec):
        for fault, events in bug.shows_at.items():
            triggers.setdefault(fault, []).extend(events)
    if not triggers:
        return spec
    explore = spec.explore or ExploreSpec()
    replicas = explore.replicas or [*FEW_REPLICAS, spec.replicas]
    return spec.model_copy(update={"explore": explore.model_copy(update={"triggers": triggers, "replicas": replicas})})


def _count_faults(names: Collection[str], spec: RunSpec) -> int:
    """Return how many of these faults the case has."""
    return len({fault.fault for fault in _faults(spec)}.intersection(names))


def _faults(spec: RunSpec) -> list[FaultChoice]:
    return [choice for stream in spec.nemesis.streams for choice in stream.choices]


@functools.cache
def _load_tolerance() -> tuple[RunSpec, ...]:
    specs = load_campaign(TOLERANCE, Overrides(cluster="simulated"))
    return tuple(spec.model_copy(update={"case": without_seed(spec.case)}) for spec in specs)
