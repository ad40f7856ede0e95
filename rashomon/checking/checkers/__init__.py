"""The registry of checkers. Each checks one property of a history, through the interface in `checkers.checker`.

The path of a history:

1. During a run, each event is appended to `history.jsonl` as it happens (`history/events.py`).
2. `history/formats/reader.py` reads that file, or one from another tool, and `history/operations.py` pairs invocations
   with completions. Transactions go through the same reader, and then to `checkers/isolation/`.
3. `checkers/linearizable/scheduler.py` splits the operations by key and distributes the time and memory limits.
   `checkers/linearizable/algorithms.py` checks each key with the model's algorithms, or with the generic search.
4. For a violation, `checkers/linearizable/explain/` reduces the key's operations to a small proof, and the model's
   `explain.py` describes it. The result is a `CheckResult` with its findings.
5. `checkers/run/conditions.py` decides the verdict, `runs/results.py` stores it in a `RunResult`, and `report/` renders
   it.
"""

from __future__ import annotations

from rashomon.node.registry import Registry

CHECKERS = Registry(
    "checker",
    {
        "assertions": "rashomon.checking.checkers.run.assertions:Assertions",
        "at-least-once": "rashomon.checking.checkers.models.queue.at_least_once:AtLeastOnce",
        "availability": "rashomon.checking.checkers.run.availability:Availability",
        "bank": "rashomon.checking.checkers.bank:Bank",
        "causal": "rashomon.checking.checkers.causal:Causal",
        "client": "rashomon.checking.checkers.run.client_errors:ClientErrors",
        "conditions": "rashomon.checking.checkers.run.conditions:Conditions",
        "consistency": "rashomon.checking.checkers.consistency:Consistency",
        "convergent": "rashomon.checking.checkers.causal:Convergent",
        "counter": "rashomon.checking.checkers.models.counter.single_pass:CounterChecker",
        "echo": "rashomon.checking.checkers.models.echo:EchoChecker",
        "eventual-counter": "rashomon.checking.checkers.models.eventual_counter:EventualCounterChecker",
        "eventual-set": "rashomon.checking.checkers.models.eventual_set:EventualSetChecker",
        "faults": "rashomon.checking.checkers.run.fault_evidence:FaultsChecker",
        "flows": "rashomon.flows.checkers.checker:FlowsChecker",
        "invariants": "rashomon.checking.checkers.run.invariants:ReportedViolations",
        "isolation": "rashomon.checking.checkers.isolation.of_runs:Isolation",
        "kafka": "rashomon.checking.checkers.models.kafka:KafkaChecker",
        "linearizable": "rashomon.checking.checkers.linearizable:Linearizable",
        "liveness": "rashomon.checking.checkers.run.liveness:Liveness",
        "lock": "rashomon.checking.checkers.models.lock.single_pass:LockChecker",
        "mailbox": "rashomon.checking.checkers.models.mailbox.single_pass:MailboxChecker",
        "queue": "rashomon.checking.checkers.models.queue.single_pass:QueueChecker",
        "records": "rashomon.checking.checkers.models.records:RecordsChecker",
        "requirements": "rashomon.checking.checkers.run.requirements.checker:Requirements",
        "scenario": "rashomon.checking.checkers.run.scenario:ScenarioChecker",
        "scenes": "rashomon.checking.checkers.isolation.scenes:Scenes",
        "sequential": "rashomon.checking.checkers.sequential:Sequential",
        "set": "rashomon.checking.checkers.models.set.single_pass:SetChecker",
        "staleness": "rashomon.checking.checkers.staleness:Staleness",
        "unique-ids": "rashomon.checking.checkers.models.unique_ids:UniqueIdsChecker",
    },
    groups=("rashomon.checkers",),
)
