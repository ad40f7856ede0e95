"""Translates the files of run directories from their earlier formats.

Format 2 of `run.yaml` renamed keys and values, also in `results.json` and the history. Keys that were added later need no
translation, because their defaults match the behavior of format 1. Format 3 dropped the switches with which `replay`
repeated the runs of earlier releases exactly.

Format 1 of `results.json` had a field for each count behind `held`, and a rule `leader hit`. It also names four other rules
that are now zeros. Their names need no translation, because the counts have kept them. Some facts of its findings are only in
their sentences.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from rashomon.checking.checkers.anomalies import IGNORED_ON_MISSING_KEY
from rashomon.checking.checkers.run.invariants import INVARIANTS_KEPT
from rashomon.checking.history import counts
from rashomon.checking.history.events import HARNESS, Event
from rashomon.harness.mappings import without_keys

_KEYS = {
    "cell": "case",
    "protocol": "system",
    "protocol.flaws": "bugs",
    "protocol.options.acknowledge": "replication",
    "protocol.options.suspect_seconds": "failure_timeout_seconds",
    "protocol.options.ship_seconds": "replication_interval_seconds",
    "nemesis.streams.*.moment": "trigger",
    "nemesis.streams.*.moment.what": "event",
    "nemesis.streams.*.moment.rest_seconds": "cooldown_seconds",
    "clients.processes": "concurrency",
    "explore.weather": "network",
    "explore.tempo": "timeouts",
    "explore.moments": "triggers",
    "explore.options.acknowledge": "replication",
    "explore.options.suspect_seconds": "failure_timeout_seconds",
    "explore.options.ship_seconds": "replication_interval_seconds",
    "script": "scenario",
    "script.cues": "order",
    "script.cues.*.what": "event",
    "faults.proved": "verified",
    "faults.unproved": "unverified",
}
"""Maps the path of a renamed key in `run.yaml` or `results.json` to its current name. `*` stands for any list item."""

_REPLICATION = {"all": "sync", "none": "async"}
_VALUES = {
    "machine": {"register": "write-once"},
    "workload.name": {"once": "write-once", "crossing": "causal"},
    "protocol.options.acknowledge": _REPLICATION,
    "explore.options.acknowledge.*": _REPLICATION,
    "explore.moments.partition.*": {"siege": "isolate-leader"},
    "nemesis.streams.*.moment.hits": {"doer": "replica"},
    "checks.checkers.*": {
        "bounds": "counter",
        "elements": "set",
        "holders": "lock",
        "marks": "mailbox",
        "script": "scenario",
        "totals": "queue",
    },
    "script.cues.*.what": {"ask": "invoke", "answer": "complete"},
}
"""Maps the path of a key in an old `run.yaml` to its renamed values, as `{old value: current value}`."""

ADDED_KEYS = frozenset({"stated", "allowed", "old_copies", "uneven_ms", "until_violation", "code"})
"""The keys of `run.yaml` that were added after format 1, and that old runs may therefore lack."""

_FORMER_SWITCHES = frozenset(
    {
        "aims_reads",
        "avoids_stopped_replicas",
        "combines_link_faults",
        "distinctive_values",
        "doubts_empty_deletes",
        "faults_follow_data",
        "probe_resends",
        "recognizes_refusals",
        "server_emulation",
        "verifies_recovery",
    }
)
"""The keys that format 3 has dropped. The behavior that they selected now follows from the other keys."""

_COUNT_BY_FIELD = {
    "faults": counts.FAULTS,
    "writes": counts.WRITES,
    "lasting_writes": counts.LASTING_WRITES,
    "lasting_deletes": counts.LASTING_DELETES,
    "missed_writes": counts.MISSED_WRITES,
    "written_bytes": counts.WRITTEN_BYTES,
}
_DAMAGED = (AttributeError, LookupError, TypeError, RecursionError)
_KINDS_THAT_NEEDED_LEADER = ("network", "pause", "crash", "restart")
_OTHER_KEY_SENTENCE = re.compile(
    r"A read returned a value that was written only to another key\.\n.*\n.* to (.*), not to "
)


def translate_spec(data: dict[str, Any], format: int) -> dict[str, Any]:
    """Translate the parsed content of a `run.yaml` from an earlier format to the current format."""
    renamed = _rename(data) if format == 1 else data
    return without_keys(renamed, _FORMER_SWITCHES)


def predates_recovery_evidence(data: dict[str, Any], format: int) -> bool:
    """Return whether the run with this `run.yaml` has recorded no evidence of its recovery, so that none can be required."""
    return format < 3 and not data.get("verifies_recovery")


def _rename(data: Any, path: str = "") -> Any:
    """Replace the keys and values that format 2 has renamed."""
    if isinstance(data, dict):
        paths = {key: f"{path}.{key}" if path else key for key in data}
        return {_KEYS.get(paths[key], key): _rename(value, paths[key]) for key, value in data.items()}
    if isinstance(data, list):
        return [_rename(item, f"{path}.*") for item in data]
    return _VALUES.get(path, {}).get(data, data) if isinstance(data, str) else data


def translate_event(event: Event) -> Event:
    """Translate a history event from format 1 to the current format. Only the events about invariants have changed."""
    if event.get("process") != HARNESS:
        return event
    if event.get("f") == "witness":
        return {**event, "f": INVARIANTS_KEPT}
    return {("invariant" if key == "law" else key): value for key, value in event.items()}


def translate_results(stored: dict[str, Any]) -> dict[str, Any]:
    """Translate the parsed content of a `results.json` to the current format. Damaged parts stay as they are."""
    if stored.get("format", 1) != 1:
        return stored
    if "cell" in stored:  # the run has format 1 too
        with suppress(*_DAMAGED):
            stored = _rename(stored)
    translated = dict(stored)
    for part in ("system", "workload"):
        with suppress(*_DAMAGED):
            translated[part] = _with_stated_options(stored[part], stored["case"])
    with suppress(*_DAMAGED):
        translated["guarantees"] = translate_counts(stored["guarantees"])
    with suppress(*_DAMAGED):
        translated["checks"] = [
            {**check, "findings": list(map(_with_facts, check.get("findings", ())))} for check in stored["checks"]
        ]
    return translated


def _with_stated_options(part: dict[str, Any], case: str) -> dict[str, Any]:
    """Add the options that the campaign has stated. In a run of format 1, only the name of the case shows them."""
    named = [option for option in part["options"] if f"({option}=" in case or f" {option}=" in case]
    return {**part, "stated": list(dict.fromkeys([*part.get("stated", ()), *named]))}


def _with_facts(finding: dict[str, Any]) -> dict[str, Any]:
    """Add the fields of a finding that only its sentence states."""
    sentence = finding.get("sentence", "")
    if IGNORED_ON_MISSING_KEY in sentence:
        return {**finding, "ignores_expected_value": True}
    if other_key := _OTHER_KEY_SENTENCE.match(sentence):
        return {"other_key": other_key[1], **finding}
    return finding


def current_failovers(statistics: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the `failovers` of the availability checker, or none if they do not name the replica that took over."""
    return [failover for failover in statistics.get("failovers", ()) if "replica" in failover]


def translate_counts(data: Any) -> Any:
    """Translate every `RunGuarantees` and `Counts` in results or a saved search. Raises `TypeError` and the like if one is
    damaged.
    """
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
