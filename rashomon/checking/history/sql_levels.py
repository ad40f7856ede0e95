"""The isolation levels and the roles of SQL servers, and the keys by which the transactions of one run use different levels.

A key such as `x0_3@rr` is used only at repeatable read. The transactions of each level therefore form a history of their own.
"""

from __future__ import annotations

from typing import Final

PRIMARY: Final = "primary"
STANDBY: Final = "standby"
_SUFFIX_BY_LEVEL: Final = {
    "read uncommitted": "@ru",
    "read committed": "@rc",
    "repeatable read": "@rr",
    "serializable": "@s",
}
_LEVEL_BY_SUFFIX: Final = {suffix: level for level, suffix in _SUFFIX_BY_LEVEL.items()}
SQL_LEVELS: Final = tuple(_SUFFIX_BY_LEVEL)
"""From the weakest to the strongest."""


def key_at_level(key: str, level: str) -> str:
    """Return the key for the transactions of a level, or `key` itself if `level` is empty."""
    return key + _SUFFIX_BY_LEVEL.get(level, "")


def level_of_key(key: str) -> str:
    """Return the level that a key names, or an empty string."""
    return _LEVEL_BY_SUFFIX.get(key[key.rfind("@") :], "")


def level_on_standby(level: str) -> str:
    """PostgreSQL's standbys reject serializable, and its locking reads would stall the replication of MySQL."""
    return "repeatable read" if level == "serializable" else level
