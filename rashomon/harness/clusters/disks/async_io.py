"""Explains the exit of a program that needs asynchronous I/O, which some faults disable for the whole run."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from rashomon.common.fault_catalog import fault_traits
from rashomon.harness.clusters.call_connection import CallServers

_RECENT_SECONDS = 3.0
"""A program that keeps running for this long after a refused call is assumed to have fallen back to ordinary I/O."""


class AsyncIoLimits(NamedTuple):
    """The faults of a run that disable asynchronous I/O, as a campaign names them."""

    tracing: Sequence[str] = ()
    """The faults that need the undo log, which disables io_uring and Linux AIO."""
    intercepting: Sequence[str] = ()
    """The faults that need the call server, which disables io_uring."""

    @classmethod
    def of_faults(cls, faults: Collection[str], loses_power: bool, has_points: bool = False) -> AsyncIoLimits:
        tracing = [name for name in sorted(faults) if fault_traits(name).needs_sync_tracing]
        intercepting = [name for name in sorted(faults) if fault_traits(name).intercepts_disk_calls]
        intercepting += ["call"] if has_points else []
        return cls(["power: true", *tracing] if loses_power else tracing, intercepting)

    def hint(self, replica: str, server: CallServers) -> str:
        """Return text to append to the error of a replica that has just failed, or an empty string if none of its last
        system calls was refused.
        """
        seconds = server.request("refusal", replica=replica)
        if seconds is None or seconds >= _RECENT_SECONDS:
            return ""
        if self.tracing:
            return _describe("io_uring and Linux AIO are", self.tracing)
        return _describe("io_uring is", self.intercepting)


def _describe(interfaces: str, faults: Sequence[str]) -> str:
    names = " and ".join(f"`{name}`" for name in faults) or "the disk faults"
    return (
        f"; it tried asynchronous I/O, but {interfaces} disabled for {names}: configure the program to use ordinary I/O, "
        f"or test it without {names}"
    )
