"""How campaigns name programs, and what they reject before a run."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.runs.known_commands import remember_command
from rashomon.harness.runs.replay import check_replayable, describe_changed_program, read_spec
from tests.simulation.simulator.programs.support import spec_of, write_program


def test_a_program_gets_the_defaults_of_maelstrom(tmp_path: Path) -> None:
    spec = spec_of(tmp_path, replicas=3)
    assert (spec.case, spec.cluster) == ("node.py, echo, none, seed 1", "simulated")
    assert spec.replica_names == tuple(spec.part_by_replica) == ("n0", "n1", "n2")
    assert (spec.clients.mode, spec.clients.timeout_seconds, spec.clients.attempts) == ("pinned", 5, 1)
    assert spec.cluster_kind.is_simulated


def test_replicas_can_be_named_and_can_be_many(tmp_path: Path) -> None:
    assert spec_of(tmp_path, names=["a", "b"]).replica_names == ("a", "b")
    assert spec_of(tmp_path, replicas=100).replica_names[-1] == "n99"


@pytest.mark.slow
def test_files_are_found_from_the_directory_of_the_campaign(tmp_path: Path) -> None:
    (tmp_path / "test").mkdir()
    arguments = ["node.py", "test", "./test", "--fast", 3, "x" * 5000]
    spec = spec_of(tmp_path, options={"bin": "sh", "args": arguments})
    assert Path(spec.system.command[0]).is_absolute() and Path(spec.system.command[0]).name == "sh"
    assert spec.system.command[1:] == [f"{tmp_path}/node.py", "test", f"{tmp_path}/test", "--fast", "3", "x" * 5000]


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({"faults": "clock", "options": {"clock": "real"}}, "reads this machine's clock: use the fault `pause`"),
        ({"faults": "disk-full"}, "can't be affected: use `pause` or `kill`"),
        ({"faults": {"kill": {"power": True}}}, "use a plain `kill`"),
        ({"faults": "packet-loss"}, "use `message-loss`, `duplicate` or `reorder`"),
        ({"faults": "leave"}, "has no membership changes"),
        ({"faults": {"kill": {"target": "leader"}}}, "has no leader"),
        ({"faults": {"kill": {"trigger": {"kind": "vote"}, "every_seconds": 3}}}, "exclude each other"),
        ({"workloads": "queue"}, "has no workload 'queue': use one of broadcast"),
        ({"cluster": "local"}, "use `cluster: simulated`"),
        ({"names": ["n1", "n1"]}, "two replicas are named 'n1'"),
        ({"names": ["n1"]}, "`names` lists 1 of 2 replicas"),
        ({"names": ["n1", "c1"]}, "the name of a service or a client"),
        ({"names": ["n1", "client"]}, "it is reserved"),
        ({"systems": "maelstrom"}, "needs a program"),
        ({"systems": {"maelstrom": {"bin": "node.py", "topology": "gird"}}}, "did you mean 'grid'"),
        ({"systems": "raft", "names": ["a", "b"]}, "remove `names`"),
        ({"systems": "raft", "replicas": 26}, "the limit is 25"),
    ],
)
def test_what_cannot_work_is_rejected_with_advice(tmp_path: Path, keys: dict[str, Any], expected: str) -> None:
    with pytest.raises(BadInput) as raised:
        spec_of(tmp_path, **keys)
    assert expected in str(raised.value)


@pytest.mark.parametrize(
    ("name", "text", "mode", "expected"),
    [
        ("other.py", None, 0, "does not exist"),
        ("other.py", "#!/bin/sh\n", 0o644, "is not executable: run `chmod +x"),
        ("other.js", "console.log(1)\n", 0o755, "has no shebang: add a first line such as `#!/usr/bin/env node`"),
        ("other.py", f"#!{sys.executable}\r\n", 0o755, "has Windows line endings (CRLF)"),
        ("other.py", "\ufeff#!/bin/sh\n", 0o755, "byte order mark"),
        ("other.py", "#!/usr/bin/env no-such-python\n", 0o755, "the interpreter 'no-such-python'"),
        ("main.go", "package main\n", 0o644, "is source code: compile it with `go build`"),
    ],
)
def test_a_file_that_cannot_be_executed_is_explained(
    tmp_path: Path, name: str, text: str | None, mode: int, expected: str
) -> None:
    if text is not None:
        write_program(tmp_path / name, text).chmod(mode)
    with pytest.raises(BadInput) as raised:
        parse_campaign({"systems": {"maelstrom": {"bin": f"./{name}"}}}, tmp_path / "campaign.yaml")
    assert expected in str(raised.value)


@pytest.mark.slow
def test_a_stored_run_cannot_choose_a_command_but_the_program_may_change(tmp_path: Path) -> None:
    spec = spec_of(tmp_path)
    spec.save(tmp_path / "run.yaml")
    with pytest.raises(BadInput, match="which you have not tested on this machine"):
        check_replayable(tmp_path, trust=False)
    check_replayable(tmp_path, trust=True)
    remember_command(spec.system.command)
    assert describe_changed_program(read_spec(tmp_path)) is None
    write_program(tmp_path / "node.py", "#!/bin/sh\n")
    check_replayable(tmp_path, trust=False)
    assert "has changed" in str(describe_changed_program(read_spec(tmp_path)))
