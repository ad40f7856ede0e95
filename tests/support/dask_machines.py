"""A Dask cluster in a private network. Each worker has its own network namespace, and cannot see the results."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

from rashomon.harness.clusters.process_ids import ProcessId, find_marked
from tests.support.trial import Trial, ended
from tests.support.waiting import wait_for

_DASK = str(Path(sys.executable).with_name("dask"))
_HOST = "10.88.0.1"
SCHEDULER = f"tcp://{_HOST}:8786"
LIMIT_SECONDS = 200


class Machine(NamedTuple):
    worker: subprocess.Popen[str]
    state: Path

    def clusters(self) -> list[Path]:
        return list(self.state.glob("rashomon-*/records/*"))

    def descendants(self) -> list[ProcessId]:
        return [process for process in find_marked(f"MACHINE={self.state}") if process.pid != self.worker.pid]


class DaskMachines(ExitStack):
    def start_scheduler(self, trial: Trial) -> None:
        """Start the scheduler, and move the later commands of `trial` into its network."""
        if not shutil.which("ip") or subprocess.run(["unshare", "--net", "true"], check=False).returncode:
            pytest.skip("needs root and iproute2")
        self._trial = trial
        self._workers = 0
        trial.results.mkdir()
        self._hub = self._start(
            "scheduler",
            f"ip address add {_HOST} dev lo; exec {_DASK} scheduler --host {_HOST} --no-dashboard",
            "Scheduler at",
        ).worker.pid
        trial.prefix = ["nsenter", f"--net=/proc/{self._hub}/ns/net"]

    def add_worker(self, setup: str = "") -> Machine:
        """Start a worker with one thread. `setup` is a shell command that may change its mounts."""
        self._workers += 1
        name, network = f"worker{self._workers}", f"10.88.{self._workers}"
        at_hub = shlex.join(self._trial.prefix)
        script = f"""
            ip link add eth0 type veth peer name {name} netns {self._hub}
            {at_hub} ip address add {network}.1/24 dev {name}
            {at_hub} ip link set {name} up
            ip address add {network}.2/24 dev eth0
            ip link set eth0 up
            ip route add {_HOST} via {network}.1
            mount -t tmpfs -o ro none {self._trial.results}
            {setup}
            export PYTHONHASHSEED=6640  # as the nanny would
            exec {_DASK} worker {SCHEDULER} --host {network}.2 --nthreads 1 --no-nanny --no-dashboard
        """
        return self._start(name, script, "Registered to")

    def _start(self, name: str, script: str, ready: str) -> Machine:
        state = self._trial.folder / name
        state.mkdir()
        log = state / "dask.log"
        command = ["unshare", "--net", "--mount", "sh", "-ec", f"ip link set lo up\n{script}"]
        environment = {**os.environ, "TMPDIR": str(state), "MACHINE": str(state)}
        with log.open("w") as file:
            process = subprocess.Popen(command, stderr=file, env=environment, cwd=state, text=True)
        self.enter_context(ended(process))
        wait_for(lambda: ready in log.read_text() or process.poll() is not None, LIMIT_SECONDS)
        assert process.poll() is None, log.read_text()
        return Machine(process, state)
