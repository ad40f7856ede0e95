"""Defines the runner container for a project, and starts it.

Commands with the same image and mounts share one runner, so that they see each other's processes, and so that a cluster
of `rashomon up` outlives its command. The runner stops when it has been idle (see `agent.py`).
"""

from __future__ import annotations

import hashlib
import json
import os
import platform
import shutil
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from docker.types import Mount

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.context import engine_address
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.placement import describe_unshared, open_engine
from rashomon.harness.in_runner import FACTS, engine_path
from rashomon.harness.runner import agent
from rashomon.harness.runner.image import PYTHON, Say, ensure_image, run_docker
from rashomon.harness.runner.needs import Needs
from rashomon.harness.systems.compose.system import ComposeSystem

AGENT = (PYTHON, "-P", "-m", agent.__name__)
_START_SECONDS = 15.0


@dataclass(frozen=True)
class Runner:
    """The definition of a runner. It has no secrets, because `docker inspect` shows all of it."""

    name: str
    image: str
    mounts: dict[str, str]
    """The engine's path for each of the user's files and directories, which the runner has at their usual paths."""

    def start(self) -> None:
        """Start the container, unless it is running. Raises `ClusterError`."""
        with open_engine() as engine:
            if engine.is_running(self.name):
                return
            volume = f"rashomon-runner-{os.getuid()}"
            facts = {
                "image": self.image,
                "platform": engine.platform,
                "sources": {**engine.own_mounts, agent.STATE: engine.create_volume(volume)},
            }
            binds = {**self.mounts, agent.SOCKET: _socket_for_containers(engine)}
            settings = {
                "image": self.image,
                "entrypoint": [*AGENT, "wait"],
                "user": "0",
                "environment": {FACTS: json.dumps(facts)},
                "mounts": [Mount(agent.STATE, volume), *(Mount(*paths, type="bind") for paths in binds.items())],
                # Network namespaces for the clients need these capabilities, and AppArmor's profile forbids their mounts.
                "cap_add": list(agent.CAPABILITIES),
                "devices": ["/dev/net/tun"],
                "security_opt": ["apparmor=unconfined", "label=disable"],
                "userns_mode": "host",
            }
            deadline = time.monotonic() + _START_SECONDS
            try:
                while not engine.start_named(self.name, **settings):
                    if time.monotonic() > deadline:
                        raise ClusterError(
                            f"the container {self.name} does not start: remove it with `docker rm --force`"
                        )
                    time.sleep(0.1)
            except ClusterError:
                if unshared := next((path for path, source in self.mounts.items() if not engine.sees(source)), None):
                    raise ClusterError(describe_unshared(Path(unshared))) from None
                raise


def prepare_runner(
    systems: Sequence[ComposeSystem], directories: Iterable[Path], reason: str, say: Say, pulls: bool
) -> Runner:
    """Return the runner for these projects, and get the images that it needs. It also mounts `directories`."""
    if shutil.which("docker") is None:
        raise ClusterError("the runner container needs the command `docker`: install Docker's client")
    say(f"using a runner container, which gets the Docker engine's socket, because {reason}")
    needs = Needs(systems)
    paths = {Path.cwd(), *needs.paths, *directories}
    paths = {form for path in paths for form in (Path(os.path.normpath(path.absolute())), path.resolve())} - {Path("/")}
    for path in (outermost := sorted(path for path in paths if paths.isdisjoint(path.parents))):
        if not path.exists():  # the directory for the results
            path.mkdir(parents=True, exist_ok=True)
    with open_engine() as engine:
        image = ensure_image(engine, needs.packages, say)
        for missing in sorted(name for name in needs.images if pulls and engine.image_config(name) is None):
            run_docker(["pull", missing], say)  # the test reports a failure
        mounts = {str(path): engine_path(str(path.resolve()), engine.own_mounts) for path in outermost}
    # A directory that was replaced has another inode, and an old runner would still have the old directory.
    identity = [os.getuid(), image, mounts, [path.stat().st_ino for path in outermost]]
    return Runner(f"rashomon-runner-{hashlib.sha256(repr(identity).encode()).hexdigest()[:12]}", image, mounts)


def _socket_for_containers(engine: Engine) -> str:
    """Return the engine's own path of its socket. A virtual machine may see the socket that it offers to its host, but
    cannot connect to it. On our kernel, the usual path may belong to another engine.
    """
    paths = [engine_path(engine_address().socket_path, engine.own_mounts), agent.SOCKET]
    if engine.facts.get("KernelVersion") != platform.release():
        paths.reverse()
    return next((path for path in paths if path and engine.sees(path)), agent.SOCKET)
