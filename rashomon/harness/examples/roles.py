"""Finds out whether the response to an example shows which replica is the leader."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from rashomon.faults.parallel import in_parallel
from rashomon.harness.examples.candidates import Candidate, status_candidates
from rashomon.harness.examples.curl import CurlExample
from rashomon.harness.examples.requests_search import is_valid
from rashomon.harness.examples.sender import ExampleSender
from rashomon.harness.systems.http.observed import ObservedResponse

_LEADER = re.compile(r"(?i)(state)?_?(leader|master|primary)")
_ABOUT_LEADER = re.compile(r"(?i)lead|master|primary")
_IP_ADDRESS = re.compile(r"(?!127\.|0\.)\b\d+\.\d+\.\d+\.\d+")


@dataclass
class LearnedRole:
    operation: dict[str, Any]
    leader_role: Any
    evidence: str


@dataclass
class _RoleField:
    path: str
    leader: str
    leader_role: Any


def learn_role(
    sender: ExampleSender, examples: Sequence[CurlExample], writers: Sequence[str], host_names: Sequence[str]
) -> LearnedRole | None:
    """Return the first request that singles out one of the `writers` as the leader, or None.

    `host_names` has the names by which the replicas know each other, unless these are `n1`, `n2`, and so on.
    """
    for candidate in filter(is_valid, status_candidates(examples)):
        responses = _ask_all(sender, candidate)
        if len(responses) < len(sender.replicas):
            continue
        fields = {replica: response.fields for replica, response in responses.items()}
        for found in (*_own_roles(fields), *_leader_names(fields, host_names)):
            if found.leader in writers:
                response = responses[found.leader]
                # The body may be plain text.
                text = {"result_text": "{value}"} if isinstance(response.body, str) else {}
                operation = {**candidate.operation, "result": found.path, **text}
                return LearnedRole(operation, found.leader_role, f"{found.leader}: {response.about(found.path)}")
    return None


def _ask_all(sender: ExampleSender, candidate: Candidate) -> dict[str, ObservedResponse]:
    http = {"operations": {"role": candidate.operation}}
    attempts = in_parallel(lambda replica: sender.send(replica, http, "role"), sender.replicas)
    return {
        attempt.replica: attempt.response for attempt in attempts if attempt.response and attempt.outcome.type == "ok"
    }


def _columns(fields: Mapping[str, Mapping[str, Any]]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield each path that all replicas have, with its values by replica. Elements of arrays describe other replicas."""
    for path in next(iter(fields.values())):
        if all(path in own for own in fields.values()) and not any(map(str.isdecimal, path.split("."))):
            values = {replica: own[path] for replica, own in fields.items()}
            yield (
                path,
                {replica: value.strip() if isinstance(value, str) else value for replica, value in values.items()},
            )


def _own_roles(fields: Mapping[str, Mapping[str, Any]]) -> Iterator[_RoleField]:
    """Yield the fields in which exactly one replica says that it leads."""
    for path, values in _columns(fields):
        leaders = [
            replica
            for replica, value in values.items()
            if _LEADER.fullmatch(str(value)) or (value is True and (not path or _ABOUT_LEADER.search(path)))
        ]
        if len(leaders) == 1:
            yield _RoleField(path, leaders[0], values[leaders[0]])


def _leader_names(fields: Mapping[str, Mapping[str, Any]], host_names: Sequence[str]) -> Iterator[_RoleField]:
    """Yield the fields in which all replicas name the same leader, if the replicas' own names are known."""
    replicas = list(fields)
    columns = dict(_columns(fields))
    for path, values in columns.items():
        named = values[replicas[0]]
        if (path and not _ABOUT_LEADER.search(path)) or any(value != named for value in values.values()):
            continue
        if type(named) not in (str, int) or _IP_ADDRESS.search(str(named)):  # the next cluster has other addresses
            continue
        own_names = [list(own.values()) for own in columns.values() if _are_names(list(own.values()))]
        for names in (replicas, host_names):
            for name in names:
                pattern = rf"\b{re.escape(name)}\b"
                if re.search(pattern, str(named)):
                    own_names.append([re.sub(pattern, other, str(named)) for other in names])
        for names in (names for names in own_names if named in names):
            template = str(names[0]).replace(replicas[0], "$ME")
            is_regular = [template.replace("$ME", replica) for replica in replicas] == names
            yield _RoleField(path, replicas[names.index(named)], template if is_regular else names)


def _are_names(values: Sequence[Any]) -> bool:
    """Return whether values differ only in a short number, so that they are probably the same at the next start."""
    is_plain = all(type(value) in (str, int) for value in values)
    forms = {re.sub(r"\d{1,5}", "0", str(value)) for value in values}
    return is_plain and len(set(values)) == len(values) and len(forms) == 1 and "00" not in forms.pop()
