"""Tests on a healthy cluster whether the client understands the responses of every replica.

Each replica gets writes to keys that no workload uses, and all replicas are asked for these keys. A misunderstanding would
otherwise look like a lost write, or like a value that nobody wrote.
"""

from __future__ import annotations

import itertools
import json
import threading
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.response_forms import as_flow_yaml, merge_forms
from rashomon.common.text import join_names
from rashomon.faults.parallel import in_parallel
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.runs.client_probes import REPLICATION_TIMEOUT_SECONDS
from rashomon.harness.runs.formation import probe_functions, replicas_of_clients
from rashomon.harness.runs.read_back import read_back
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.client_interface import ClientInterface
from rashomon.harness.systems.executables.clients import PROBE_KEY
from rashomon.harness.systems.executables.http_operations import LAST_RESPONSE
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.harness.systems.http.refusals import FormDifference, refusal_patterns
from rashomon.node.protocol import Outcome

_WRITES_PER_REPLICA = 2
_FIRST_VALUE = 4_711_001
_ELECTION_SECONDS = 15.0
_PAUSE_SECONDS = 0.05


@dataclass
class _ProbeWrite:
    """An acknowledged write."""

    replica: str
    key: str
    value: int
    response: ObservedResponse | None
    """None unless the client shows its responses."""
    results: list[Any] = field(default_factory=list)
    """The results of the reads that have shown the value."""


def find_misunderstanding(cluster: RealCluster, spec: RunSpec, interrupt: threading.Event) -> str | None:
    """Return what the client misunderstands and how to fix it, or None. Call this after the clients have stopped."""
    if (functions := probe_functions(spec)) is None:
        return None
    client = cluster.system.client_interface
    assert client is not None
    if client.is_learned:
        return None  # `init` has made these experiments, and a run reads any other response in both ways
    probe = _MeaningProbe(cluster, client, spec.clients.timeout_seconds, *functions)
    replicas = replicas_of_clients(cluster, spec)
    # Before the first election, a misunderstood refusal may have passed for the write that shows the formation.
    may_lack_leader = client.shows_responses and cluster.leader_role is None and len(cluster.replicas) > 1
    deadline = time.monotonic() + (_ELECTION_SECONDS if may_lack_leader else 0.0)
    while True:
        writes = probe.write_through(replicas)
        probe.read_through(writes, replicas)
        if any(write.results for write in writes) or time.monotonic() > deadline or interrupt.wait(_PAUSE_SECONDS):
            break
    problem = _describe_refusals(writes, functions[0])
    if functions[0] == "write":  # other reads return collections or sums
        problem = problem or _describe_strings(writes) or probe.describe_missing_key(writes)
    return problem


@dataclass
class _MeaningProbe:
    cluster: RealCluster
    client: ClientInterface
    timeout_seconds: float
    write: str
    read: str

    def __post_init__(self) -> None:
        self._numbers = itertools.count(_FIRST_VALUE)

    def write_through(self, replicas: Sequence[str]) -> list[_ProbeWrite]:
        """Send a few writes to each replica, and return those that the client takes for acknowledged."""
        writes = []

        def write_to(replica: str) -> None:
            with closing(self.cluster.connect(self.timeout_seconds)) as connections:
                for _ in range(_WRITES_PER_REPLICA):
                    value = next(self._numbers)
                    key = f"{PROBE_KEY}-{replica}-{value - _FIRST_VALUE}"
                    if self._send(connections, replica, self.write, key, value).type != "ok":
                        return
                    writes.append(_ProbeWrite(replica, key, value, self._last_response(connections, replica, key)))

        in_parallel(write_to, replicas)
        return sorted(writes, key=lambda write: write.key)

    def read_through(self, writes: Sequence[_ProbeWrite], replicas: Sequence[str]) -> None:
        """Read on all replicas, until each value has been seen or the replicas have had time to catch up."""

        def read_from(replica: str) -> None:
            with closing(self.cluster.connect(self.timeout_seconds)) as connections:
                read_back(writes, partial(self._read_once, connections, replica), REPLICATION_TIMEOUT_SECONDS)

        in_parallel(read_from, replicas)

    def _read_once(self, connections: Connections, replica: str, write: _ProbeWrite) -> bool | None:
        """Return whether any replica has returned the value, or None if this one does not respond."""
        if not write.results:
            outcome = self._send(connections, replica, self.read, write.key)
            if outcome.type == "ok" and str(write.value) in json.dumps(outcome.result):
                write.results.append(outcome.result)
            elif OperationError.parse(outcome.error or "").is_timeout:
                return None
        return bool(write.results)

    def describe_missing_key(self, writes: Sequence[_ProbeWrite]) -> str | None:
        """Return a message if a read with a visible response finds a value under a key that was never written."""
        replica = next((write.replica for write in writes if write.results and write.response), None)
        if replica is None:
            return None
        key = f"{PROBE_KEY}-0"
        with closing(self.cluster.connect(self.timeout_seconds)) as connections:
            outcome = self._send(connections, replica, self.read, key)
            if outcome.type != "ok" or outcome.result is None:
                return None
            response = self._last_response(connections, replica, key)
        if response is None or any(str(write.value) in str(response) for write in writes):
            return None  # the store mixes up keys
        problem = f"a read of a key that was never written returned {json.dumps(outcome.result):.60}, from `{response}`"
        return f"{problem}. If that means no such key, add this to `read`: missing: {as_flow_yaml([response.form().pattern])}"

    def _send(self, connections: Connections, replica: str, f: str, key: str, value: int | None = None) -> Outcome:
        request = RequestId("meaning", next(self._numbers))
        return connections.send(replica, {"f": f, "key": key, "value": value}, request)

    def _last_response(self, connections: Connections, replica: str, key: str) -> ObservedResponse | None:
        if not self.client.shows_responses:
            return None
        response = self._send(connections, replica, LAST_RESPONSE, key).result
        return ObservedResponse(replica, **response) if response else None


def _describe_refusals(writes: Sequence[_ProbeWrite], f: str) -> str | None:
    """Return a message if the writes through some replicas have no effect, and get another response than those that do."""
    effective = [write.response for write in writes if write.response and write.results]
    working = {response.replica for response in effective}
    ineffective = [write.response for write in writes if write.response and write.replica not in working]
    if not (effective and ineffective):
        return None
    values = [str(write.value) for write in writes]
    successes = merge_forms([response.form(values) for response in effective])
    forms = [response.form(values) for response in ineffective]
    shapes = {success.shape for success in successes}
    forms = [form for form in forms if form.shape not in shapes or FormDifference(form, successes[0]).denies(True)]
    patterns = refusal_patterns(forms, successes[0], effective)
    ineffective = [response for response in ineffective if any(map(response.matches, patterns))]
    if not ineffective:
        return None
    refusing = sorted({response.replica for response in ineffective})
    return (
        f"writes to {join_names(refusing)} count as acknowledged, but never take effect. {refusing[0]} responded "
        f"`{ineffective[0]}`, whereas {effective[0].replica} responded `{effective[0]}`. If the first response is a refusal, "
        f"add this to `{f}`: refused: {as_flow_yaml(patterns)}"
    )


def _describe_strings(writes: Sequence[_ProbeWrite]) -> str | None:
    """Return a message if every read has returned its number within a string."""
    seen = [write for write in writes if write.results]
    if not seen or not all(isinstance(result, str) for write in seen for result in write.results):
        return None
    write = seen[0]
    problem = f"the number {write.value} was written, but a read returned the string {json.dumps(write.results[0]):.80}"
    if write.response is None:
        return f"{problem}. Make `read` return the value with the type that it was written with"
    text = write.results[0].replace(str(write.value), "{value}").replace(write.response.key, "{key}").strip()
    return f"{problem}. Add this to `read`: result_text: {json.dumps(text)}"
