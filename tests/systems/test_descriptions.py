"""The descriptions of the built-in systems agree with the manuals of those systems. The systems need not be installed."""

from __future__ import annotations

import json
import os
import subprocess
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, ExternalSystem
from rashomon.harness.systems.programs.http_operations import HttpOperations
from tests.support.snapshots import wording


def built_in(name: str) -> ExternalSystem:
    system = make_system(str(BUILTIN_SYSTEMS_DIRECTORY / f"{name}.yaml"), {})
    assert isinstance(system, ExternalSystem)
    return system


@pytest.mark.parametrize(("status", "role"), [(200, "active"), (429, "standby"), (473, "standby"), (474, "standby")])
def test_every_status_of_an_unsealed_vault_has_a_role(status: int, role: str) -> None:
    class Health(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(status)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Health) as server, closing(HttpOperations()) as client:
        client.options = {**json.loads(built_in("vault").client_command[-1]), "port": server.server_port}
        client.connect("127.0.0.1", 30)
        threading.Thread(target=server.handle_request).start()
        assert client.role() == role


@pytest.mark.parametrize("path", sorted(BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")), ids=lambda path: path.stem)
def test_no_program_that_a_replica_runs_is_configured_to_skip_syncs(path: Path) -> None:
    """Only `prepare` may do that, because a power loss treats its files as synced."""
    assert "no-sync" not in str(yaml.safe_load(path.read_text("utf-8"))["run"])


def test_patroni_syncs_new_data_directories_and_rewrites_its_access_rules(tmp_path: Path) -> None:
    """Patroni runs `initdb` and `pg_basebackup` after `prepare`, and never syncs `pg_hba.conf`."""
    variables = {"PATH": os.environ["PATH"], "ME": "n1", "synchronous": "false"}
    prepare = built_in("postgresql").description.prepare
    subprocess.run(["sh", "-euc", prepare], cwd=tmp_path, env=variables, check=True, capture_output=True)
    settings = yaml.safe_load((tmp_path / "patroni.yaml").read_text("utf-8"))
    assert "no-sync" not in [*settings["bootstrap"]["initdb"], *settings["postgresql"]["basebackup"]]
    assert snapshot("host all all all trust") in wording(settings["postgresql"]["pg_hba"])
