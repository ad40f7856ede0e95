"""Finds the keys of a system description that have no effect next to its other keys."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from rashomon.harness.systems.description import Description
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.flows import FlowSettings
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.harness.text import no_effect
from rashomon.harness.yaml_document import KeyPath

_OWN_VARIABLES = ("ME", "REPLICAS", "COUNT", "MEMBERS", "STATE", "HERE", "PYTHON")
"""The variables of scripts that take precedence over an option with the same name."""


class IgnoredKey(NamedTuple):
    """A key of a description that has no effect."""

    place: KeyPath
    reason: str
    """The rest of the sentence "`key` has no effect", including what to do."""

    def __str__(self) -> str:
        return no_effect(".".join(map(str, self.place)), self.reason)


def ignored_keys(description: Description) -> Iterator[IgnoredKey]:
    """Yield each key that the description sets in vain."""
    for key in ("prepare", "user") if description.kinds else ():
        if getattr(description, key) and all(getattr(kind, key) for kind in description.kinds.values()):
            yield IgnoredKey((key,), f"because every kind has its own `{key}`: remove it")
    if description.levels and "isolation" not in description.options and not description.sql:
        yield IgnoredKey(("levels",), "without the option `isolation`: add that to `options`, or remove it")
    if description.cache_seconds and not description.converges:
        yield IgnoredKey(("cache_seconds",), "with `converges: false`: remove one of the two")
    yield from _ignored_options(description)
    if description.http is not None:
        yield from _ignored_in_http(description.http)


def _ignored_options(description: Description) -> Iterator[IgnoredKey]:
    """Yield the options that reach nothing. Whether a program or a client class reads an option cannot be known."""
    http = description.http
    used = (
        placeholders_in(http.headers).union(*(request.placeholders for request in http.requests())) if http else set()
    )
    for name in description.options:
        if name in used or name == "isolation":
            continue
        if http and description.addresses:
            yield IgnoredKey(("options", name), f"because no request has the placeholder {{{name}}}: remove it")
        elif name in _OWN_VARIABLES and (description.run or description.kinds):
            yield IgnoredKey(("options", name), f"on scripts, because Rashomon sets ${name} itself: rename it")


def _ignored_in_http(http: HttpDescription) -> Iterator[IgnoredKey]:
    if http.values != "json" and not http.operations:
        yield IgnoredKey(("http", "values"), "without `operations`: remove it")
    yield from _ignored_logins(http)
    for name, flow in http.flows.items():
        yield from _ignored_in_flow(flow, ("http", "flows", name))
    if http.recording is not None:
        yield from _ignored_in_flow(http.recording, ("http", "recording"))


def _ignored_logins(http: HttpDescription) -> Iterator[IgnoredKey]:
    steps = [step for flow in http.flows.values() for _, step in flow.steps() if isinstance(step, HttpRequest)]
    users = {request.user for request in (*http.operation_requests, *steps)}
    for number, step in enumerate(http.login):
        if step.user not in users:
            sender = f"has `as: {step.user}`" if step.user else "is without `as`"
            reason = f"because no request in `operations` or `flows` {sender}: remove this step"
            yield IgnoredKey(("http", "login", number), reason)


def _ignored_in_flow(flow: FlowSettings, place: KeyPath) -> Iterator[IgnoredKey]:
    for number, finding in enumerate(flow.accept):
        if finding.by and finding.pairs:
            yield IgnoredKey((*place, "accept", number, "by"), "next to `pairs`, since a race has no fault: remove it")
