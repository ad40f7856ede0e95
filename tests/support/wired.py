"""Determines whether this machine can give each replica a separate network namespace."""

from __future__ import annotations

import os
import subprocess
import sys
from functools import cache

import pytest

from rashomon.harness.clusters.call_connection import why_no_call_server
from rashomon.harness.clusters.disks.support import why_no_disk_errors
from rashomon.harness.clusters.used_files import why_no_tracing

_CODE = (
    "from rashomon.harness.clusters.networks.wire_process import why_no_namespaces; print(why_no_namespaces() or '')"
)


def require_networks(*prefix: str) -> None:
    """Skip the test where replicas can't have networks; fail in CI. `prefix` is put before the command that tries it."""
    reason = why_no_networks(*prefix)
    if reason and os.environ.get("CI") == "true":
        pytest.fail(
            f"tests of replicas with networks of their own are required here and can't run: {reason}", pytrace=False
        )
    if reason:
        pytest.skip(f"needs network namespaces with /dev/net/tun: {reason}")


def require_disk_errors() -> None:
    """Skip the test where writes can't be intercepted; fail in CI, unless the CPU or the kernel is the reason."""
    if reason := why_no_disk_errors():
        is_required = os.environ.get("CI") == "true" and not why_no_call_server(only_files=True)
        (pytest.fail if is_required else pytest.skip)(f"needs interception of system calls: {reason}")


def require_strace() -> None:
    """Skip the test where programs can't be traced; fail in CI."""
    if reason := why_no_tracing():
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(f"needs strace: {reason}")


@cache
def why_no_networks(*prefix: str) -> str:
    """Return the reason; empty if there is none."""
    command = [*prefix, sys.executable, "-c", _CODE]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout.strip()
