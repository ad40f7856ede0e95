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
        "assertions": "rashomon.harness.checkers.run.assertions:Assertions",
        "at-least-once": "rashomon.harness.checkers.models.queue.at_least_once:AtLeastOnce",
        "availability": "rashomon.harness.checkers.run.availability:Availability",
        "bank": "rashomon.harness.checkers.bank:Bank",
        "causal": "rashomon.harness.checkers.causal:Causal",
        "client": "rashomon.harness.checkers.run.client_errors:ClientErrors",
        "conditions": "rashomon.harness.checkers.run.conditions:Conditions",
        "consistency": "rashomon.harness.checkers.consistency:Consistency",
        "convergent": "rashomon.harness.checkers.causal:Convergent",
        "counter": "rashomon.harness.checkers.models.counter.single_pass:CounterChecker",
        "echo": "rashomon.harness.checkers.models.echo:EchoChecker",
        "eventual-counter": "rashomon.harness.checkers.models.eventual_counter:EventualCounterChecker",
        "eventual-set": "rashomon.harness.checkers.models.eventual_set:EventualSetChecker",
        "faults": "rashomon.harness.checkers.run.fault_evidence:FaultsChecker",
        "flows": "rashomon.flows.checkers.checker:FlowsChecker",
        "invariants": "rashomon.harness.checkers.run.invariants:ReportedViolations",
        "isolation": "rashomon.harness.checkers.isolation.of_runs:Isolation",
        "kafka": "rashomon.harness.checkers.models.kafka:KafkaChecker",
        "linearizable": "rashomon.harness.checkers.linearizable:Linearizable",
        "liveness": "rashomon.harness.checkers.run.liveness:Liveness",
        "lock": "rashomon.harness.checkers.models.lock.single_pass:LockChecker",
        "mailbox": "rashomon.harness.checkers.models.mailbox.single_pass:MailboxChecker",
        "queue": "rashomon.harness.checkers.models.queue.single_pass:QueueChecker",
        "records": "rashomon.harness.checkers.models.records:RecordsChecker",
        "requirements": "rashomon.harness.checkers.run.requirements.checker:Requirements",
        "scenario": "rashomon.harness.checkers.run.scenario:ScenarioChecker",
        "scenes": "rashomon.harness.checkers.isolation.scenes:Scenes",
        "sequential": "rashomon.harness.checkers.sequential:Sequential",
        "set": "rashomon.harness.checkers.models.set.single_pass:SetChecker",
        "staleness": "rashomon.harness.checkers.staleness:Staleness",
        "unique-ids": "rashomon.harness.checkers.models.unique_ids:UniqueIdsChecker",
    },
    groups=("rashomon.checkers",),
)
