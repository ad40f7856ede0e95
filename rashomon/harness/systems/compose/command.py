"""Finds the Compose program, and reads its error output. Short commands import this module, so it imports little."""

from __future__ import annotations

import re
import shutil
import subprocess
from functools import cache

from rashomon.faults.cluster import ClusterError


def compose_error(output: str) -> str:
    """Return the part of Compose's error output that best explains its failure."""
    if invalid := re.search(r"(?m)^.* is invalid because:(\n.+)+", output):  # general advice follows this paragraph
        heading, *reasons = invalid[0].splitlines()
        return f"{heading} {'; '.join(reasons)}"
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    lines = [line for line in lines if not line.startswith("Encountered errors")]  # the last line of docker-compose
    errors = [line for line in lines if "error" in line.lower() or "denied" in line.lower()] or lines
    return errors[-1] if errors else "no error message was printed"


@cache
def compose_command() -> tuple[str, ...]:
    if shutil.which("docker"):
        probe = subprocess.run(["docker", "compose", "version"], capture_output=True, timeout=30, check=False)
        if probe.returncode == 0:
            return ("docker", "compose")
    if shutil.which("docker-compose"):
        return ("docker-compose",)
    raise ClusterError("neither `docker compose` nor `docker-compose` is installed: install Docker Compose")
