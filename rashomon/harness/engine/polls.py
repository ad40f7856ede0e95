"""Identifies the polls among the messages of an idle application."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from rashomon.checking.history.operations import grouped
from rashomon.faults.cluster import Link
from rashomon.harness.clusters.executables.exchanges import MAX_EXCHANGES
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange

_MIN_SPAN_SECONDS = 0.45
"""A statement is a poll if it is sent again after this time. Work that is left from the startup comes once, or in a burst."""

MessageKind = tuple[Link, int]
"""The link and the shape of a message."""


class IdleMessage(NamedTuple):
    """A statement that the idle application has sent on one link."""

    last: SeenExchange
    is_poll: bool
    longest_pause: float
    """In seconds, or 0 if the statement was sent only once."""
    per_second: float


def group_idle_messages(seen: Sequence[SeenExchange]) -> dict[MessageKind, IdleMessage]:
    exchanges_by_kind = grouped(seen, lambda exchange: (exchange.link, exchange.statement.shape))
    min_span = _MIN_SPAN_SECONDS
    if len(seen) >= MAX_EXCHANGES:  # a busy loop has filled the list early
        min_span = min(min_span, seen[-1].seconds / 2)
    messages = {}
    for kind, exchanges in exchanges_by_kind.items():
        pauses = [later.seconds - earlier.seconds for earlier, later in pairwise(exchanges)]
        span = sum(pauses)
        per_second = len(pauses) / span if span else 0.0
        messages[kind] = IdleMessage(exchanges[-1], span >= min_span, max(pauses, default=0.0), per_second)
    return messages
