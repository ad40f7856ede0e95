"""Lists the steps of a request at which a fault is tried, for flows and for the search of other workloads."""

from __future__ import annotations

from typing import Literal

from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import CLIENT


def steps_at_message(
    fault: str, sender: str, *, has_response: bool = True, is_commit: bool = False
) -> list[Literal["request", "response"]]:
    """Return the parts of an exchange at which a fault is tried.

    `reset` and `lose-response` each lose one part. Any other fault, such as `kill`, hits the sender while it waits for the
    response. At a commit, it also hits the sender before the message arrives, so that both outcomes are tested.
    """
    if lost_part := fault_traits(fault).loses_step:
        return [lost_part] if lost_part == "request" or has_response else []
    if sender == CLIENT:
        return []
    if not has_response:
        return ["request"]
    return ["response", "request"] if is_commit else ["response"]
