"""The edges of the dependency graph between transactions, stored as arrays.

    ww      write dependency: from the writer of a version to the writer of the next version
    wr      read dependency: from the writer of a version to a transaction that read it
    rw      anti-dependency: from a transaction that read a version to the writer of the next version
    session from each transaction to the next transaction of the same process
    time    from a transaction to the transactions that were called after it returned

The graph also has *helper nodes*, which reduce the number of edges. Connecting n readers of a list to m appends that
were never read would take n * m edges, but takes only n + m through a helper node. Real-time order is represented with
helper nodes too. An `onward` edge leads from a helper node to a transaction, and continues the rw edge that entered the
helper node.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from rashomon.checking.checkers.isolation.contradictions import latest_in_group
from rashomon.checking.checkers.isolation.lists import Lists
from rashomon.checking.checkers.isolation.models import ONWARD, RW, SESSION, TIME, WR, WW
from rashomon.checking.checkers.isolation.transactions import APPEND, NOWHERE, OK, Flags, Numbers, TransactionHistory
from rashomon.checking.checkers.limits import Budget, Stopped

_MAX_CHOICE_EDGES = 20_000_000
"""The maximum number of edges for unknown write orders. A larger search would not finish, however much memory it had."""
_BYTES_PER_CHOICE_EDGE = 250
"""The peak memory use per edge of an unknown write order, from creating the edge to the end of the search."""


class Times(NamedTuple):
    """The call and return times of all transactions. Only their relative order matters."""

    called: Numbers
    returned: Numbers
    """The return time of each transaction, or -1 if its outcome is unknown."""

    def ranks(self) -> Times:
        """Return the times replaced by their ranks, which are less than twice the number of transactions."""
        ranks = np.unique(np.concatenate([self.called, self.returned]), return_inverse=True)[1]
        return Times(ranks[: len(self.called)], np.where(self.returned < 0, -1, ranks[len(self.called) :]))


class Edges(NamedTuple):
    """A set of edges of the dependency graph, as parallel arrays with one entry per edge."""

    source: Numbers
    target: Numbers
    kind: Numbers
    step: Numbers
    """The index of the write step that causes each edge, or -1 if there is none.

    For a wr edge, this is the write that was read. For other edges, it is the write of the target transaction.
    """
    choice: Numbers
    """The choice that each edge depends on, or 0 if the edge always exists.

    A choice decides the order of two writes. Its two alternatives, called sides, are written as +n and -n.
    """

    @property
    def choice_count(self) -> int:
        """The highest number of a choice."""
        return int(np.abs(self.choice).max(initial=0))

    def flags_of_sides(self, sides: Numbers | list[int]) -> Flags:
        """Return an array that is true for the given sides of choices. Negative sides index from its end."""
        flags = np.zeros(2 * self.choice_count + 1, np.bool_)
        flags[sides] = True
        return flags

    def where(self, chosen: Flags | Numbers) -> Edges:
        """Return the edges that a mask or an array of indexes selects."""
        return Edges(*(column[chosen] for column in self))

    def successors(self, nodes: int) -> list[list[int]]:
        """Return the targets of the edges of each node."""
        after: list[list[int]] = [[] for _ in range(nodes)]
        for source, target in zip(self.source.tolist(), self.target.tolist(), strict=True):
            after[source].append(target)
        return after


def make_edges(
    source: Numbers, target: Numbers, kind: int, step: Numbers | int = NOWHERE, choice: Numbers | int = 0
) -> Edges:
    """Return edges of a single kind, from each `source` to the corresponding `target`."""
    columns = (np.broadcast_to(np.asarray(column, np.int64), source.shape) for column in (kind, step, choice))
    return Edges(source, target, *columns)


def concatenate(parts: list[Edges]) -> Edges:
    return Edges(*map(np.concatenate, zip(*parts, strict=True)))


def join(parts: list[Edges]) -> Edges:
    """Concatenate sets of edges, dropping self-loops."""
    joined = concatenate(parts)
    is_loop = joined.source == joined.target
    return joined.where(~is_loop) if is_loop.any() else joined


def expand_ranges(starts: Numbers, ends: Numbers) -> tuple[Numbers, Numbers]:
    """List the values in the half-open ranges from `starts` to `ends`.

    Returns two parallel arrays: the index of the range that each value belongs to, and the value. For the ranges [3, 5)
    and [7, 8), they are [0, 0, 1] and [3, 4, 7].
    """
    sizes = ends - starts
    index = np.repeat(np.arange(len(sizes)), sizes)
    return index, np.arange(len(index)) + (ends - np.cumsum(sizes))[index]


def reserve_choices(budget: Budget, pairs: int, edges: int) -> None:
    """Raise `Stopped` if `edges` edges for unknown write orders exceed the size limit or the memory limit.

    `pairs` is the number of unordered pairs of writes, and is used only in the error message.
    """
    hint = "make transactions read a key before they write it"
    if edges > _MAX_CHOICE_EDGES:
        raise Stopped("size", "too many writes have no known order", hint)
    if not budget.has_room(edges * _BYTES_PER_CHOICE_EDGE):
        raise Stopped(
            "memory",
            f"{pairs:,} pairs of writes have no known order, too many for the memory limit of {budget.limits.memory_mb} MB",
            f"{hint}, or raise the memory limit",
        )


def list_edges(lists: Lists, happened: Flags, nodes: int) -> tuple[Edges, int]:
    """Return the ww, wr and rw edges that lists imply between committed transactions, and the new number of nodes.

    `nodes` is the current number of nodes. New helper nodes are numbered from there.
    """
    history = lists.history
    key_of_step = lists.history.step_key
    known = np.flatnonzero((lists.writer != NOWHERE) & happened[lists.writer])
    """The indexes of the list elements whose writer is known and committed, in list order."""
    writer, key, step = lists.writer[known], lists.key[known], lists.step[known]
    follows = key[1:] == key[:-1]
    parts = [make_edges(writer[:-1][follows], writer[1:][follows], WW, step[1:][follows])]

    reads = np.flatnonzero(lists.is_read)
    reader = history.step_transaction[reads]
    reads, reader = reads[happened[reader]], reader[happened[reader]]
    after = np.searchsorted(known, lists.end_of_reads(reads))
    """For each read, the index in `known` of the first element that it did not see."""
    in_key = same_key(key, after - 1, key_of_step[reads])
    parts.append(make_edges(writer[after[in_key] - 1], reader[in_key], WR, step[after[in_key] - 1]))
    in_key = same_key(key, after, key_of_step[reads])
    parts.append(make_edges(reader[in_key], writer[after[in_key]], RW, step[after[in_key]]))

    # Appends that were never read come after all elements that were read.
    unread = np.flatnonzero((history.step_kind == APPEND) & (lists.element_of == NOWHERE))
    unread = unread[happened[history.step_transaction[unread]]]
    if unread.size:
        last = np.searchsorted(key, key_of_step[unread], side="right") - 1
        in_key = same_key(key, last, key_of_step[unread])
        parts.append(make_edges(writer[last[in_key]], history.step_transaction[unread][in_key], WW, unread[in_key]))
        reads_all = ~same_key(key, after, key_of_step[reads])
        more, nodes = _edges_to_unread_appends(history, reads[reads_all], unread, nodes)
        parts += more
    return join(parts), nodes


def same_key(key: Numbers, indexes: Numbers, wanted: Numbers) -> Flags:
    """Return, for each of the `indexes`, whether it is within bounds and the element there belongs to the wanted key."""
    if not len(key):
        return np.zeros(len(indexes), np.bool_)
    is_inside = (indexes >= 0) & (indexes < len(key))
    is_same: Flags = is_inside & (key[np.clip(indexes, 0, len(key) - 1)] == wanted)
    return is_same


def _edges_to_unread_appends(
    history: TransactionHistory, reads: Numbers, appends: Numbers, nodes: int
) -> tuple[list[Edges], int]:
    """Return rw edges from the reads of a key's longest list to the appends that were never read, and the new node
    count.

    A transaction can be both such a reader and such an appender, and must not get an edge to itself. Each key therefore
    has two helper nodes. The first leads from all readers to the appenders that are not readers. The second leads from
    the readers that are not appenders to the appenders that are readers.

    If several transactions are both reader and appender, consecutive pairs of them get direct edges in both directions,
    which is enough to form a cycle.
    """
    keys = len(history.key_names)
    codes_of_reads = history.step_transaction[reads] * keys + history.step_key[reads]
    codes_of_appends = history.step_transaction[appends] * keys + history.step_key[appends]
    reads, codes_of_reads = reads[np.unique(codes_of_reads, return_index=True)[1]], np.unique(codes_of_reads)
    has_read, has_appended = np.isin(codes_of_appends, codes_of_reads), np.isin(codes_of_reads, codes_of_appends)
    parts = []
    for of_readers, sources in ((False, reads), (True, reads[~has_appended])):
        targets = appends[has_read == of_readers]
        used, node_of = np.unique(history.step_key[targets], return_inverse=True)
        index = np.searchsorted(used, history.step_key[sources])
        is_used = same_key(used, index, history.step_key[sources])
        parts.append(make_edges(history.step_transaction[sources[is_used]], nodes + index[is_used], RW))
        parts.append(make_edges(nodes + node_of, history.step_transaction[targets], ONWARD, targets))
        nodes += len(used)
    both = appends[has_read]
    both = both[np.argsort(history.step_key[both], kind="stable")]
    follows = history.step_key[both][1:] == history.step_key[both][:-1]
    first, second = both[:-1][follows], both[1:][follows]
    for source, target in ((first, second), (second, first)):
        parts.append(make_edges(history.step_transaction[source], history.step_transaction[target], RW, target))
    return parts, nodes


def session_edges(history: TransactionHistory, happened: Flags) -> Edges:
    """Return the session edges. Each committed transaction gets an edge from the previous acknowledged transaction of
    its process.
    """
    present = np.flatnonzero(happened)
    present = present[np.lexsort((history.called[present], history.process[present]))]
    process = history.process[present]
    before = latest_in_group(process, history.outcome[present] == OK)[:-1]
    has_predecessor = (before != NOWHERE) & (process[1:] == process[:-1])
    return make_edges(present[before[has_predecessor]], present[1:][has_predecessor], SESSION)


def real_time_edges(times: Times, happened: Flags, nodes: int) -> tuple[Edges, int]:
    """Return the real-time edges, which use one helper node per return, and the new number of nodes."""
    done = np.flatnonzero(happened & (times.returned >= 0))
    done = done[np.argsort(times.returned[done], kind="stable")]
    own_node = nodes + np.arange(len(done))
    present = np.flatnonzero(happened)
    before = np.searchsorted(times.returned[done], times.called[present]) - 1
    has_predecessor = before >= 0
    parts = [
        make_edges(done, own_node, TIME),
        make_edges(own_node[:-1], own_node[1:], TIME),
        make_edges(nodes + before[has_predecessor], present[has_predecessor], TIME),
    ]
    return join(parts), nodes + len(done)


def undecided_orders(lists: Lists, nodes: Numbers, component: Numbers, choices: int, budget: Budget) -> Edges:
    """Return ww edges for both orders of each pair of unread appends to one key within a strongly connected component.

    `nodes` lists the transactions of a graph in ascending order, and `component` gives the component of each. `choices`
    is the number of choices that the graph already has. Raises `Stopped` if there are too many pairs.
    """
    history = lists.history
    unread = np.flatnonzero(history.last_steps(APPEND) & (lists.element_of == NOWHERE))
    unread = unread[np.isin(history.step_transaction[unread], nodes)]
    node = np.searchsorted(nodes, history.step_transaction[unread])
    group = history.step_key[unread] * len(component) + component[node]
    order = np.argsort(group, kind="stable")
    unread, node, group = unread[order], node[order], group[order]
    following, ends = np.arange(1, len(group) + 1), np.searchsorted(group, group, side="right")
    pairs = int((ends - following).sum())
    reserve_choices(budget, pairs, 2 * pairs)
    first, second = expand_ranges(following, ends)
    choice = choices + np.arange(1, pairs + 1)
    return join(
        [
            make_edges(node[first], node[second], WW, unread[second], choice),
            make_edges(node[second], node[first], WW, unread[first], -choice),
        ]
    )
