"""The replay of a shrunk run passes only if the changed program serves the operations that could show the bug."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.simulation.simulator.servers.support import PYTHON
from tests.simulation.simulator.servers.test_runs import execute, in_turn
from tests.support.snapshots import wording
from tests.support.typed_transactions import rashomon

pytestmark = pytest.mark.long

SERVER = """
import json, os, socket, time
with open("starts", "a") as file:
    restarts = file.tell()
    file.write("x")
began = time.time()
stored = json.load(open("data")) if os.path.exists("data") else {}
values = {} if FORGETS else dict(stored)
listener = socket.create_server(("", 8000))
while True:
    with listener.accept()[0] as connection:
        if not (request := connection.recv(9999).decode()):
            continue
        _, f, key, value = (request.split()[1] if "/ HTTP" not in request else "/read//0").split("/")
        if f == "read" and key in values:
            open("was read", "w").close()
        status = 500 if FAILS else 200
        if status == 200 and f != "read":
            values[key] = int(value) + (values.get(key, 0) if f == "add" else 0)
            with open("data", "w") as file:
                json.dump(values, file)
        body = json.dumps(values.get(key, json.loads(value)))
        connection.send(f"HTTP/1.0 {status} X\\r\\nContent-Length: {len(body)}\\r\\n\\r\\n{body}".encode())
"""


@pytest.mark.parametrize(("workload", "kills"), [("counter", 1), ("register", 2)])
def test_successes_before_the_fault_do_not_count(tmp_path: Path, monkeypatch, workload: str, kills: int) -> None:
    monkeypatch.chdir(tmp_path)
    restarted = f"restarts >= {kills}"
    buggy = f"{restarted} and os.path.exists('was read')"  # so the shrunk run keeps a read before the kill

    def write_server(forgets: str, fails: str) -> None:
        Path("server.py").write_text(SERVER.replace("FORGETS", forgets).replace("FAILS", fails))

    def replay(forgets: str, fails: str) -> str:
        write_server(forgets, fails)
        replayed = rashomon("replay", shrunk, "--json")
        (run,) = json.loads(replayed.stdout)["runs"]
        assert ("passes this run" in wording(replayed.stderr)) == (run["verdict"] == "valid")
        if "time" in fails:  # the added reads are part of the stored replay
            again = rashomon("replay", run["directory"]).output
            assert "history.jsonl is byte-identical" in again, again
        return run["verdict"]

    change, initial = ("add", "0") if workload == "counter" else ("write", "null")
    operations = {
        "read": {"request": f"GET /read/{{key}}/{initial}", "result": ""},
        change: {"request": f"POST /{change}/{{key}}/{{value}}"},
    }
    http = {"port": 8000, "operations": operations}
    description = {"run": f"exec {PYTHON} -S $HERE/server.py", "leader_role": None, "http": http}
    write_server(buggy, "False")
    faults = in_turn(*[{"kill": {"target": "n1"}}] * kills)
    assert execute(tmp_path, description, workloads=workload, replicas=1, **faults).verdict == "violation"
    shrunk = json.loads(rashomon("shrink", tmp_path / "run", "--json").stdout)["runs"][0]["directory"]

    expected = {
        (buggy, restarted): "unknown",
        (buggy, f"{restarted} and key in stored"): "unknown",
        (buggy, "not restarts and f != 'read'"): "unknown",
        (buggy, f"{restarted} and time.time() < began + 4"): "violation",
        ("False", f"{restarted} and time.time() < began + 4"): "valid",
        ("False", "False"): "valid",
    }
    assert {program: replay(*program) for program in expected} == expected
