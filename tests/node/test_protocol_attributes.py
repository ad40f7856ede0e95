"""The attributes and methods that users set or override in their subclasses of `Protocol`."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon.node.protocol_checks import class_problem
from rashomon.node.protocols.raft import Raft


@pytest.mark.parametrize(
    ("attribute", "value"),
    [("background_messages", None), ("message_templates", ["ack"]), ("message_templates", {"ack": None})],
)
def test_a_value_that_would_break_the_report_is_rejected(attribute: str, value: Any) -> None:
    problem = class_problem(type("Mine", (Raft,), {attribute: value}))
    assert problem is not None and f"`{attribute}` must be" in problem


@pytest.mark.parametrize(
    ("attribute", "value"),
    [("background_messages", ["ping"]), ("message_templates", None), ("message_templates", {"ack": ["ack"]})],
)
def test_a_harmless_value_is_accepted(attribute: str, value: Any) -> None:
    assert class_problem(type("Mine", (Raft,), {attribute: value})) is None


@pytest.mark.parametrize("method", ["_draw_disk_number", "_is_change_open", "_may_stand"])
def test_a_method_that_seeded_bugs_override_keeps_its_name(method: str) -> None:
    """After a rename, a user's bug that overrides the old name would silently have no effect."""
    assert callable(getattr(Raft, method))
