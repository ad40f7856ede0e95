"""Describes the load of this machine, so that a timeout on a slow machine is not blamed on a part of the cluster."""

from __future__ import annotations

import os

_OVERLOAD_PER_CPU = 3.0


def is_overloaded() -> bool:
    """Return whether, during the last minute, several processes were waiting for each CPU."""
    return os.getloadavg()[0] > _OVERLOAD_PER_CPU * (os.cpu_count() or 1)


def describe_load() -> str:
    return f"load average {os.getloadavg()[0]:.1f}, CPUs: {os.cpu_count() or 1}"
