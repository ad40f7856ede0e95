"""The guesses at what an operator does to restart a replica."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from rashomon.harness.systems.description import Description
from rashomon.harness.systems.start_lines.lines import FailedRestart
from rashomon.init.trials.restart_trial import possible_fixes


def first_fix(replicas: list[str], steps: list[str], error: str, exits: bool) -> list[str]:
    start = [{"run": run, "ports": [8000 + 10 * number, 8001 + 10 * number]} for number, run in enumerate(replicas)]
    description = Description.model_validate({"start": [*start, *steps], "client": "kv.py:Client"})
    failure = FailedRestart(after=["restart"], target="one", exits=exits, error=error)
    directories = dict.fromkeys(["n1", "n2", "n3"], Path("nowhere"))
    return next((fix.lines for fix in possible_fixes(description, failure, directories)), [])


@pytest.mark.parametrize(
    ("unseal", "expected"),
    [
        ("kv unseal -at :80{}0", "kv unseal -at :$PORT"),
        ("kv unseal 'host:80{}1'", "kv unseal 'host:'$PORT2''"),
    ],
)
def test_the_step_that_fits_the_error_gets_the_port_of_each_replica(unseal: str, expected: str) -> None:
    steps = ["kv init", "kv join :8010 :8000", unseal.format(1), "kv join :8020 :8000", unseal.format(2)]
    assert first_fix(["kv 1", "kv 2", "kv 3"], steps, "kv is sealed", False) == [f"after each start: {expected}"]


@pytest.mark.parametrize(
    ("replicas", "expected"),
    [
        (["kv --ui --found-new=yes --id 1", "kv --id 2"], ["restart n1: kv --ui --id 1"]),
        (["cd a && kv format && kv serve"], ["restart n1: cd a && kv serve"]),
        (["kv --id 1", "kv --id 2"], []),
    ],
)
def test_a_replica_that_exits_restarts_without_what_founds_the_cluster(
    replicas: list[str], expected: list[str]
) -> None:
    assert first_fix(replicas, ["kv status"], "error", True) == expected


def test_a_member_of_galera_restarts_at_its_recovered_position(tmp_path) -> None:
    server = tmp_path / "mysqld"
    server.write_text(
        '#!/bin/sh\ncase "$*" in\n'
        "*--wsrep-recover*) echo '[Note] WSREP: Recovered position: c664-ee8a:2833' >&2 ;;\n"
        '*) echo "$@" ;;\nesac\n'
    )
    server.chmod(0o755)
    first, _ = first_fix([f"{server} --datadir=a --wsrep-new-cluster", f"{server} --datadir=b"], [], "error", True)
    started = subprocess.check_output(["sh", "-c", first.removeprefix("restart n1: ")], cwd=tmp_path, text=True)
    assert started == "--datadir=a --wsrep-start-position=c664-ee8a:2833\n"


def test_every_member_of_galera_bootstraps_only_if_that_is_safe() -> None:
    first, second = first_fix(["mysqld --datadir=a --wsrep-new-cluster", "mysqld --datadir=b"], [], "error", True)
    assert first.startswith('restart n1: set -- --datadir=a; mysqld "$@"')
    assert second.endswith("$(grep -qs 'safe_to_bootstrap: 1' b/grastate.dat && echo --wsrep-new-cluster)")
