"""The rules that a run must meet before a cell of the consistency report is `held`. The manual shows the same table.

`guarantees.py` decides which rules a run meets, and stores the name of the first unmet rule for each cell.
A rule withholds a cell. A circumstance that only weakens its evidence belongs in `cell_evidence.py`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from rashomon.harness.checkers.guarantees import DELETES_KEPT, READS_CURRENT, REPLICAS_RECOVER, WRITES_KEPT
from rashomon.harness.diagnosis.fault_kinds import CRASH, DISK, NETWORK, PAUSE, POWER_LOSS, RESTART
from rashomon.harness.run_result import RunGuarantees

LONG_OUTAGE_SECONDS = 4
"""How long a system must refuse writes without one replica, before it is assumed to need all of them."""
_KEPT = (WRITES_KEPT, DELETES_KEPT)
_HIT_A_FOLLOWER = f"Let a search run longer, or hit a single follower for more than {LONG_OUTAGE_SECONDS} s"


@dataclass(frozen=True, kw_only=True)
class HeldRule:
    name: str
    """The name under which runs store the rule. It must never change."""
    requirement: str
    """What a run must show, for the manual."""
    problem: str
    """What is wrong if no run meets the rule."""
    advice: str
    guarantees: tuple[str, ...] = ()
    """The rows to which the rule applies. Empty for all."""
    kinds: tuple[str, ...] = ()
    """The columns to which the rule applies. Empty for all."""
    state: Literal["not tested", "unknown"] = "not tested"
    """The state of a cell whose runs do not meet the rule."""
    scope: Literal["run", "schedule", "system"] = "run"
    """What decides whether the rule is met.

    The repeat of a finding need not meet the rules about the `schedule`, because the finding has occurred with the same
    faults. A rule about the `system` that one run does not meet is unmet for all runs.
    """

    def applies_to(self, guarantee: str, kind: str) -> bool:
        return guarantee in (self.guarantees or [guarantee]) and kind in (self.kinds or [kind])

    def explain(self, detail: str = "") -> str:
        """Return the problem, with the facts of a run if there are any, and the advice."""
        problem = f"{self.problem} ({detail})" if detail else self.problem
        return f"{problem}. {self.advice}."


EFFECTIVE_FAULT = HeldRule(
    name="effective fault",
    requirement="The effect of the fault was measured.",
    problem="No such fault had a measurable effect",
    advice="The report of each run shows what was measured",
)
COMPARED_REPLICAS = HeldRule(
    name="compared replicas",
    guarantees=_KEPT,
    requirement="Reads must be current, or the replicas must converge.",
    problem="A replica of this system may lack a write forever, so a loss cannot be proved",
    advice="Test a configuration whose replicas converge",
)
EARLIER_WRITE = HeldRule(
    name="earlier write",
    requirement="A write was acknowledged before the fault ended.",
    problem="No write was acknowledged early enough",
    advice="Let the faults begin later",
)
LASTING_WRITE = HeldRule(
    name="lasting write",
    guarantees=(WRITES_KEPT,),
    requirement="A lasting write was acknowledged before the fault ended.",
    problem="The final reads could not have shown the loss of an earlier write",
    advice="Let the faults begin later. If the workload overwrites its keys, set its option `single_write`",
)
LASTING_DELETE = HeldRule(
    name="lasting delete",
    guarantees=(DELETES_KEPT,),
    requirement="A key was deleted before the fault ended, stayed deleted, and was read after healing.",
    problem="No key was deleted early enough",
    advice="The client needs a `delete`, and a campaign needs the option `delete` of `register`",
)
LATER_READ = HeldRule(
    name="later read",
    guarantees=(READS_CURRENT,),
    requirement="A read succeeded after the fault began.",
    problem="No read succeeded at a time when it could have been stale",
    advice="Raise `duration_seconds`, or the weight of reads",
)
WRITE_DURING_FAULT = HeldRule(
    name="write during fault",
    guarantees=(READS_CURRENT,),
    kinds=(NETWORK, PAUSE),
    scope="schedule",
    requirement="A write succeeded during the fault, unless the system needs all replicas.",
    problem="No replica could have become stale, because no write succeeded during such a fault",
    advice=_HIT_A_FOLLOWER,
)
CUT_OFF_READ = HeldRule(
    name="cut-off read",
    guarantees=(READS_CURRENT,),
    kinds=(NETWORK, PAUSE),
    requirement="If a write succeeded on one side, a read of its key went to the other side.",
    problem="No read of a newly written key went to a cut-off replica",
    advice="Let the faults last longer, and set `clients.dedicated_readers`",
)
ALL_DOWN = HeldRule(
    name="all replicas down",
    guarantees=_KEPT,
    kinds=(CRASH, POWER_LOSS),
    scope="schedule",
    requirement="All replicas, or all containers of another service, were down at the same time, after these changes.",
    problem="Some replica always stayed up, and could have restored the data",
    advice="Let a search run longer, or add a `kill` with `target: all`",
)
LASTING_OVERWRITE = HeldRule(
    name="lasting overwrite",
    guarantees=(WRITES_KEPT,),
    kinds=(CRASH, POWER_LOSS),
    scope="schedule",
    requirement="With `consistency: eventual`, a lasting write had replaced another value, and had been read.",
    problem="Later writes or a conflict could have hidden a return to an older value",
    advice="Let the faults begin later, or set the option `single_overwrite` of `register`",
)
RESTART_FROM_DISK = HeldRule(
    name="restart from disk",
    guarantees=_KEPT,
    kinds=(DISK,),
    scope="schedule",
    requirement="The affected replicas were restarted afterwards.",
    problem="The replicas never had to recover from their files",
    advice="Add a `kill` after the disk fault",
)
MISSED_WRITES = HeldRule(
    name="missed writes",
    guarantees=(REPLICAS_RECOVER,),
    kinds=(NETWORK, PAUSE, CRASH, POWER_LOSS),
    scope="schedule",
    requirement="A replica was cut off, paused or down while the others took a lasting write, unless the system needs "
    "all replicas.",
    problem="No replica had to catch up, because none was cut off, paused or down while the others took writes",
    advice=_HIT_A_FOLLOWER,
)
TRACKED_FILES = HeldRule(
    name="tracked files",
    kinds=(POWER_LOSS,),
    state="unknown",
    requirement="No data was in a file whose syncs cannot be tracked.",
    problem="The power loss could not roll back the files with the data",
    advice="The run's notes say why. Keep the data in the replica's directory, without direct I/O or memory mappings",
)
REACHED_DATA = HeldRule(
    name="reached data",
    kinds=(POWER_LOSS,),
    state="unknown",
    requirement="A power loss reached tracked files that had changed with the writes, other than files of log messages.",
    problem="The power loss found no file that had changed with the writes",
    advice="Turn on persistence, and keep the data in the replica's directory or volume",
)
NO_LATER_RESTART = HeldRule(
    name="no later restart",
    guarantees=(REPLICAS_RECOVER,),
    state="unknown",
    scope="schedule",
    requirement="No other fault restarted or replaced a replica afterwards.",
    problem="A later restart may have caused the recovery",
    advice="Let a search run longer, or add a run without that restart",
)
HEALED = HeldRule(
    name="healed",
    guarantees=(REPLICAS_RECOVER,),
    state="unknown",
    requirement="The healing of the fault did not fail.",
    problem="The fault could not be healed",
    advice="The run's report has the error",
)
OWN_REPLICA = HeldRule(
    name="own replica",
    guarantees=(REPLICAS_RECOVER,),
    state="unknown",
    scope="system",
    requirement="In all runs, the client used only the replica that it was given.",
    problem="The client also uses other replicas than the given one, which would hide a replica that never recovers",
    advice="Make it use a single server, if each replica can serve all keys",
)
PLAIN_READS = HeldRule(
    name="plain reads",
    guarantees=(REPLICAS_RECOVER, READS_CURRENT),
    state="unknown",
    scope="system",
    requirement="In all runs, the client neither retried reads that found nothing, nor used other keys for each replica.",
    problem="The client's reads could hide a stale replica",
    advice="The notes of a run say how to fix the client",
)
NO_CLIENT_STATE = HeldRule(
    name="no client state",
    state="unknown",
    scope="system",
    requirement="In all runs, the clients shared no keys or values.",
    problem="The clients share keys or values, which could stand in for lost data",
    advice="Create that state in `connect`",
)
DECLARED_MODEL = HeldRule(
    name="declared model",
    state="unknown",
    requirement="The model declares its `changes` and `observations`.",
    problem="It is unknown whether a change took effect and was observed",
    advice="Declare `changes` and `observations` in the model",
)
DECIDED = HeldRule(
    name="decided",
    state="unknown",
    requirement="The run was complete, and no checker was undecided.",
    problem="The runs with such a fault could not be checked completely",
    advice="Remove the cause, and run again",
)
NOT_HIDDEN = HeldRule(
    name="not hidden",
    state="unknown",
    requirement="No finding of the run violates the guarantee, or could have hidden a violation.",
    problem="A finding of the same run could have hidden a violation",
    advice="Fix the findings first",
)
NO_DOUBTFUL_RETURN = HeldRule(
    name="no doubtful return",
    guarantees=(WRITES_KEPT,),
    state="unknown",
    requirement="With `consistency: eventual`, no key has returned to a value that its writer had replaced.",
    problem="A key returned to an older value, which is a conflict if replicas forward requests, and otherwise a lost write",
    advice="Send the requests to replicas that use their own copy",
)
ALL_DELIVERED = HeldRule(
    name="all delivered",
    guarantees=(WRITES_KEPT,),
    state="unknown",
    requirement="With `delivery: at-least-once`, every acknowledged element was dequeued.",
    problem="Elements are missing that dequeues with an unknown outcome may have taken",
    advice="Let a search run longer, or set the option `dequeue: 0` of `queue`, so that only the drain dequeues",
)
LEADER_HIT = HeldRule(
    name="leader hit",
    kinds=(NETWORK, PAUSE, CRASH, RESTART),
    scope="schedule",
    requirement="On real replicas of an external system, some conclusive run cut the leader off from a majority, paused "
    "it, or stopped it. If the leader is unknown, one run did that to each replica that takes writes.",
    problem="The leader may have been spared",
    advice="Let a search run longer, or aim a `partition` with `shape: isolate`, a `pause`, a `kill` or a `restart` at "
    "such a replica",
)

RULES = (
    EFFECTIVE_FAULT,
    COMPARED_REPLICAS,
    EARLIER_WRITE,
    LASTING_WRITE,
    LASTING_DELETE,
    LATER_READ,
    WRITE_DURING_FAULT,
    CUT_OFF_READ,
    ALL_DOWN,
    LASTING_OVERWRITE,
    RESTART_FROM_DISK,
    MISSED_WRITES,
    NO_LATER_RESTART,
    HEALED,
    REACHED_DATA,
    TRACKED_FILES,
    OWN_REPLICA,
    PLAIN_READS,
    NO_CLIENT_STATE,
    DECLARED_MODEL,
    DECIDED,
    NOT_HIDDEN,
    NO_DOUBTFUL_RETURN,
    ALL_DELIVERED,
    LEADER_HIT,
)
"""All rules in the order of their evaluation. Of several runs, a cell describes the one that has come furthest."""
RULE_BY_NAME = {rule.name: rule for rule in RULES}


class LeaderHits:
    """Evaluates `LEADER_HIT` for a system. One run must hit all possible leaders, because each cluster elects its own."""

    def __init__(self) -> None:
        self._alternatives: set[frozenset[str]] = set()
        self._hits_by_cell: dict[tuple[str, str], list[set[str]]] = {}

    def add(self, run: RunGuarantees) -> None:
        if run.leaders:
            self._alternatives.add(frozenset(run.leaders))
        for guarantee in run.names:
            for kind in run.passed_kinds(guarantee):
                is_unrecorded = kind == RESTART and not run.met  # version 0.5 did not record what a restart has hit
                hits = run.leaders if is_unrecorded else run.hits.get(kind, ())
                self._hits_by_cell.setdefault((guarantee, kind), []).append(set(hits))

    def missing(self, guarantee: str, kind: str) -> list[str]:
        """Return the targets that a cell still needs."""
        alternatives = self._alternatives if LEADER_HIT.applies_to(guarantee, kind) else ()
        if any(leaders <= hits for leaders in alternatives for hits in self._hits_by_cell.get((guarantee, kind), ())):
            return []
        return min(sorted(map(sorted, alternatives)), key=len, default=[])


def explain_shortfall(guarantees: RunGuarantees, guarantee: str, kind: str) -> str:
    """Return why a run is no conclusive repeat for a cell, and what to change. Empty if it has stored no reason."""
    if (name := guarantees.obstacles.get(guarantee, {}).get(kind)) is None:
        return ""
    details = (test.detail for test in guarantees.tests if test.reason == name)
    return RULE_BY_NAME[name].explain(next(details, ""))
