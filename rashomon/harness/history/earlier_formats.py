"""Translates the counts behind `held` from format 1 of `results.json`, which formats 1 and 2 of saved searches contain too.

That format had a field for each count, and a rule `leader hit`. It also names four other rules that are now zeros. Their
names need no translation, because the counts have kept them.
"""

from __future__ import annotations

from typing import Any

from rashomon.harness.history import counts

_COUNT_BY_FIELD = {
    "faults": counts.FAULTS,
    "writes": counts.WRITES,
    "lasting_writes": counts.LASTING_WRITES,
    "lasting_deletes": counts.LASTING_DELETES,
    "missed_writes": counts.MISSED_WRITES,
    "written_bytes": counts.WRITTEN_BYTES,
}
_KINDS_THAT_NEEDED_LEADER = ("network", "pause", "crash", "restart")


def translate_counts(data: Any) -> Any:
    """Translate every `RunGuarantees` and `Counts` within stored JSON. Raises `TypeError` and the like if one is damaged."""
    if isinstance(data, list):
        return list(map(translate_counts, data))
    if not isinstance(data, dict):
        return data
    data = {key: translate_counts(value) for key, value in data.items()}
    if data.keys() >= {"leaders", "hits", "tests"}:
        _add_leader_hits(data)
    return {**data, "by_name": _counts_by_name(data)} if data.keys() >= _COUNT_BY_FIELD.keys() else data


def _counts_by_name(met: dict[str, Any]) -> dict[str, int]:
    events = [event for event in met["events"] if event != "transaction"]
    by_name = {name: met[field] for field, name in _COUNT_BY_FIELD.items() if met[field]}
    if met["faults"]:
        by_name[counts.RECENT_WRITES] = int(met["idle_seconds"] <= 0.5)
    if not {"restart", "upgrade"}.isdisjoint(met["fault_names"]):
        by_name[counts.TOTAL_OUTAGES] = int(not met["spared_replica"])
    if met["fault_names"] == ["disk-slow"]:
        by_name[counts.DISK_ERRORS] = 0
    if counts.ENQUEUE in events:
        by_name[counts.DEQUEUE] = 0
    if met["failed_exits"]:
        by_name[counts.CLEAN_EXITS] = 0
    return {**by_name, counts.EARLIER_RUNS: 1, **dict.fromkeys(events, 1)}


def _add_leader_hits(guarantees: dict[str, Any]) -> None:
    """Count the hits of the leader, which a rule used to demand. A `held` without counts has to yield instead."""
    for test in list(guarantees["tests"]) if guarantees["leaders"] else ():
        kind = test["faults"]
        is_unrecorded = kind == "restart" and not guarantees.get("met")  # version 0.5 did not record what it has hit
        if test["outcome"] != "held" or kind not in _KINDS_THAT_NEEDED_LEADER or is_unrecorded:
            continue
        was_hit = set(guarantees["hits"].get(kind, ())).issuperset(guarantees["leaders"])
        if test.get("met"):
            test["met"]["by_name"][counts.LEADER_HITS] = int(was_hit)
        elif not was_hit:
            guarantees["tests"].remove(test)
            guarantees["missed"].append({**test, "reason": counts.LEADER_HITS})
