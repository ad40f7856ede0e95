"""Tests whether a Compose project can run directly on this machine, in the runner container (see `runner/`), or not at all."""

from __future__ import annotations

import hashlib
import os
import socket
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Literal, NamedTuple

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.capabilities import how_to_allow_namespaces
from rashomon.harness.clusters.hosts.docker.context import engine_address
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.hosts.docker.holder import PYTHON, machine_directories
from rashomon.harness.clusters.networks import wire_process
from rashomon.harness.clusters.records import state_directory, waiting_lock
from rashomon.harness.in_runner import engine_path, is_in_runner
from rashomon.harness.systems.compose.command import compose_command

CHOICE = "RASHOMON_RUNNER"
ADVICE = "start it, or install Docker"
_PROBE_SECONDS = 120.0
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
_PRINT_IDENTITY = (
    f"import os, sys; print(open('{_BOOT_ID}').read().strip(), *(os.stat(p).st_ino for p in sys.argv[1:]))"
)


class Placement(NamedTuple):
    where: Literal["direct", "runner", "nowhere"]
    reason: str = ""
    """For `runner`, a clause that says why it is needed. For `nowhere`, a message that says what to do."""


def compose_placement(directory: Path | None = None) -> Placement:
    """Return where the Compose project in `directory`, by default the current one, would run. This starts no test."""
    if is_in_runner():
        return Placement("direct")
    if (choice := os.environ.get(CHOICE, "")) not in ("", "always", "never"):
        return Placement("nowhere", f"{CHOICE} is {choice!r}: set it to `always` or `never`, or unset it")
    try:
        with open_engine() as engine:
            obstacle, fix = (f"{CHOICE} is `always`", "") if choice == "always" else _obstacle(engine)
            if not obstacle:
                compose_command()
                return Placement("direct")
            if choice == "never":
                advice = f"unset {CHOICE} to use the runner container, or {fix}"
                return Placement("nowhere", f"a Compose project cannot run directly, because {obstacle}: {advice}")
            directory = directory or Path.cwd()
            if not _has_passed(engine, directory, lambda: _sees_new_file(engine, directory)):
                return Placement("nowhere", describe_unshared(directory))
            return Placement("runner", obstacle)
    except (ClusterError, OSError) as error:
        return Placement("nowhere", str(error))


def require_direct_placement(directory: Path) -> None:
    """Raise `ClusterError` unless this process can start the Compose project in `directory`."""
    where, reason = compose_placement(directory)
    if where == "runner":
        reason = (
            f"a Python program cannot drive this Compose project, because {reason}: use a campaign file, which runs in "
            "the runner container"
        )
    if reason:
        raise ClusterError(reason)


def describe_unshared(path: Path) -> str:
    return (
        f"{engine_address().name} does not see {path}: move it into a directory that the engine shares, such as your home "
        "directory, or add it to the engine's shared directories. An engine on another host cannot be used"
    )


def open_engine() -> Engine:
    """Connect to the engine. If nothing listens on its Unix socket, the Docker SDK would leak a socket, and the
    `ResourceWarning` would fail an unrelated test, so the socket is tried first.
    """
    address = engine_address()
    if address.socket_path:
        with socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(_PROBE_SECONDS)
            try:
                probe.connect(address.socket_path)
            except PermissionError as error:
                fix = "run `sudo usermod -aG docker $USER`, and log in again"
                raise ClusterError(f"you are not allowed to use {address.name}: {fix}") from error
            except OSError as error:
                raise ClusterError(f"{address.name} does not respond ({error.strerror or error}): {ADVICE}") from error
    return Engine(ADVICE)


def _obstacle(engine: Engine) -> tuple[str, str]:
    """Return why a project cannot run directly, and how to change that. Both are empty if it can."""
    if sys.platform != "linux" or not _has_passed(engine, PYTHON[0], lambda: _runs_our_python(engine)):
        return "the Docker engine does not share this machine's kernel and files", "run Rashomon where the engine runs"
    if reason := wire_process.why_no_namespaces():
        return f"this machine does not allow network namespaces ({reason})", how_to_allow_namespaces()
    return "", ""


def _has_passed(engine: Engine, subject: object, probe: Callable[[], bool]) -> bool:
    """Run a probe, unless it has passed for this engine and subject before. A probe needs a container, which is slow."""
    facts = [engine.facts.get(key) for key in ("Name", "DockerRootDir", "ServerVersion", "KernelVersion")]
    key = repr([engine_address(), os.environ.get("DOCKER_HOST"), facts, subject, PACKAGE_DIRECTORY])
    passed = state_directory() / f"probe-{hashlib.sha256(key.encode()).hexdigest()[:16]}"
    with waiting_lock("probe", "testing the Docker engine", _PROBE_SECONDS):
        if not passed.exists() and probe():
            passed.touch()
    return passed.exists()


def _runs_our_python(engine: Engine) -> bool:
    """Return whether a container can do what the holder of a network does: run our Python, on our kernel and files."""
    with tempfile.NamedTemporaryFile(dir=state_directory()) as new, suppress(ClusterError):
        paths = [new.name, __file__]
        output = engine.probe([*machine_directories(), new.name], [PYTHON[0], "-I", "-c", _PRINT_IDENTITY, *paths])
        return output.split() == [_BOOT_ID.read_text("ascii").strip(), *(str(Path(p).stat().st_ino) for p in paths)]
    return False


def _sees_new_file(engine: Engine, directory: Path) -> bool:
    """Return whether the engine finds a file that we have just written. Another host may have the directory too."""
    with ExitStack() as stack:
        path = str(directory)
        with suppress(OSError):  # the directory may be read-only
            path = stack.enter_context(tempfile.NamedTemporaryFile(dir=directory, prefix=".rashomon-")).name
        return engine.sees(engine_path(path, engine.own_mounts))
