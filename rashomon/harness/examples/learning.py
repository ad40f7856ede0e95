"""Runs the experiments on a cluster, and writes what they have shown as keys of a description."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from rashomon.harness.examples.changes import LearnedChanges, learn_changes
from rashomon.harness.examples.curl import CurlExample
from rashomon.harness.examples.key_probe import KeyProbe
from rashomon.harness.examples.requests_search import RequestSearch, WorkingRequests
from rashomon.harness.examples.responses import LearnedKey, LearnedResponses, learn_responses
from rashomon.harness.examples.roles import LearnedRole, learn_role
from rashomon.harness.examples.sender import ExampleSender
from rashomon.harness.history.values import visible
from rashomon.harness.systems.http.observed import as_flow_yaml


@dataclass
class Lesson:
    """What the experiments need. It can be sent to the runner container."""

    draft: str
    """The path of a description that starts the cluster."""
    examples: list[CurlExample]
    likely_ports: list[list[int]]
    """The candidates for each replica, or one list for all."""
    may_use_any_port: bool
    host_names: list[str]
    """The service of each replica in a Compose project."""
    is_tls: bool
    deletions: list[CurlExample] = field(default_factory=list, kw_only=True)


@dataclass
class LearnedDescription:
    text: str
    """The keys `http` and `leader_role` as YAML."""
    summary: list[str]
    """A line for each thing that was learned."""
    problems: list[str]
    """A sentence for each thing that could not be learned."""
    has_delete: bool = field(default=False, kw_only=True)


def learn(lesson: Lesson) -> LearnedDescription:
    """Start the cluster, and learn its API. Raises `BadInput` if no example works, or `ClusterError`."""
    sender = ExampleSender(lesson.draft, lesson.likely_ports, lesson.may_use_any_port)
    with sender.started():
        requests = RequestSearch(sender, lesson.examples).run()
        responses = learn_responses(sender, requests)
        role = (
            learn_role(sender, lesson.examples, responses.writers, lesson.host_names) if sender.replicas[1:] else None
        )
        probe = None if responses.problems else KeyProbe(sender, _http(requests, responses), responses.writers)
        changes = learn_changes(probe, requests, lesson.examples, lesson.deletions)
    general = {"port": sender.port, **({"tls": True} if lesson.is_tls else {})}
    lines = _description_lines(general, requests, responses, changes, role)
    return LearnedDescription(
        "".join(f"{line}\n" for line in lines),
        [*_summary(requests, responses, changes, role)],
        responses.problems,
        has_delete="delete" in changes.by_function,
    )


def _http(requests: WorkingRequests, responses: LearnedResponses) -> dict[str, Any]:
    """Return the `http` section with the write, the read and their responses."""
    operations = {
        f: operation | {name: key.value for name, key in responses.keys_by_operation[f].items()}
        for f, operation in requests.http["operations"].items()
    }
    return {**requests.http, "refused": [refusal.value for refusal in responses.refused], "operations": operations}


def _description_lines(
    general: dict[str, Any],
    requests: WorkingRequests,
    responses: LearnedResponses,
    changes: LearnedChanges,
    role: LearnedRole | None,
) -> Iterator[str]:
    if role:
        yield _line(0, "leader_role", role.leader_role, role.evidence)
    yield "http:"
    yield from (_line(1, name, value) for name, value in general.items())
    candidates = [requests.write, *(change.candidate for change in changes.by_function.values())]
    if example := next((candidate.example for candidate in candidates if candidate.needs_strings), None):
        yield _line(1, "values", "strings", f"the example in line {example.line} sends a string")
    if responses.refused:
        yield "  refused:  # the outcome of such an operation is unknown"
        yield from (f"    - {as_flow_yaml(refusal.value)}{_comment(refusal.evidence)}" for refusal in responses.refused)
    yield "  operations:"
    for f, operation in requests.http["operations"].items():
        keys = responses.keys_by_operation[f]
        if f == "read":
            keys = _with_deleted_keys(keys, changes)
        yield from _operation_lines(f, responses.evidence_by_operation.get(f, ""), operation, keys)
    for f, change in changes.by_function.items():
        yield from _operation_lines(f, change.evidence, change.candidate.operation, change.keys)
    if role:
        yield _line(2, "role", role.operation)
    for problem in responses.problems:
        yield _comment(problem).lstrip()


def _operation_lines(f: str, evidence: str, request: dict[str, Any], keys: dict[str, LearnedKey]) -> Iterator[str]:
    yield f"    {f}:{_comment(evidence)}"
    yield from (_line(3, name, value) for name, value in request.items())
    yield from (_line(3, name, key.value, key.evidence) for name, key in keys.items())


def _with_deleted_keys(read_keys: dict[str, LearnedKey], changes: LearnedChanges) -> dict[str, LearnedKey]:
    """Return the keys of the read, with the responses for deleted keys under `missing`."""
    for deleted in (key for change in changes.by_function.values() for key in change.deleted):
        missing = read_keys.get("missing", LearnedKey([], ""))
        evidence = "; ".join(filter(None, [missing.evidence, f"after a delete, {deleted.evidence}"]))
        read_keys = {**read_keys, "missing": LearnedKey([*missing.value, deleted.value], evidence)}
    return read_keys


def _summary(
    requests: WorkingRequests, responses: LearnedResponses, changes: LearnedChanges, role: LearnedRole | None
) -> Iterator[str]:
    yield f"write        {requests.write.operation['request']}"
    yield f"read         {requests.read.operation['request']}"
    yield from (f"{f:<13}{change.candidate.operation['request']}" for f, change in changes.by_function.items())
    yield from (f"{f:<13}left out: {reason}" for f, reason in changes.left_out.items())
    read_keys = responses.keys_by_operation["read"]
    if missing := read_keys.get("missing") or read_keys.get("results"):
        yield f"missing key  {missing.evidence}"
    yield from (f"deleted key  {key.evidence}" for change in changes.by_function.values() for key in change.deleted)
    yield from (f"refusal      {refusal.evidence}" for refusal in responses.refused)
    yield f"leader       {role.evidence if role else 'no example shows it, so faults cannot target the leader'}"


def _line(depth: int, name: str, value: Any, evidence: str = "") -> str:
    return f"{'  ' * depth}{name}: {as_flow_yaml(value)}{_comment(evidence)}"


def _comment(text: str) -> str:
    return f"  # {visible(' '.join(text.split()))}" if text else ""
