"""The rules that a run must meet before it adds to the count in a cell of the consistency report.

`guarantees.py` decides which rules a run meets, and stores the name of the first unmet rule for each cell.
A rule keeps a cell empty. A count whose zero only weakens the evidence belongs in `cell_evidence.ZEROS` instead.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from rashomon.checking.checkers.guarantees import DELETES_KEPT, READS_CURRENT, REPLICAS_RECOVER, WRITES_KEPT
from rashomon.checking.history import counts
from rashomon.harness.diagnosis.fault_kinds import NETWORK, PAUSE, POWER_LOSS
from rashomon.harness.run_result import RunGuarantees

_KEPT = (WRITES_KEPT, DELETES_KEPT)


@dataclass(frozen=True, kw_only=True)
class HeldRule:
    name: str
    """The name under which runs store the rule. It must never change. If a count has that name, it must not be zero."""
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
    problem="No such fault had a measurable effect",
    advice="The report of each run shows what was measured",
)
COMPARED_REPLICAS = HeldRule(
    name="compared replicas",
    guarantees=_KEPT,
    problem="A replica of this system may lack a write forever, so a loss cannot be proved",
    advice="Test a configuration whose replicas converge",
)
EARLIER_WRITE = HeldRule(
    name=counts.WRITES,
    problem="No write was acknowledged early enough",
    advice="Let the faults begin later",
)
LASTING_WRITE = HeldRule(
    name=counts.LASTING_WRITES,
    guarantees=(WRITES_KEPT,),
    problem="The final reads could not have shown the loss of an earlier write",
    advice="Let the faults begin later. If the workload overwrites its keys, set its option `single_write`",
)
LASTING_DELETE = HeldRule(
    name=counts.LASTING_DELETES,
    guarantees=(DELETES_KEPT,),
    problem="No key was deleted early enough",
    advice="Give the client a `delete`, or raise the option `delete` of `register`",
)
LATER_READ = HeldRule(
    name=counts.LATER_READS,
    guarantees=(READS_CURRENT,),
    problem="No read succeeded at a time when it could have been stale",
    advice="Raise `duration_seconds`, or the weight of reads",
)
CUT_OFF_READ = HeldRule(
    name="cut-off read",
    guarantees=(READS_CURRENT,),
    kinds=(NETWORK, PAUSE),
    problem="No read of a newly written key went to a cut-off replica",
    advice="Let the faults last longer, and set `clients.dedicated_readers`",
)
ALL_DOWN = HeldRule(
    name=counts.TOTAL_OUTAGES,
    guarantees=_KEPT,
    kinds=(POWER_LOSS,),
    scope="schedule",
    problem="Some replica always stayed up, and could have restored the data",
    advice="Let a search run longer, or add a `kill` with `target: all`",
)
TRACKED_FILES = HeldRule(
    name="tracked files",
    kinds=(POWER_LOSS,),
    state="unknown",
    problem="The power loss could not roll back the files with the data",
    advice="The run's notes say why. Keep the data in the replica's directory or volume",
)
REACHED_DATA = HeldRule(
    name="reached data",
    kinds=(POWER_LOSS,),
    state="unknown",
    problem="The power loss found no file that had changed with the writes",
    advice="Turn on persistence, and keep the data in the replica's directory or volume",
)
NO_LATER_RESTART = HeldRule(
    name="no later restart",
    guarantees=(REPLICAS_RECOVER,),
    state="unknown",
    scope="schedule",
    problem="A later restart may have caused the recovery",
    advice="Let a search run longer, or add a run without that restart",
)
HEALED = HeldRule(
    name="healed",
    guarantees=(REPLICAS_RECOVER,),
    state="unknown",
    problem="The fault could not be healed",
    advice="The run's report has the error",
)
OWN_REPLICA = HeldRule(
    name="own replica",
    guarantees=(REPLICAS_RECOVER,),
    state="unknown",
    scope="system",
    problem="The client also uses other replicas than the given one, which would hide a replica that never recovers",
    advice="Make it use a single server, if each replica can serve all keys",
)
PLAIN_READS = HeldRule(
    name="plain reads",
    guarantees=(REPLICAS_RECOVER, READS_CURRENT),
    state="unknown",
    scope="system",
    problem="The client's reads could hide a stale replica",
    advice="The notes of a run say how to fix the client",
)
NO_CLIENT_STATE = HeldRule(
    name="no client state",
    state="unknown",
    scope="system",
    problem="The clients share keys or values, which could stand in for lost data",
    advice="Create that state in `connect`",
)
DECLARED_MODEL = HeldRule(
    name="declared model",
    state="unknown",
    problem="It is unknown whether a change took effect and was observed",
    advice="Declare `changes` and `observations` in the model",
)
DECIDED = HeldRule(
    name="decided",
    state="unknown",
    problem="The runs with such a fault could not be checked completely",
    advice="Remove the cause, and run again",
)
ALL_RESPOND = HeldRule(
    name="all respond",
    guarantees=(REPLICAS_RECOVER,),
    state="unknown",
    problem="A replica served nothing after healing, so its recovery from the other faults is unknown",
    advice="Read its log, and test these faults in separate runs",
)
NOT_HIDDEN = HeldRule(
    name="not hidden",
    state="unknown",
    problem="A finding of the same run could have hidden a violation",
    advice="Fix the findings first",
)
NO_DOUBTFUL_RETURN = HeldRule(
    name="no doubtful return",
    guarantees=(WRITES_KEPT,),
    state="unknown",
    problem="A key returned to an older value, which is a conflict if replicas forward requests, and otherwise a lost write",
    advice="Send the requests to replicas that use their own copy",
)
ALL_DELIVERED = HeldRule(
    name="all delivered",
    guarantees=(WRITES_KEPT,),
    state="unknown",
    problem="Elements are missing that dequeues with an unknown outcome may have taken",
    advice="Let a search run longer, or set the option `dequeue: 0` of `queue`, so that only the drain dequeues",
)

RULES = (
    EFFECTIVE_FAULT,
    COMPARED_REPLICAS,
    EARLIER_WRITE,
    LASTING_WRITE,
    LASTING_DELETE,
    LATER_READ,
    CUT_OFF_READ,
    ALL_DOWN,
    NO_LATER_RESTART,
    HEALED,
    REACHED_DATA,
    TRACKED_FILES,
    OWN_REPLICA,
    PLAIN_READS,
    NO_CLIENT_STATE,
    DECLARED_MODEL,
    DECIDED,
    ALL_RESPOND,
    NOT_HIDDEN,
    NO_DOUBTFUL_RETURN,
    ALL_DELIVERED,
)
"""All rules in the order of their evaluation. Of several runs, a cell describes the one that has come furthest."""
RULE_BY_NAME = {rule.name: rule for rule in RULES}


def explain_shortfall(guarantees: RunGuarantees, guarantee: str, kind: str) -> str:
    """Return why a run is no conclusive repeat for a cell, and what to change. Empty if it has stored no reason."""
    if (name := guarantees.obstacles.get(guarantee, {}).get(kind)) is None:
        return ""
    details = (test.detail for test in guarantees.tests if test.reason == name)
    return RULE_BY_NAME[name].explain(next(details, ""))
