"""Strongly connected components, compared with the transitive closure."""

from __future__ import annotations

import numpy as np
import pytest

from rashomon.checking.checkers.isolation.components import components
from tests.support.tiers import first_is_fast


@pytest.mark.slow
@pytest.mark.parametrize("seed", first_is_fast(range(4)))
def test_two_nodes_share_a_component_only_if_each_reaches_the_other(seed: int) -> None:
    rng = np.random.default_rng(seed)
    for _ in range(200):
        nodes = int(rng.integers(1, 25))
        source, target = rng.integers(nodes, size=(2, rng.integers(3 * nodes)))  # with loops and repeated edges
        reaches = np.eye(nodes, dtype=bool)
        reaches[source, target] = True
        reaches = np.linalg.matrix_power(reaches, nodes)
        component = components(source, target, nodes)
        assert np.array_equal(component[:, None] == component, reaches & reaches.T)
        assert set(component) == set(range(component.max() + 1))
        assert (component[source] >= component[target]).all()


@pytest.mark.long
def test_a_long_path_needs_no_recursion() -> None:
    nodes = np.arange(50_000, dtype=np.int32)  # the product of two such numbers does not fit into 32 bits
    assert np.array_equal(components(nodes[:-1], nodes[1:], len(nodes)), nodes[::-1])
    assert not components(nodes, np.roll(nodes, -1), len(nodes)).any()


def test_a_graph_without_nodes_has_no_components() -> None:
    assert components(np.zeros(0, np.int64), np.zeros(0, np.int64), 0).tolist() == []
