"""A replay shows a fix only if the operations of the original proof succeed after the fault."""

from types import SimpleNamespace

import pytest

from rashomon.harness.engine.required_operations import RequiredOperations
from tests.support.specs import spec_of

KILL = {"process": "nemesis", "f": "inject", "fault": "kill", "number": 1}


@pytest.mark.parametrize(("called_ns", "is_exercised"), [(None, False), (5, False), (20, True)])
def test_a_success_before_the_fault_does_not_count(called_ns, is_exercised):
    events = [{**KILL, "type": "invoke", "time": 9}, {**KILL, "type": "ok", "time": 10}]
    recorded = []
    history = SimpleNamespace(recorded=lambda: events, append=recorded.append)
    clients = SimpleNamespace(last_effect_at=lambda kind: called_ns)
    run = SimpleNamespace(
        spec=spec_of(must_succeed_after=[("read", True, 1)]), workload=None, clients=clients, history=history
    )
    part = RequiredOperations(run.spec, None)
    part.before_work(run)
    part.after_final_reads(run)
    assert ("no read succeeded" not in str(recorded)) == is_exercised
