"""Runs the experiments on a cluster, and writes what they have shown as keys of a description."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from rashomon.harness.examples.curl import CurlExample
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


@dataclass
class LearnedDescription:
    text: str
    """The keys `http` and `leader_role` as YAML."""
    summary: list[str]
    """A line for each thing that was learned."""
    problems: list[str]
    """A sentence for each thing that could not be learned."""


def learn(lesson: Lesson) -> LearnedDescription:
    """Start the cluster, and learn its API. Raises `BadInput` if no example works, or `ClusterError`."""
    sender = ExampleSender(lesson.draft, lesson.likely_ports, lesson.may_use_any_port)
    with sender.started():
        requests = RequestSearch(sender, lesson.examples).run()
        responses = learn_responses(sender, requests)
        role = (
            learn_role(sender, lesson.examples, responses.writers, lesson.host_names) if sender.replicas[1:] else None
        )
    general = {"port": sender.port, **({"tls": True} if lesson.is_tls else {})}
    lines = _description_lines(general, requests, responses, role)
    return LearnedDescription(
        "".join(f"{line}\n" for line in lines), [*_summary(requests, responses, role)], responses.problems
    )


def _description_lines(
    general: dict[str, Any], requests: WorkingRequests, responses: LearnedResponses, role: LearnedRole | None
) -> Iterator[str]:
    if role:
        yield _line(0, "leader_role", role.leader_role, role.evidence)
    yield "http:"
    yield from (_line(1, name, value) for name, value in general.items())
    if requests.write.needs_strings:
        yield _line(1, "values", "strings", f"the example in line {requests.write.example.line} sends a string")
    if responses.refused:
        yield "  refused:  # the outcome of such an operation is unknown"
        yield from (f"    - {as_flow_yaml(refusal.value)}{_comment(refusal.evidence)}" for refusal in responses.refused)
    yield "  operations:"
    for f, operation in requests.http["operations"].items():
        yield f"    {f}:{_comment(responses.evidence_by_operation.get(f, ''))}"
        keys = {name: LearnedKey(value, "") for name, value in operation.items()} | responses.keys_by_operation[f]
        yield from (_line(3, name, key.value, key.evidence) for name, key in keys.items())
    if role:
        yield _line(2, "role", role.operation)
    for problem in responses.problems:
        yield _comment(problem).lstrip()


def _summary(requests: WorkingRequests, responses: LearnedResponses, role: LearnedRole | None) -> Iterator[str]:
    yield f"write        {requests.write.operation['request']}"
    yield f"read         {requests.read.operation['request']}"
    read_keys = responses.keys_by_operation["read"]
    if missing := read_keys.get("missing") or read_keys.get("results"):
        yield f"missing key  {missing.evidence}"
    yield from (f"refusal      {refusal.evidence}" for refusal in responses.refused)
    yield f"leader       {role.evidence if role else 'no example shows it, so faults cannot target the leader'}"


def _line(depth: int, name: str, value: Any, evidence: str = "") -> str:
    return f"{'  ' * depth}{name}: {as_flow_yaml(value)}{_comment(evidence)}"


def _comment(text: str) -> str:
    return f"  # {visible(' '.join(text.split()))}" if text else ""
