"""The variants in which a fault pattern is run: their clients, and the number and length of their faults.

    opening    30 clients     .========..             the first pattern, whose fault waits long for a failover
    short      10 clients     .====..                 one fault; patterns that can share a run have 30 clients
    light      10 clients     .====..====..           two short faults
    heavy      100 clients    ..============....      one long fault, during which the other replicas compact their logs
    contended  12 clients                             random episodes, with overlapping requests on one key
    quiet      30 clients                             random episodes, with so few writes that no replica needs a snapshot

All but the heavy runs have `skip_idle_time`, so their times are upper limits. The numbers of clients are upper limits too:
see `Learned`.
"""

from __future__ import annotations

import math
import random
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Literal

from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.traits import OptionsByName
from rashomon.harness.spec.clients import ClientsSpec
from rashomon.harness.workloads.stale_reads import looks_for_stale_reads
from rashomon.search.real.choice import RunChoice
from rashomon.search.real.playbook import FaultPattern
from rashomon.search.real.subject import Subject

# Programs are mostly prototypes, which are not written for throughput.
_LIGHT_PROGRAM_CLIENTS = {"concurrency": 10, "rate_per_second": 30}
_HEAVY_PROGRAM_CLIENTS = {"concurrency": 20, "rate_per_second": 100}
SHORT_SECONDS = (3, 8)
_LONG_SECONDS = (20, 26)
_BRIEF_SECONDS = 2  # a shorter outage is meant to end before a failover
_SAFE_FAILOVER_FACTOR = 1.5
_FAILOVER_MARGIN_SECONDS = 2

Variant = Literal["opening", "short", "light", "heavy", "contended", "quiet"]
_LIGHT_CLIENTS = {"concurrency": 10, "rate_per_second": 200}
_CLIENTS_BY_VARIANT = {
    "opening": {"concurrency": 30, "rate_per_second": 300},
    "heavy": {"concurrency": 100, "rate_per_second": 1000, "timeout_seconds": 5},
    "contended": {"concurrency": 12, "rate_per_second": 600},
    # A cut-off leader collects one pending write from each of its clients.
    "quiet": {"concurrency": 30, "rate_per_second": 40},
}


def clients_of(subject: Subject, variant: Variant) -> Mapping[str, Any]:
    """Return the campaign key `clients` of a variant."""
    if subject.cases[0].cluster_kind.runs_programs:
        return _HEAVY_PROGRAM_CLIENTS if variant == "heavy" else _LIGHT_PROGRAM_CLIENTS
    clients = _CLIENTS_BY_VARIANT.get(variant, _LIGHT_CLIENTS)
    if (client := subject.system.client_interface) is None:
        return clients
    return {**clients, **client.fitted_load({**ClientsSpec().model_dump(), **clients}, subject.cases[0].replicas)}


def with_readers(subject: Subject, choice: RunChoice, stated_options: dict[str, Any]) -> RunChoice:
    """Return the run with a dedicated reader and a writer for each replica, if it can show stale reads.

    If the campaign's `clients` leave no room for them, the workload keeps its own readers, which `mixed_keys` turns off.
    """
    simplest = replace(choice, faults=[], seed=1, seconds=1)  # most runs share it, so it is cached
    if subject.why_impossible(simplest):
        return choice
    case = subject.case(simplest)
    if case.replicas == 1 or not looks_for_stale_reads(case):
        return choice
    readers = {"concurrency": max(case.clients.concurrency, 2 * case.replicas), "dedicated_readers": True}
    if not case.clients.model_copy(update={**readers, **subject.stated_clients}).readers(case.replicas):
        choice = replace(choice, workload_options=stated_options)
    return subject.with_load(choice, **readers)


def fault_seconds(pattern: FaultPattern, variant: Variant, failover_seconds: float | None, rng: random.Random) -> int:
    """Choose how long the faults of a pattern last. In the first pass, only an outage waits for the system's timeouts."""
    shortest, longest = _LONG_SECONDS if variant in ("opening", "heavy") else SHORT_SECONDS
    if variant in ("light", "heavy"):
        return rng.randint(shortest, longest)
    if variant == "short" and failover_seconds:
        longest = min(longest, _beyond_failover(failover_seconds))
    lasting = [fault_traits(fault) for fault, options in pattern.faults.items() if "for_seconds" not in options]
    is_outage = any(traits.outage_phrase or traits.is_gradual or traits.category == "client" for traits in lasting)
    return longest if is_outage or len(pattern.faults) > 1 else SHORT_SECONDS[0]


def lasting_for_failover(fault: str, options: OptionsByName, seconds: float, failover_seconds: float | None) -> float:
    """Return the duration of a fault. If it is meant to cause a failover, it lasts long enough for that.

    Election timeouts are random, so a failover can take twice as long as the measured one.
    """
    may_hit_leader = options.get("target", options.get("from", "all")) not in ("all", "follower")
    is_outage = fault_traits(fault).outage_phrase is not None and seconds >= _BRIEF_SECONDS
    if failover_seconds and may_hit_leader and is_outage and seconds < _SAFE_FAILOVER_FACTOR * failover_seconds:
        return _beyond_failover(failover_seconds)
    return seconds


def _beyond_failover(failover_seconds: float) -> int:
    return math.ceil(2 * failover_seconds + _FAILOVER_MARGIN_SECONDS)
