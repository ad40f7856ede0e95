"""The consistency reports of the built-in protocols agree with their documented guarantees. All runs are seeded."""

from __future__ import annotations

import pytest

from rashomon.checking.history.counts import MISSED_WRITES, WRITES_DURING
from rashomon.harness.diagnosis.cell_evidence import ZEROS
from rashomon.harness.diagnosis.fault_kinds import planned_kinds
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.explore.exploration import CaseResult
from rashomon.simulation.explore.simulate_and_check import explore_run
from rashomon.simulation.selftest.cases import cases

MAX_RUNS = 60
NO_WRITE = "no write"
FOCUSES = [None, None, ("kill", "all"), None, ("pause", "one"), None, ("kill", "one")]
CASES = [case for case in cases() if case.sort in ("correct", "limit")]
FIRST_PROMISES = {case.protocol: case for case in reversed(CASES) if case.sort == "correct"}

# The cell in which each known limit of tolerance.yaml has to show, and the guarantees that it leaves intact.
LIMITS = {
    "primary-backup(replication=async): the primary dies": ("writes are kept", "crash", ["replicas recover"]),
    "read-only-replicas: copies lag": ("reads are current", "network", ["writes are kept"]),
    "primary-backup(reads=any): backups answer what is not acknowledged yet": (
        "reads are current",
        "network",
        ["writes are kept", "replicas recover"],
    ),
    "primary-backup: a partition makes two primaries": ("writes are kept", "network", []),
}


def with_single_fault(spec, fault, target):
    """Return a case with only one of its faults. Among many, a search rarely aims it like this, without a later restart."""
    for stream in spec.nemesis.streams:
        for choice in (choice for choice in stream.choices if choice.fault == fault and "target" not in choice.stated):
            aimed = choice.model_copy(update={"options": {**choice.options, "target": target}, "stated": ["target"]})
            streams = [stream.model_copy(update={"choices": [aimed]})]
            return spec.model_copy(update={"nemesis": spec.nemesis.model_copy(update={"streams": streams})})
    return spec


def without_untestable(cells, spec):
    """Return the expected states, with `no write` for the cells that the faults of a case cannot earn."""
    states = {}
    if "partition" not in spec.allowed_faults:  # delays leave no writes to catch up on
        states["replicas recover", "network"] = NO_WRITE
    if spec.system.name == "two-phase-commit":  # it needs all replicas
        blocked = [("replicas recover", "pause"), ("replicas recover", "crash"), ("reads are current", "pause")]
        states |= dict.fromkeys(blocked, NO_WRITE)
    return {cell: states.get(cell, state) if state == "held" else state for cell, state in cells.items()}


def state_of(guarantee, cell):
    zeros = (zero for zero in ZEROS if zero.name in (MISSED_WRITES, WRITES_DURING))
    has_no_write = cell.met and any(zero.limits(guarantee, cell.faults, cell.met) for zero in zeros)
    return NO_WRITE if has_no_write else cell.state


def explore_until(case, is_complete):
    """Return the states of a case's cells by guarantee and kind of fault, as soon as they are complete."""
    result = CaseResult(case.spec, 1)
    for seed in range(1, MAX_RUNS + 1):
        focus = FOCUSES[seed % len(FOCUSES)] if case.sort == "correct" else None
        spec = with_single_fault(case.spec, *focus) if focus else case.spec
        result.add(seed, explore_run(spec, seed))
        table = result.consistency_table()
        rows = table.rows if table else ()
        states = {(row.guarantee, cell.faults): state_of(row.guarantee, cell) for row in rows for cell in row.cells}
        if is_complete(states):
            return states
    raise AssertionError(f"incomplete after the seeds 1 to {MAX_RUNS}: {states}")


def with_tiers(names, quick):
    return [pytest.param(name, marks=pytest.mark.slow if name in quick else pytest.mark.long) for name in names]


def test_every_protocol_has_a_promise_to_compare():
    assert FIRST_PROMISES.keys() == set(PROTOCOLS.paths)


@pytest.mark.long
@pytest.mark.parametrize("protocol", with_tiers(sorted(FIRST_PROMISES), quick=["primary-backup"]))
def test_a_protocol_holds_what_it_promises_under_each_fault_that_it_tolerates(protocol):
    case, promise = FIRST_PROMISES[protocol], PROTOCOLS[protocol].consistency
    expected = {"writes are kept": "held", "replicas recover": "held"}
    if promise.startswith(("linearizable", "strictly")):
        expected["reads are current"] = "held"
    elif promise == "stale reads":
        expected["reads are current"] = "measured"
    cells = {(guarantee, kind): state for guarantee, state in expected.items() for kind in planned_kinds(case.spec)}
    cells = without_untestable(cells, case.spec)

    states = explore_until(case, lambda states: cells.items() <= states.items())

    assert "violated" not in states.values()
    assert ("reads are current" in expected) == any(guarantee == "reads are current" for guarantee, _ in states)


@pytest.mark.long
@pytest.mark.parametrize("title", with_tiers(LIMITS, quick=["read-only-replicas: copies lag"]))
def test_a_known_limit_stands_in_its_row_and_column(title):
    (case,) = [case for case in CASES if case.title == title]
    guarantee, kind, intact = LIMITS[title]
    cells = without_untestable({(guarantee, kind): "violated", **{(name, kind): "held" for name in intact}}, case.spec)

    states = explore_until(case, lambda states: cells.items() <= states.items())

    assert not [cell for cell, state in states.items() if state == "violated" and cell[0] in intact]
