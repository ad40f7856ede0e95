"""The level that a protocol declares decides which checks run, so a reworded declaration must keep its level."""

from __future__ import annotations

from rashomon.node.consistency import ConsistencyLevel
from rashomon.node.protocols import PROTOCOLS


def test_a_level_may_be_followed_by_any_text() -> None:
    assert ConsistencyLevel.parse("linearizable while clocks agree") is ConsistencyLevel.LINEARIZABLE
    assert ConsistencyLevel.parse("not linearizable") is None


def test_the_levels_of_the_built_in_protocols() -> None:
    levels = {name: ConsistencyLevel.parse(PROTOCOLS[name].consistency) for name in PROTOCOLS.paths}
    assert {name: level for name, level in levels.items() if level is not ConsistencyLevel.LINEARIZABLE} == {
        "cached": ConsistencyLevel.STRICTLY_SERIALIZABLE,
        "causal": ConsistencyLevel.CAUSAL,
        "partitioned": ConsistencyLevel.STRICTLY_SERIALIZABLE,
        "read-only-replicas": None,
    }
