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

from rashomon.common.errors import BadInput
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.executables.http_operations import HttpOperations
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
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


@pytest.mark.slow
def test_patroni_syncs_new_data_directories_and_rewrites_its_access_rules(tmp_path: Path) -> None:
    """Patroni runs `initdb` and `pg_basebackup` after `prepare`, and never syncs `pg_hba.conf`."""
    variables = {"PATH": os.environ["PATH"], "ME": "n1", "synchronous": "false"}
    prepare = built_in("postgresql").description.prepare
    subprocess.run(["sh", "-euc", prepare], cwd=tmp_path, env=variables, check=True, capture_output=True)
    settings = yaml.safe_load((tmp_path / "patroni.yaml").read_text("utf-8"))
    assert "no-sync" not in [*settings["bootstrap"]["initdb"], *settings["postgresql"]["basebackup"]]
    assert snapshot("host all all all trust") in wording(settings["postgresql"]["pg_hba"])


def described(directory: Path, **keys: object) -> ExternalSystem:
    (directory / "client.py").write_text("class Client:\n    def connect(self, host, timeout): ...\n")
    (directory / "mine.yaml").write_text(json.dumps({"run": "exec server", "client": "client.py:Client", **keys}))
    system = make_system(str(directory / "mine.yaml"))
    assert isinstance(system, ExternalSystem)
    return system


def test_options_may_be_named_like_methods_of_pydantic(tmp_path: Path) -> None:
    options = dict.fromkeys(["schema", "json", "copy", "dict", "validate", "model_path"], "public")
    system = described(tmp_path, options=options)
    assert system.with_options({"schema": "other"}).option_variables == {**options, "schema": "other"}


@pytest.mark.parametrize("name", ["_hidden", "model_config", "model_dump_path", "Config"])
def test_a_reserved_name_of_an_option_is_rejected(tmp_path: Path, name: str) -> None:
    with pytest.raises(BadInput, match=f"the name '{name}' is reserved"):
        described(tmp_path, options={name: 1})


@pytest.mark.parametrize(
    ("run", "is_embedded"),
    [
        ("exec sleep infinity", True),
        ("# no server\nsleep 1d  # long enough\n", True),
        ("server & exec sleep infinity", False),
        ({"server": "exec server", "helper": "exec sleep infinity"}, False),
    ],
)
def test_a_database_is_embedded_if_its_replica_only_waits(tmp_path: Path, run: object, is_embedded: bool) -> None:
    assert described(tmp_path, run=run).traits.is_embedded == is_embedded


@pytest.mark.parametrize(("stated", "variable"), [("a", '["a"]'), (["a", "b"], '["a", "b"]')])
def test_an_option_with_a_list_also_takes_one_value(tmp_path, stated, variable):
    http = "{port: 80, operations: {read: {request: 'GET /{key}', result: ''}}}"
    (tmp_path / "store.yaml").write_text(f"run: server\noptions: {{bug: []}}\nhttp: {http}")
    system = load_external_system(str(tmp_path / "store.yaml"), {"bug": stated})
    assert system.option_variables == {"bug": variable}
