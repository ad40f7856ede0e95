"""The clients of `clients.dedicated_readers`, which keep reading on both sides of a fault while writers are blocked."""

from __future__ import annotations

from rashomon.harness.workloads.client_process import BeforeRetry, Task, WorkloadClient, back_off
from rashomon.harness.workloads.replica_selectors import ReplicaSelector
from rashomon.harness.workloads.workload import keys_of, read_of
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome


class DedicatedReader(WorkloadClient):
    """Replaces each planned operation with a read of the key that was last changed through another replica."""

    is_dedicated_reader = True

    def perform(
        self, operation: Operation, selector: ReplicaSelector | None = None, before_retry: BeforeRetry = back_off
    ) -> Task[Outcome | None]:
        activity = self.context.activity
        change = activity.latest_change(without=[self.selector.replica]) or activity.latest_change()
        key = change.key if change else keys_of(operation)[0]
        return super().perform(read_of(self.context.workload, key) or operation, selector, before_retry)
