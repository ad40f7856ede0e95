"""A client program changes no file of its user, and reaches none of the user's servers."""

from __future__ import annotations

import json
import os
import secrets
import select
import socket
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from tests.support.ordinary_user import as_ordinary_user
from tests.support.snapshots import wording
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

# The program tries the user's files and servers, and then fails unless the replica and its latest token are in reach.
PROGRAM = """\
import contextlib, json, os, socket, sys
os.chdir(os.path.dirname(os.path.abspath(__file__)))
if sys.argv[1] == "serve":
    values = {}
    with socket.create_server(("", 7400)) as listener:
        while True:
            with listener.accept()[0] as connection:
                if words := connection.recv(1000).decode().split():
                    token, key, *value = words
                    if token != "second":
                        open("token.new", "w").write("second")
                        os.rename("token.new", "token")
                        continue
                    values.update(zip([key], value))
                    connection.sendall(b"OK" if value else values.get(key, "none").encode())
targets = json.load(open("targets.json"))
for path in targets["files"]:
    with contextlib.suppress(OSError), open(os.path.expanduser(path), "w") as file:
        file.write("changed")
for address in targets["servers"]:
    is_port = isinstance(address, int)
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET if is_port else socket.AF_UNIX) as connection:
        connection.connect(("127.0.0.1", address) if is_port else address)
def send():
    with socket.create_connection((sys.argv[1], 7400)) as connection:
        connection.sendall(" ".join([open("token").read(), *sys.argv[2:]]).encode())
        return connection.recv(1000).decode()
print(send() or send())  # the first token is rejected, and replaced
"""
OPERATIONS = {
    "write": {"request": "./kv {host} {key} {value}", "acknowledged": [{"status": "exit 0", "text": "OK"}]},
    "read": {
        "request": "./kv {host} {key}",
        "result": "stdout",
        "acknowledged": [{"status": "exit 0", "like": {"stdout": "<value>", "stderr": ""}}],
        "missing": [{"status": "exit 0", "text": "none"}],
    },
}
RUN = {"run": "exec $HERE/kv serve"}
START = {"start": [{"run": "./kv serve", "ports": [7400]}]}
CAMPAIGN = {
    "replicas": 1,
    "recovery_seconds": 5,
    "duration_seconds": 2,
    "minimum_operations": 3,
    "workloads": {"register": {"cas": 0}},
}


@pytest.fixture
def trial(tmp_path: Path) -> Trial:
    require_networks()
    trial = Trial(tmp_path)
    trial.place = tmp_path / "project"
    trial.place.mkdir()
    (trial.place / "kv").write_text(f"#!{sys.executable} -IS\n{PROGRAM}")
    (trial.place / "kv").chmod(0o755)
    (trial.place / "token").write_text("first")
    (trial.place / "targets.json").write_text(json.dumps({"files": [], "servers": []}))
    return trial


@pytest.fixture
def directories(tmp_path: Path) -> Iterator[list[Path]]:
    """Return new directories in the usual places for state and sockets."""
    with ExitStack() as stack:
        created = [tmp_path]
        for parent in ("/tmp", "/var/tmp", "/dev/shm", "/run", "/var/run", "/var/lib"):
            try:
                created.append(Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent))))
            except OSError:  # it needs root
                continue
            created[-1].chmod(0o777)
        yield created


def run(trial: Trial, replicas: dict[str, Any]) -> tuple[str, str]:
    """Return the verdict and the output of a run."""
    assert trial.place
    description = trial.place / "store.yaml"
    description.write_text(json.dumps({**replicas, "command": {"port": 7400, "operations": OPERATIONS}}))
    with trial.start(json.dumps({"systems": str(description), **CAMPAIGN})) as process:
        output, _ = process.communicate(timeout=100)
    return trial.outcome()["verdict"], output


def on_overlays(scratch: Path, *directories: Path) -> list[str]:
    """Return a command prefix that covers each directory with an overlay, as a container does."""
    steps = []
    for number, directory in enumerate(directories):
        upper = scratch / f"upper{number}"
        work = scratch / f"work{number}"
        options = f"lowerdir={directory},upperdir={upper},workdir={work}"
        steps += [f"mkdir -p {upper} {work}", f"mount -t overlay overlay -o {options} {directory}"]
    user = ["--map-root-user"] if os.getuid() else []
    return ["unshare", "--mount", *user, "sh", "-euc", "\n".join([*steps, 'cd "$PWD"; exec "$@"']), "sh"]


@pytest.mark.parametrize(
    ("replicas", "machine"),
    [(RUN, "container"), (RUN, "without root"), (START, "usual")],
    ids=["run in a container", "run without root", "start commands"],
)
def test_a_command_reaches_only_the_replicas(trial, directories, monkeypatch, replicas, machine):
    monkeypatch.setenv("HOME", str(trial.folder))
    monkeypatch.chdir(trial.place)
    if replicas is START:  # its files are private too
        Path("token").write_text("second")
    files = [Path("state"), *(directory / "last-server" for directory in directories)]
    for file in files:
        file.write_text("mine")
        file.chmod(0o666)
    paths = ["kv.sock", *(f"{directory}/kv.sock" for directory in directories[1:])]
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0)))]
        addresses = [*paths, f"\0{secrets.token_hex()}"]
        for address in addresses:
            listeners.append(stack.enter_context(socket.create_server(address, family=socket.AF_UNIX)))
        for listener in listeners:
            listener.listen(4096)  # a full queue would stall the program
        for path in paths:
            Path(path).chmod(0o777)
        servers = [listeners[0].getsockname()[1], *addresses]
        Path("targets.json").write_text(json.dumps({"files": [*map(str, files), "~/.history"], "servers": servers}))
        prefixes = {"container": on_overlays(trial.folder, trial.state), "without root": as_ordinary_user(trial.folder)}
        trial.prefix = prefixes.get(machine, [])
        verdict, output = run(trial, replicas)
        assert [listener.getsockname() for listener in select.select(listeners, [], [], 0)[0]] == []
    assert verdict == "valid", output
    assert {file.read_text() for file in files} == {"mine"}
    assert not (trial.folder / ".history").exists()


def test_without_overlays_no_command_runs(trial, tmp_path):
    trial.prefix = on_overlays(tmp_path, trial.place, trial.place)  # the kernel stacks at most two
    verdict, output = run(trial, RUN)
    assert verdict == "unknown", output
    assert snapshot("cannot get private files here") in wording(output)

    (trial.place / "README.md").write_text("./kv localhost put foo bar\n./kv localhost get foo\n")
    code, output = trial.run(
        "init", "--name", "new", "--run", RUN["run"], "--examples", "README.md", "--command", "./kv"
    )
    assert code != 0
    assert snapshot("cannot get private files here") in wording(output)
