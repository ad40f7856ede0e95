"""No sentence names a cause that the replicas' files or the other reads contradict."""

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.check import check
from rashomon.checking.history.faults import find_injections
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from tests.support.recorded_traffic import ScriptedCluster
from tests.support.specs import spec_of

OLD, NEW, LATER = 1_000_020, 1_000_025, 1_000_030
OTHER_KEY = "k1.0"


def missed_by_n3(files):
    """Return a run in which the traffic shows the write only on its way to n2."""
    run = ScriptedCluster()
    run.replicated_write(700, OLD)
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.read(3300, "n3", OLD)
    run.fault("kill", 4000, 4500, "n3")
    run.record_files({"n3": files})
    return run


def test_a_replica_whose_files_lack_a_value_has_not_received_it():
    assert "n3 never received 1000025." in " ".join(missed_by_n3({"wal": ([OLD], [])}).lines())


@pytest.mark.parametrize("discarded", [[], [NEW]])
def test_the_files_of_a_replica_overrule_its_traffic(discarded):
    assert missed_by_n3({"wal": ([NEW], discarded)}).lines() == snapshot(
        [
            "",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. A file of n3 had 1000025 at kill #1, but the traffic does not show when it came.",
            "n3 returned 1000020 at 3.310 s, and heard from no other replica during that read.",
        ]
    )


def test_a_value_that_was_seen_to_arrive_late_explains_the_files():
    run = ScriptedCluster()
    run.replicated_write(700, OLD)
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.read(3300, "n3", OLD)
    run.append(3600, "n1", "n3", NEW)
    run.fault("kill", 4000, 4500, "n3")
    run.record_files({"n3": {"wal": ([NEW], [])}})
    assert run.lines()[0] == "n3 answered from its own copy before the write had reached it"


@pytest.mark.parametrize(("discarded", "phrase"), [([], None), ([NEW], "n2 took over without it")])
def test_a_new_leader_has_not_taken_over_without_a_write_that_its_files_have_kept(discarded, phrase):
    run = ScriptedCluster(samples=0)
    run.write(700, "n1", OLD)
    run.write(2000, "n1", NEW)
    run.fault("kill", 2100, 2500, "n1", "n2")
    run.record_files({"n2": {"wal": ([NEW], discarded)}})
    run.leaders.append((3000, "n2"))
    run.final_reads(6000, "n2", OLD)
    history = run.history()
    evidence = RunEvidence.of(spec_of(), history, find_injections(history), run.statuses())
    cause = diagnose(with_facts([check(history, "register")]), evidence)[0].findings[0].diagnosis.cause
    assert (cause and cause.phrase) == phrase


@pytest.mark.parametrize(
    ("facts", "is_blamed"),
    [
        ({"survivor"}, False),
        ({"survivor", "partition"}, False),
        (set(), True),  # the restart has lost the later write too
        ({"survivor", "file"}, True),
        ({"survivor", "read"}, True),
        ({"survivor", "read", "partition"}, False),
    ],
    ids=lambda value: "+".join(sorted(value)) if isinstance(value, set) else "",
)
def test_a_restart_that_spared_a_later_write_is_blamed_only_if_the_write_still_existed(facts, is_blamed):
    run = ScriptedCluster()
    run.replicated_write(700, OLD)
    run.replicated_write(1000, NEW)
    if "read" in facts:
        run.read(1200, "n1", NEW)
    if "partition" in facts:
        run.fault("partition", 1500, 2000, "n3")
    run.replicated_write(3000, LATER, OTHER_KEY)
    run.fault("kill", 5000, 5500, "n1", "n2", "n3")
    if "file" in facts:
        run.record_files({"n1": {"wal": ([NEW, LATER], [])}})
    run.read(5900, "n1", LATER if "survivor" in facts else None, OTHER_KEY)
    run.final_reads(6000, "n1", OLD)
    (finding,) = (finding for finding in run.checks()[0].findings if finding.key != OTHER_KEY)
    assert finding.explanation.cause == (
        "n1 had received the write, restarted, and then lacked it" if is_blamed else ""
    )
