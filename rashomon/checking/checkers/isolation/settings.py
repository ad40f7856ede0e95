"""Maps the isolation setting of a database to the level that its transactions are checked against."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.history.values import show

_GUARANTEED_LEVELS: Final = {
    "read-uncommitted": "read-uncommitted",
    "read-committed": "read-committed",
    "repeatable-read": "read-committed",
    "snapshot": "snapshot-isolation",
    "serializable": "serializable",
}
"""The level that is required for each database setting, unless the system description overrides it under `levels`."""


class LevelOfSetting(NamedTuple):
    level: str
    """The name of the required isolation level, or an empty string if the setting is not recognized."""
    reason: str
    """The reason for requiring this level, as a clause that follows "because" in the output."""


def level_of_setting(setting: str, levels: Mapping[str, str]) -> LevelOfSetting:
    """Return the isolation level for a database setting such as `REPEATABLE READ`.

    `levels` is the mapping from settings to levels in the system description. It takes precedence over the defaults.
    """
    name = _normalize(setting)
    option = f"the system's option `isolation` is {show(setting)}"
    for known, level in levels.items():
        if _normalize(known) == name:
            return LevelOfSetting(level, f"{option}, and `levels` in the system description maps that value to {level}")
    if name == "repeatable-read":
        advice = "this setting differs between databases, so set a stronger level under `levels` in the description"
        return LevelOfSetting(_GUARANTEED_LEVELS[name], f"{option}, which is treated as read-committed: {advice}")
    return LevelOfSetting(_GUARANTEED_LEVELS.get(name, name if name in MODEL_OF else ""), option)


def _normalize(setting: str) -> str:
    """Return one spelling for `REPEATABLE READ`, `REPEATABLE-READ`, `repeatable_read` and `RepeatableRead`."""
    return re.sub(r"[\s_-]+|(?<=[a-z])(?=[A-Z])", "-", setting.strip()).lower()
