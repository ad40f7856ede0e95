"""Builds the dependency graph for an isolation level from the edges of lists, registers, sessions and real time."""

from __future__ import annotations

from dataclasses import replace
from functools import cached_property

import numpy as np

from rashomon.checking.checkers.isolation.components import components
from rashomon.checking.checkers.isolation.edges import (
    Edges,
    Times,
    join,
    list_edges,
    real_time_edges,
    session_edges,
    undecided_orders,
)
from rashomon.checking.checkers.isolation.graphs import BYTES_PER_COPIED_EDGE, Graph
from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.models import (
    ANY,
    CAUSAL,
    LEVELS,
    ORDER_KINDS,
    READ_ATOMIC,
    SESSION,
    IsolationModel,
)
from rashomon.checking.checkers.isolation.registers import Registers
from rashomon.checking.checkers.isolation.transactions import INFO, NOWHERE, OK, Flags
from rashomon.checking.checkers.isolation.versions import VersionOrders
from rashomon.checking.checkers.isolation.visibility import Visibility, find_reads, register_edges
from rashomon.checking.checkers.limits import Budget

FIRST_WITH_CHOICES = CAUSAL + 1
"""The index in `LEVELS` of the weakest isolation level that needs a search for the order of writes.

Weaker levels ignore rw edges, so writes without a known order can always be ordered without creating a cycle.
"""
_BYTES_PER_STEP = 100


class Dependencies:
    """Builds and caches the graphs of one history. Every method raises `Stopped` if a graph would exceed the memory limit."""

    def __init__(self, lists: Lists, registers: Registers, budget: Budget) -> None:
        self._history = lists.history
        self._lists = lists
        self._registers = registers
        self._budget = budget
        self._graph_by_level: dict[int, Graph] = {}
        self._visibility_by_order: dict[int, Visibility] = {}

    @cached_property
    def versions(self) -> VersionOrders:
        """The known version orders of the registers."""
        return VersionOrders(self._registers, self._happened(FIRST_WITH_CHOICES), self._budget)

    def known(self, model: IsolationModel) -> Graph:
        """Return the graph of the edges that hold in every order of the writes."""
        level = READ_ATOMIC if model.level == CAUSAL else min(model.level, FIRST_WITH_CHOICES)
        if level not in self._graph_by_level:
            history = self._history
            times = Times(history.called, history.returned) if history.has_times else None
            self._graph_by_level[level] = self._build(level, True, times, [])
        return self._graph_by_level[level].with_order(model.order)

    def visibility(self, model: IsolationModel) -> Visibility:
        """Return the `Visibility` checker for read atomic and causal consistency, with the model's session or real-time
        edges.
        """
        if model.order not in self._visibility_by_order:
            reads = find_reads(self._lists, self._registers, self._happened(READ_ATOMIC))
            self._visibility_by_order[model.order] = Visibility(self.known(model), self._lists, reads, self._budget)
        return self._visibility_by_order[model.order]

    def with_choices(self, model: IsolationModel, times: Times | None, prunes: bool) -> Graph:
        """Return the dependency graph with edges for both orders of each pair of writes whose order is unknown.

        `times` are the real times if the model includes real-time order, and otherwise assumed times or None. If
        `prunes` is true, the orders that follow from the times become fixed edges instead of choices.
        """
        if self.versions.unordered_pairs:
            choices = self.versions.choices(times if prunes else None)
            graph = self._build(FIRST_WITH_CHOICES, SESSION in ORDER_KINDS[model.order], times, [choices])
        else:
            graph = self.known(model)
        # If the level forbids all cycles, any topological order is a valid order of the appends that were never read.
        if not len(graph.nodes) or LEVELS[model.level].cycles == ANY:
            return graph
        edges = graph.edges
        component = components(edges.source, edges.target, len(graph.nodes))
        transactions = graph.nodes[: graph.transactions]
        appends = undecided_orders(self._lists, transactions, component, edges.choice_count, self._budget)
        return replace(graph, edges=join([edges, appends]))

    def _happened(self, level: int) -> Flags:
        """Return whether each transaction is known to have committed.

        A transaction with an unknown outcome has committed if one of its writes was read, unless the level allows
        aborted reads.
        """
        happened: Flags = self._history.outcome == OK
        if level:
            writers = self._lists.writer
            sources = self._registers.source
            seen = np.append(writers[writers != NOWHERE], self._history.step_transaction[sources[sources != NOWHERE]])
            happened[seen[self._history.outcome[seen] == INFO]] = True
        return happened

    def _build(self, level: int, has_sessions: bool, times: Times | None, extra: list[Edges]) -> Graph:
        history = self._history
        happened = self._happened(level)
        nodes = self.versions.nodes if level == FIRST_WITH_CHOICES else len(history)
        self._budget.reserve((len(history.step_kind) + len(history)) * _BYTES_PER_STEP)
        edges, nodes = list_edges(self._lists, happened, nodes)
        parts = [edges, session_edges(history, happened)] if has_sessions else [edges]
        parts.append(self._registers.known_orders(happened))
        parts.append(self._registers.read_edges(happened) if level else self._registers.observed_overwrites(happened))
        if level == FIRST_WITH_CHOICES:
            parts += [self.versions.known, *extra]
        if level == READ_ATOMIC:
            reads = find_reads(self._lists, self._registers, happened)
            edges, nodes = register_edges(self._registers, reads, happened, nodes)
            parts.append(edges)
        if times is not None:
            edges, nodes = real_time_edges(times, happened, nodes)
            parts.append(edges)
        self._budget.reserve(sum(len(part.source) for part in parts) * BYTES_PER_COPIED_EDGE)
        edges = join(parts)
        parts.clear()
        return Graph.from_edges(history, self._budget, edges, nodes)
