"""Skips the tests of clock jumps on machines that do not support them."""

from __future__ import annotations

import os
import platform

import pytest

from rashomon.harness.clusters.shifted_clocks import why_no_clock_shifts


def require_clock_shifts() -> None:
    """Skip the test, or fail it in CI on x86-64, where a failing probe means that the call server is broken."""
    if reason := why_no_clock_shifts():
        is_required = os.environ.get("CI") and (platform.system(), platform.machine()) == ("Linux", "x86_64")
        (pytest.fail if is_required else pytest.skip)(f"needs interception of system calls: {reason}")
