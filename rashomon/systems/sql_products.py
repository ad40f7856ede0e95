"""What the manuals of SQL databases promise at each isolation level. `rashomon init` writes the result to `levels`.

A promise is the strongest level of the checker that the manual guarantees for plain reads and updates.
"""

from __future__ import annotations

from collections.abc import Callable

_UNKNOWN = {"read committed": "read-committed", "repeatable read": "read-committed", "serializable": "serializable"}
"""What the names of the levels promise in every database. Requiring less would let a broken database pass."""
_POSTGRESQL = {
    "read committed": "read-committed",
    "repeatable read": "snapshot-isolation",
    "serializable": "serializable",
}
"""Read uncommitted is only another name for read committed. CockroachDB and YugabyteDB promise at least as much."""
_INNODB = {
    "read uncommitted": "read-uncommitted",
    "read committed": "read-committed",
    "repeatable read": "read-committed",  # an UPDATE sees the latest row, and not that of the snapshot
    "serializable": "serializable",
}
_TIDB = {level: _INNODB[level] for level in ("read committed", "repeatable read")}
"""With `tidb_skip_isolation_level_check`, TiDB accepts the other levels, but does not provide them."""
_SNAPSHOTS = {"repeatable read": "snapshot-isolation"}
_OTHER_POSTGRESQL_PRODUCTS = {"CockroachDB": "CockroachDB", "-YB-": "YugabyteDB"}


def promises_of(scheme: str, value_of: Callable[[str], str], has_several_writers: bool) -> tuple[str, dict[str, str]]:
    """Return the name of a product, which is empty if it is unknown, and its promise for each level.

    `value_of` evaluates an expression on the server, and returns an empty string for NULL and after an error.
    """
    version = value_of("version()")
    if scheme == "postgresql":
        if names := [name for mark, name in _OTHER_POSTGRESQL_PRODUCTS.items() if mark in version]:
            return names[0], _POSTGRESQL
        # An extension that lets several servers write has its own rules.
        is_plain = version.startswith("PostgreSQL") and not has_several_writers
        return ("PostgreSQL", _POSTGRESQL) if is_plain else ("", _UNKNOWN)
    if "TiDB" in version:  # in the pessimistic mode, an UPDATE behaves as in InnoDB
        is_optimistic = value_of("@@tidb_txn_mode") == "optimistic"
        retries_commits = value_of("@@tidb_disable_txn_auto_retry") in ("0", "OFF")  # which can lose updates
        return "TiDB", _TIDB | (_SNAPSHOTS if is_optimistic and not retries_commits else {})
    if not value_of("@@innodb_page_size") or value_of("@@default_storage_engine") != "InnoDB":
        return "", _UNKNOWN
    is_group = bool(value_of("@@group_replication_group_name"))
    detects_conflicts = value_of("@@wsrep_on") in ("1", "ON") or is_group
    if has_several_writers and not detects_conflicts:  # asynchronous replication in both directions
        return "", _UNKNOWN
    levels = _INNODB | (_SNAPSHOTS if value_of("@@innodb_snapshot_isolation") == "1" else {})
    # With EVENTUAL, a new primary takes transactions while it still applies those of the old one, as if both were writers.
    has_early_failover = is_group and value_of("@@group_replication_consistency") in ("", "EVENTUAL")
    if has_several_writers or has_early_failover:  # Galera and Group Replication do not replicate the locks of reads
        levels["serializable"] = "read-committed"
    return "MariaDB" if "MariaDB" in version else "MySQL", levels
