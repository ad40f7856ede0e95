"""A register that returns to an older value has lost a write, unless a conflict can explain it."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.missing_updates import find_missing_updates, without_conflicts
from rashomon.checking.checkers.run.recovery_findings import missing_update_findings
from tests.support.staged_runs import Run


def proved_gaps(run):
    gaps = find_missing_updates(run.events, MODELS["register"]())
    return [gap for gap in gaps if gap.holder is None and not gap.may_be_conflict]


def run_of(steps, final=1):
    """`steps` is text such as `n1 write 1, n2 read 1`. A step may end with its outcome."""
    run = Run("staleness")
    for replica, f, value, *outcome in map(str.split, steps.split(", ")):
        if f == "read":
            run.send(f, "a", None, int(value), replica, *outcome)
        else:
            run.send(f, "a", int(value), None, replica, *outcome)
    run.finish({"a": final})
    return run


@pytest.mark.parametrize(
    ("steps", "lost"),
    [
        ("n1 write 1, n1 write 2, n3 read 2", 2),
        ("n1 write 1, n2 read 1, n2 write 2, n2 read 2", 2),
        ("n1 write 1, n1 write 2, n2 read 2, n2 write 3, n2 read 3", 3),
        ("n1 write 1, n1 write 2, n1 write 3, n2 read 3", 3),
        ("n1 write 1, n1 write 2", None),  # its clock may have been behind
        ("n1 write 1, n1 write 2, n1 read 2 info", None),
        ("n1 write 1, n2 write 2, n2 read 2", None),  # n2 did not know the first value
        ("n1 write 1, n3 read 1, n2 write 2, n3 read 2", None),
        ("n1 write 1, n2 write 2, n2 read 1, n2 read 2", None),
        ("n1 write 1, n2 write 2, n2 write 3, n2 read 3", None),
        ("n1 write 1 info, n1 read 1, n1 write 2, n1 read 2", None),  # the first write may have been applied again
        ("n1 write 1, n1 write 2 info, n1 read 2", None),
        ("n1 write 1, n1 write 2, n1 read 2, n1 write 1", None),
        ("n1 write 2, n1 read 2, n1 write 1, n1 read 2", None),
        ("n1 write 1, n1 write 2, n4 read 2", None),  # that replica has left
    ],
)
def test_only_a_write_that_knew_the_old_value_and_was_served_is_lost(steps, lost):
    assert [gap.write.value for gap in proved_gaps(run_of(steps))] == ([lost] if lost else [])


def test_a_value_that_nobody_wrote_is_no_return_to_an_older_one():
    assert [gap for gap in proved_gaps(run_of("n1 write 1, n1 write 2, n1 read 2", final=7)) if gap.served] == []


def test_concurrent_operations_prove_no_knowledge():
    run = Run("staleness")
    run.send("write", "a", 1)
    write = run.invoke("write", "a", 2, "n2")
    run.read("a", 1, "n2")
    write()
    run.read("a", 2, "n2")
    run.finish({"a": 1})
    assert proved_gaps(run) == []


def test_a_write_that_began_before_the_old_one_ended_may_have_come_first():
    run = Run("staleness")
    old = run.invoke("write", "a", 1)
    run.read("a", 1, "n2")
    run.send("write", "a", 2, replica="n2")
    run.read("a", 2, "n2")
    old()
    run.finish({"a": 1})
    assert proved_gaps(run) == []


def test_a_write_that_some_replica_still_has_is_not_lost():
    run = run_of("n1 write 1, n1 write 2, n1 read 2")
    run.read("a", 2, "n3")
    assert proved_gaps(run) == []


def test_the_finding_shows_both_reads_of_the_replica():
    (finding,) = missing_update_findings(proved_gaps(run_of("n1 write 1, n2 read 1, n2 write 2, n3 read 2")), 5, [])
    assert finding.anomaly == "lost write"
    assert [operation["replica"] for operation in finding.operations] == ["n1", "n2", "n2", "n3", "n3"]
    assert finding.sentence == snapshot("""\
An acknowledged write was lost.
p4's write of 2 (n2) on a was acknowledged at 7.500 s.
n3 returned 2 at 10.500 s.
n3 returned 1 at 22.500 s.
No conflict explains that, because n2 had seen an earlier value before the write.
After 5 s without faults, n3 still lacked writes to key a.\
""")


@pytest.mark.parametrize(
    ("steps", "is_lost"),
    [
        ("write 1, write 2, read 2, kill", True),
        ("kill, wait, write 1, write 2, read 2, kill", True),
        ("write 1, write 2, read 2", True),
        ("write 1, write 2", True),
        ("write 1, write 2, kill", True),
        ("lag, write 1, write 2", False),  # it forwards to several nodes, and the second may not have had the 1
        ("lag, write 1, write 2, read 2, no-effect", False),
        ("lag, write 1, write 2, read 2, kill", True),
        ("lag, write 1, wait, wait, wait, wait, wait, wait, write 2", True),
        ("write 1, kill, write 2", False),
        ("write 1, kill, write 2, read 2, kill", False),  # a replica that forwards may have turned to another node
        ("write 1, write 2, kill, read 2, kill", True),
        ("other 5, other 6, other 5, write 1, write 2, read 2, kill", False),  # it balances between several nodes
        ("other 5, other 5, other 6, other 6, write 1, write 2, read 2, kill", True),
        ("other 0, other 5, other 0, write 1, write 2, read 2, kill", True),  # the key may have been deleted
        ("write 1, write 2, read 2, other 5, other 6, kill, other 5", True),
    ],
)
def test_a_reversal_is_a_loss_only_if_forwarding_cannot_explain_it(steps, is_lost):
    run = Run("staleness")
    for action, *numbers in map(str.split, steps.split(", ")):
        number = int(numbers[0]) if numbers else 0
        if action == "write":
            run.send("write", "a", number)
        elif action == "read":
            run.read("a", number)
        elif action == "other":
            event = {"process": 999, "f": "read", "key": "b", "value": None, "replica": "n2"}
            run.add({**event, "type": "invoke"})
            run.add({**event, "type": "ok", "result": number or None})
        elif action == "lag":
            run.send("write", "c", 1)
            run.read("c", None)
            run.read("c", 1)
        elif action == "wait":
            run.wait()
        else:
            run.inject("kill", effective=action == "kill")
            run.heal()
    run.finish({"a": 1})
    gaps = without_conflicts(find_missing_updates(run.events, MODELS["register"]()), lambda: run.events)
    assert {gap.write.value for gap in gaps} == ({2} if is_lost else set())


@pytest.mark.parametrize(
    ("steps", "have_clocks_differed", "is_lost"),
    [
        ("n1 write 1, n2 read 1, n2 write 2", False, True),
        ("n1 write 1, n2 read 1, n2 write 2", True, False),  # n2's clock may have been behind
        ("n1 write 1, n2 read 1, n2 write 2, n2 read 2", True, True),
        ("n1 write 1, n2 write 2", False, False),
    ],
)
def test_a_replica_may_ignore_an_overwrite_of_a_known_value_only_if_clocks_differ(steps, have_clocks_differed, is_lost):
    run = run_of(steps)
    gaps = find_missing_updates(run.events, MODELS["register"]())
    assert bool(without_conflicts(gaps, lambda: run.events, have_clocks_differed)) == is_lost
