"""Which faults remain suspect for a write that n1 acknowledged from 10 to 11 s, and for a stall. Times are in seconds."""

import pytest

from rashomon.checking.checkers.result import Finding, MessageExplanation, Omission
from rashomon.harness.diagnosis.record import FaultSuspects
from tests.support.timed_trace import fault, ns

ALL = ("n1", "n2", "n3")
VALUE = 1_000_025
LATE_KILL = fault("kill", 50, 51, *ALL)


def history_of(*operations):
    """Each operation has its beginning, its function, its value or result, and optionally its outcome."""
    events = []
    for at, f, value, *outcome in operations:
        event = {"process": len(events), "f": f, "key": "k", "value": None if f == "read" else value, "replica": "n1"}
        events.append({**event, "index": len(events), "type": "invoke", "time": ns(at)})
        result = value if f == "read" else None
        events.append(
            {**event, "index": len(events), "type": [*outcome, "ok"][0], "time": ns(at + 1), "result": result}
        )
    return events


def loss(kind=""):
    explanation = MessageExplanation("", [], [], cause_kind=kind)
    return Finding("c", "lost write", "", omission=Omission("n2", 9, 0), explanation=explanation)


def remaining(finding, *faults, operations=((10, "write", VALUE),)):
    suspects = FaultSuspects(history_of(*operations), ALL, [finding])
    return [injection.fault for injection in suspects.narrow(finding, faults)]


@pytest.mark.parametrize(
    ("began", "read_at", "expected"),
    [(13, 30, ["pause", "kill"]), (13.5, 30, ["kill"]), (13.5, 16, ["pause", "kill"]), (13.5, 16.5, ["kill"])],
)
def test_a_fault_is_cleared_if_it_began_well_after_the_write_and_ended_well_before_it_was_read(
    began, read_at, expected
):
    operations = [(10, "write", VALUE), (read_at, "read", VALUE)]
    assert remaining(loss(), fault("pause", began, 14, "n2"), LATE_KILL, operations=operations) == expected


@pytest.mark.parametrize(
    ("kind", "target", "expected"),
    [("too few copies", "n1", ["pause"]), ("too few copies", "n2", ["pause", "kill"]), ("", "n1", ["pause", "kill"])],
)
def test_with_too_few_copies_an_early_fault_of_the_writer_explains_the_loss(kind, target, expected):
    assert remaining(loss(kind), fault("pause", 11, 14, target), LATE_KILL) == expected


@pytest.mark.parametrize(
    ("links", "killed_at", "expected"),
    [
        (["n1->n2", "n1->n3"], 14, ["partition", "kill"]),
        (["n1->n2", "n1->n3"], 14.5, ["partition"]),
        (["n1->n2"], 14.5, ["partition", "kill"]),
    ],
)
def test_a_write_that_was_cut_off_from_the_majority_may_be_gone_when_the_partition_ends(links, killed_at, expected):
    assert remaining(loss(), fault("partition", 9, 14, links=links), fault("kill", killed_at, 20, *ALL)) == expected


def test_a_finding_without_a_recognizable_change_has_no_reads_of_it():
    suspects = FaultSuspects(history_of((10, "write", 5), (12, "read", 5)), ALL, [])
    assert suspects.reads_of_change(loss()) == suspects.reads_of_change(Finding("c", "lost write", "")) == []


@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        ([(10, "write", 1), (29, "read", 1)], ["kill"]),
        ([(1, "read", 1), (10, "write", 1), (29.5, "read", 1)], ["pause", "kill"]),
        ([(1, "read", 1), (10, "write", 1), (20, "read", None, "info")], ["pause", "kill"]),
        ([(1, "read", 1), (10, "write", 1), (29, "read", 1)], ["kill"]),
    ],
)
def test_a_fault_is_cleared_of_a_stall_once_both_reads_and_writes_have_succeeded_after_it(operations, expected):
    stall = Finding("liveness", "no progress", "", prefix_end=ns(30))
    assert remaining(stall, fault("pause", 2, 3, "n1"), fault("kill", 30, 31, "n1"), operations=operations) == expected
