"""Which fields of a status can hold the role of the replica that has sent it."""

from __future__ import annotations

import pytest

from rashomon.init.trials.roles import _own_roles


@pytest.mark.parametrize(
    ("path", "other_path", "replicas", "is_own"),
    [
        ("stdout.0.leader", "stdout.0.name", 2, True),
        ("results.0.rows.0.leader", "results.0.rows.0.name", 3, True),
        ("0.leader", "1.leader", 3, False),
        ("peers.0.leader", "peers.0.name", 2, False),
    ],
)
def test_the_only_row_of_a_response_may_have_the_role(path: str, other_path: str, replicas: int, is_own: bool) -> None:
    fields = {f"n{number}": {path: number == 1, other_path: "a"} for number in range(1, replicas + 1)}
    assert ((path, "n1") in [field[:2] for field in _own_roles(fields)]) == is_own
