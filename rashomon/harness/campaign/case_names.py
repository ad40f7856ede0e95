"""Makes the names of cases, such as `raft, register, kill, seed 7`, unique, and derives other names from them."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, NamedTuple

from rashomon.common.database_url import is_database_url, short_url
from rashomon.common.errors import BadInput
from rashomon.harness.spec.run import Named, RunSpec
from rashomon.secrets.redact import redact_input

SHRUNK = " shrunk"
"""The suffix that `rashomon shrink` adds to the name of a case."""


def without_seed(name: str) -> str:
    """Return the name of a case without its seed suffix, such as `, seed 7`."""
    return re.sub(r", seed \d+", "", name)


def without_shared_parts(names: Sequence[str]) -> list[str]:
    """Remove the parts that all names have, such as the workload and the seed, as long as something is left of each."""
    parts_by_name = [re.split(r", (?![^()]*\))", name) for name in names]
    shared = {part for parts in parts_by_name for part in parts if all(part in other for other in parts_by_name)}
    shorter = [", ".join(part for part in parts if part not in shared) for parts in parts_by_name]
    return shorter if all(shorter) else [*names]


def matching_cases(cases: Sequence[RunSpec], text: str | None, option: str) -> list[RunSpec]:
    """Return the cases whose name contains `text`, or all cases if `text` is None. A database URL matches its cases
    although their names omit its password and parameters.

    Raises `BadInput` if no case matches. `option` names the source of `text` in that message.
    """
    chosen = [case for case in cases if text is None or text in case.case]
    if not chosen and text and is_database_url(text):
        chosen = [case for case in cases if f"{short_url(text)}, " in case.case]
    if not chosen:
        names = "; ".join(case.case for case in cases)
        raise BadInput(f"{option} {redact_input(repr(text))} matches no case: the cases are {names}")
    return chosen


def with_unique_names(cases: Sequence[RunSpec]) -> list[RunSpec]:
    """Make case names unique, by adding the client settings that differ, or else a suffix such as ` (2)`."""
    cases = _name_clients(cases)
    counts: dict[str, int] = {}
    unique = []
    for case in cases:
        number = counts[case.case] = counts.get(case.case, 0) + 1
        unique.append(case if number == 1 else case.model_copy(update={"case": f"{case.case} ({number})"}))
    return unique


def _name_clients(cases: Sequence[RunSpec]) -> list[RunSpec]:
    """Extend identical case names with the client settings that differ, as in `raft, register, kill, clients(mode=n2),
    seed 1`.
    """
    values: dict[tuple[str, str], set[Any]] = {}
    for case in cases:
        for key, value in case.clients:
            values.setdefault((case.case, key), set()).add(value)
    named = []
    for case in cases:
        if options := {key: value for key, value in case.clients if len(values[case.case, key]) > 1}:
            name = case.case.removesuffix(f", seed {case.seed}")
            clients = Named(name="clients", options=options)
            case = case.model_copy(update={"case": f"{name}, {clients}, seed {case.seed}"})
        named.append(case)
    return named


class CaseParts(NamedTuple):
    system: str
    workload: str
    faults: str


def split_case(case: str) -> CaseParts:
    """Split a name such as `etcd(a=1, b=2), register, all lose power, seed 7`."""
    system, *rest = re.split(r", (?![^()]*\))", without_seed(case))
    return CaseParts(system, "".join(rest[:1]), ", ".join(rest[1:]))
