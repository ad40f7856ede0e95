"""Every key of a system description has an effect or is rejected.

A key has an effect if changing it changes what the system hands to the cluster, the clients or the checkers. A new key fails
`test_the_examples_have_every_key` until it is in `OPTIONAL`, `HTTP` or `COMMAND`, and the other tests until `observe` shows its effect.
"""

from __future__ import annotations

import copy
import inspect
import json
import os
from collections.abc import Iterator
from contextlib import nullcontext
from functools import partial
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any, get_args
from unittest.mock import patch

import pytest
from inline_snapshot import snapshot
from pydantic import BaseModel

from rashomon.common.errors import BadInput
from rashomon.faults.scripts import ScriptResult
from rashomon.flows.har.reader import recording_of
from rashomon.flows.phases import _plan
from rashomon.flows.workload import FlowsOptions
from rashomon.harness.campaign.load import campaign_entries, parse_campaign
from rashomon.harness.campaign.unsent_operations import describe_unsent_operations
from rashomon.harness.clusters.hosts.compose_services import Services
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.engine.assertions import fails_now, run_command
from rashomon.harness.spec.clients import ClientsSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system, reject_ignored_keys
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.promotion_commands import command_of, fences_old_primary
from rashomon.harness.systems.start_lines.scripts import LineScript
from rashomon.harness.workloads.register import Register
from rashomon.simulation.maelstrom.system import MaelstromOptions

KeyPath = tuple[str | int, ...]

STARTS: dict[str, dict[str, Any]] = {
    "run": {"run": "server"},
    "kinds": {
        "kinds": {
            "store": {"run": "store", "prepare": "format", "user": "store", "replicas": 2},
            "arbiter": {"run": "arbiter", "clients": False},
        }
    },
    "compose": {"compose": "services.yml", "replicas": ["api"], "outside_hosts": ["db.example.com"]},
    "addresses": {"addresses": ["db1"]},
    "start": {
        "start": [
            {"run": "server", "ports": [80, 81], "late_ports": [81], "restart": "server --join"},
            {"run": "join", "files_of": "n1"},
            {"run": "kv --daemon", "starts": "n1", "background": True},
            {"run": "registry", "shared_ports": [90]},
        ],
        "data_paths": ["data"],
        "env_file": "variables",
        "passwords": {"RASHOMON_PASSWORD": "start.txt:1:9"},
        "open_input": True,
        "after_each_start": "unseal",
        "start_together": True,
        "failed_restart": {"after": ["kill"], "target": "one", "exits": True, "error": "sealed"},
    },
}
OPERATIONS = {"role": {"request": "GET /role", "result": ""}, "read": {"request": "GET /{key}", "result": ""}}
CLIENTS: dict[str, dict[str, Any]] = {
    "client": {"client": "client.py:Client"},
    "http": {"http": {"port": 80, "operations": OPERATIONS}},
}
OPTIONAL: dict[str, Any] = {
    "description": "A store.",
    "version": "store --version",
    "measured": {"start_seconds": 1, "restart_seconds": 2, "failover_seconds": 3, "copies": 1},
    "setup": "make certificates",
    "prepare": "init",
    "assemble": "join",
    "ready": "status",
    "recover": "rejoin",
    "assertions": {"empty": {"run": "count", "service": "n2", "output": "0", "retry": False}},
    "maintenance": {"compact": {"run": "compact", "service": "n2", "weight": 2.0}},
    "record_name": "order",
    "survives": ["clock"],
    "user": "nobody",
    "python": "/usr/bin/python3",
    "leader_role": "primary",
    "consistency": "linearizable",
    "converges": False,
    "may_stay_away": True,
    "cache_seconds": 5.0,
    "options": {"isolation": "strong"},
    "levels": {"strong": "serializable"},
    "ready_seconds": 7.0,
}
SYMPTOM = {"guarantee": "replicas recover", "anomaly": "replica crashed", "workload": "set", "faults": ["crash"]}
SYMPTOM |= {"were_all_down": True, "cause": "restart", "cause_rule": "none", "error": "exit code 1"}
ACCEPT = [
    {"finding": "bug.yaml", "symptoms": [SYMPTOM], "reason": "known"},
    {"lost_before": "takeover", "within_seconds": 1, "reason": "known"},
    {"lost_after": "takeover", "within_seconds": 1, "acknowledged": False, "reason": "known"},
    {"in_memory": ["n1"], "reason": "known"},
    {"stale_seconds": 1, "reason": "known"},
    {"failed_start": "lock file is empty", "file": "pid", "reason": "known"},
    {"isolation": "serializable", "statements": ["delete"], "reason": "known"},
]
DEPENDENT: list[dict[str, Any]] = [
    CLIENTS["http"] | {"maintenance": {"compact": {"request": "POST /compact", "body": 1}}},
    CLIENTS["client"] | {"maintenance": {"compact": {"call": "compact"}}},
    CLIENTS["client"] | {"options": {"entries": 1000}, "search_options": {"entries": 5}},
    CLIENTS["client"] | {"delivery": "at-least-once"},
    CLIENTS["http"] | {"role_port": 81},
    CLIENTS["client"] | {"promote": "promote", "rejoin": {"n1": "follow"}, "fences_old_primary": True},
]
"""Keys that need other keys."""
MONITORED: dict[str, Any] = {
    "start": [{"run": "server", "ports": [80]}, {"run": "monitor", "ports": [81]}],
    "leader_role": "$ME",
    "role_from": ["n2"],
    "without_clients": ["n2"],
}
_FLOW_SETTINGS = {"ignore": ["etag"], "quiet_seconds": 1.0, "fail_on_errors": True}
_UPLOADS = {"photo": {"path": "cat.png", "filename": "a.png", "type": "image/x"}, "note": {"content": "text"}}
_SAVED = {"a": {"path": "a"}, "b": {"header": "B"}, "c": {"cookie": "c", "regex": "(.)"}}
_RESPONSE = {"status": 200, "body": {"ok": False}, "text": "sorry", "location": "/error"}
HTTP: dict[str, Any] = {
    "port": 80,
    "tls": True,
    "headers": {"Host": "shop"},
    "not_done": [409],
    "setup": [{"request": "PUT /table"}],
    "values": "strings",
    "keys": "numbers",
    "learned": True,
    "refused": [_RESPONSE],
    "login": [{"request": "POST /login", "as": "ann", "form": {"name": "ann"}, "save": _SAVED}],
    "operations": {
        "one": {"request": "PUT /1", "as": "ann", "body": {"a": 1}, "headers": {"A": "1"}, "results": {"404": None}},
        "six": {
            "request": "GET /6",
            "result": "",
            "result_text": "v{value}",
            "result_base64": True,
            "refused": [{"like": "sorry"}],
            "missing": [_RESPONSE],
            "acknowledged": [_RESPONSE],
        },
        "write": {"request": "PUT /{key}/{value}", "create": {"request": "POST /{key}/{value}"}, "exists": [_RESPONSE]},
        "seven": {"request": "PUT /7?if={old}", "mismatch": [_RESPONSE], "compares_null": False},
        "two": {"request": "GET /2", "result": "", "next": {"link": "next"}},
        "three": {"request": "GET /3", "result": "", "next": {"header": "Link"}},
        "four": {"request": "GET /4", "result": "", "next": {"cursor": "next", "parameter": "after"}},
        "five": {"request": "GET /5?p=1&px=1", "result": "", "next": {"page": "p"}},
    },
    "flows": {
        "pay": {
            "setup": [{"run": "create", "service": "db", "save": {"order": ""}}],
            "actions": {
                "pay": {"request": "POST /pay", "files": _UPLOADS},
                "undo": {"request": "PUT /", "body_file": "cat.png"},
            },
            "observe": {
                "sum": {"request": "GET /sum", "until": {"state": "done"}},
                "rows": {"database": "db", "keep_ids": True},
            },
            "pairs": [["pay", "undo"]],
            "accept": [
                {"pairs": [["pay"]], "damage": ["sum"], "reason": "known"},
                {"interrupted": "pay", "by": ["kill"], "damage": ["sum"], "reason": "known"},
            ],
            **_FLOW_SETTINGS,
        }
    },
    "recording": {"files": ["ann.har"], "origins": ["shop.test"], "skip": ["GET /"], "keep_ids": True},
}
_OUTPUT = {"status": "exit 0", "like": {"stdout": "OK"}, "text": "OK"}
COMMAND: dict[str, Any] = {
    "port": 80,
    "default_port": 81,
    "chooses_server": False,
    "image_of": "api",
    "prompt": "> ",
    "ignore": ["connecting"],
    "setup": [{"request": "create", "session": "kv", "input": "use"}],
    "cpu_seconds": 0.5,
    "learned": True,
    "keys": "numbers",
    "values": "base64",
    "operations": {
        "one": {
            "request": "kv {old}",
            "input": "1",
            "acknowledged": [_OUTPUT],
            "mismatch": [_OUTPUT],
            "compares_null": False,
        },
        "two": {
            "request": "kv",
            "acknowledged": [_OUTPUT],
            "result": "stdout.a",
            "result_base64": True,
            "missing": [_OUTPUT],
        },
        "six": {
            "request": "kv",
            "acknowledged": [_OUTPUT],
            "result": "stdout",
            "result_text": "{value}",
            "refused": [_OUTPUT],
        },
        "write": {
            "request": "kv {key} {value}",
            "create": {"request": "kv new {key} {value}"},
            "exists": [_OUTPUT],
            "acknowledged": [_OUTPUT],
        },
        "ten": {"request": "get", "session": "kv", "acknowledged": [{"status": "reply"}]},
    },
}
SQL = {
    "url": "postgresql://ann@localhost/shop",
    "port": 5433,
    "password_variable": "SECRET",
    "secret_variables": {"sslpassword": "KEY_SECRET"},
    "primary": "n1",
    "standby_reads": False,
    "sessions": ["SET a = 1"],
    "after_create": ["SELECT 1"],
}
COMMAND_WITHOUT_PROMPT = {key: value for key, value in COMMAND.items() if key != "prompt"} | {"quiet_seconds": 0.5}
ONLY_IN_A_RUNNING_SEARCH = {"quiet_seconds", "keep_ids", "skip"}
"""The keys that are read only while an application runs, so that `observe` cannot show them. This list may only shrink."""


class Descriptions:
    """Writes and loads descriptions in a directory that has the files which they name."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._numbers = count()
        methods = "def connect(self, host, timeout): ...\n    def role(self): ...\n    def compact(self, host): ...\n"
        methods += "    def dequeue(self, key): ...\n"
        (directory / "client.py").write_text(f"class Client:\n    {methods}class Clientx:\n    {methods}")
        for name in ("services.yml", "services.ymlx"):
            services = {"api": {"image": "api"}, "apix": {"image": "api", "scale": 2}, "db": {"image": "postgres"}}
            (directory / name).write_text(json.dumps({"services": services}))
        for name in ("cat.png", "cat.pngx"):
            (directory / name).touch()
        (directory / "variables").write_text("SIZE=1\n")
        (directory / "start.txt").write_text("DB_PASS=walrus01\n")

    def load(self, data: dict[str, Any]) -> ExternalSystem | None:
        """Return the system, or None if the description is rejected. `error` then has the reason."""
        path = self._directory / f"system-{next(self._numbers)}.yaml"
        path.write_text(json.dumps(data))
        try:
            reject_ignored_keys(str(path))
        except BadInput as error:
            self.error = str(error).rpartition(".yaml:1: ")[2]
            return None
        return load_external_system(str(path))

    def silently_ignored(self, data: dict[str, Any], paths: list[KeyPath]) -> list[KeyPath]:
        """Return those of the keys at `paths` that are accepted, although changing them changes nothing."""
        if (system := self.load(data)) is None:
            return []
        original = observe(system)
        ignored = []
        for path in paths:
            changed = next(filter(None, map(self.load, variants(data, path))), None)
            if changed is not None and observe(changed) == original:
                ignored.append(path)
        return ignored


@pytest.fixture
def descriptions(tmp_path: Path) -> Descriptions:
    return Descriptions(tmp_path)


def variants(data: dict[str, Any], path: KeyPath) -> Iterator[dict[str, Any]]:
    """Yield the description without a key, and then with another value, since the key may be required."""
    changed = copy.deepcopy(data)
    parent: Any = changed
    for step in path[:-1]:
        parent = parent[step]
    value = parent.pop(path[-1])
    yield changed
    if isinstance(value, str | int):
        parent[path[-1]] = f"{value}x" if isinstance(value, str) else value + 1
        yield changed
    elif isinstance(value, list) and isinstance(value[0], str):
        parent[path[-1]] = [f"{value[0]}x"]
        yield changed


def observe(system: ExternalSystem) -> list[object]:
    """Return what a system hands to the rest of the harness."""
    description, options = system.description, system.options.model_dump()
    seen: list[object] = [description.description]  # `rashomon list systems` prints it
    seen.append(os.environ.pop("RASHOMON_PASSWORD", None))  # loading the description has set it
    seen.append(description.version)  # the analysis of a search runs it
    seen += [system.replicas, system.parts, system.addresses, system.services(1), getattr(system, "compose_path", None)]
    seen += [system.leader_role, system.record_name, system.case_defaults.survived_faults, system.ready_seconds]
    seen += [system.maintenance, system.search_options, description.measured]
    seen += [command_of(system, "promote", "n1"), command_of(system, "rejoin", "n1"), fences_old_primary(system)]
    seen += [system.consistency, system.case_defaults.may_promise_less, system.case_defaults.workload_defaults]
    seen += [system.stale_seconds(options), system.isolation_level(options), system.client_command]
    seen.append(system.traits.replicas_may_stay_away)
    seen.append(system.client_interface.fitted_load(ClientsSpec().model_dump(), 3))
    if description.compose:
        seen.append(Services(1, SimpleNamespace(record=SimpleNamespace(name="", data=Path())), system).allowed_hosts)
    if description.start:
        cluster = make_cluster("local", 1, system)
        seen += [cluster.network._ports_by_replica, cluster.network._data_paths]
        places = {"n1": Place("n1", "", 0, 0, Path("n"))}
        seen += [system.programs_after_start(places["n1"]), description.start_together, cluster._replicas._failure]
        seen.append(cluster.host._programs_at(Place("n1", "", 0, 0, Path("n"), start=2), system))
        seen.append(cluster._replicas._first_command(system.line_of("n1"), LineScript(Path(), 0)))
        seen += [line.awaited_ports for line in description.start]
        seen += [(line.run, line.owner, line.shared_ports) for line in description.start if not line.ports]
    if description.starts_replicas:
        for replica in system.parts or ["n1"]:
            seen += [system.programs_at(Place(replica, "", 0, 0, Path("n"))), system.serves_clients(replica)]

    def run_on(*arguments: object, **keywords: object) -> ScriptResult:
        seen.append((arguments, keywords))
        return ScriptResult(0, "")

    scripts: Any = SimpleNamespace(run_on=run_on)
    if system.traits.runs_scripts:
        seen += [system.cluster_scripts, system.assemble_command]
        seen += [
            (fails_now(name, assertion, scripts), assertion.output, assertion.retry)
            for name, assertion in system.assertions.items()
        ]
    if system.recording_files():
        with patch("rashomon.flows.har.reader.read_recording", lambda *arguments: seen.append(arguments[1:])):
            recording_of(system)
    if (http := system.http) is not None:
        databases = SimpleNamespace(services_of=lambda flow: [step.database for step in flow.databases.values()])
        sender: Any = SimpleNamespace(prefix="", databases=databases)
        seen += [_plan(name, http, FlowsOptions(), sender, False) for name in http.flow_names]
        for _, step in (placed for flow in http.flows.values() for placed in flow.steps()):
            if isinstance(step, HttpRequest):
                seen.append(http.request_for_client(step))
            else:
                seen += [run_command(step, scripts, 1, {}), [step.select(name, "1") for name in step.save]]
    return seen


def keys_in(parsed: Any, data: Any, path: KeyPath = ()) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path and the name of each key of the schema that a description sets."""
    if isinstance(parsed, list) and isinstance(data, dict):  # the short form of a list with one item
        yield from keys_in(parsed[0], data, path)
    elif isinstance(parsed, BaseModel) and isinstance(data, dict):
        for name, field in type(parsed).model_fields.items():
            if (key := field.alias or name) in data:
                yield (*path, key), qualified(type(parsed), name)
                yield from keys_in(getattr(parsed, name), data[key], (*path, key))
    elif isinstance(data, dict | list) and type(parsed) is type(data):
        for step, value in zip(data if isinstance(data, dict) else count(), parsed, strict=False):
            yield from keys_in(parsed[value] if isinstance(data, dict) else value, data[step], (*path, step))


def paths_in(data: dict[str, Any], *top_keys: str) -> list[KeyPath]:
    return [path for path, _ in keys_in(Description.model_validate(data), data) if path[0] in top_keys]


def qualified(model: type[BaseModel], field: str) -> str:
    """Name a field after the class that declares it, so that an inherited key needs only one example."""
    return next(f"{base.__name__}.{field}" for base in model.__mro__ if field in inspect.get_annotations(base))


def keys_of(annotation: Any) -> set[str]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        fields = annotation.model_fields
        return {qualified(annotation, name) for name in fields}.union(*(keys_of(f.annotation) for f in fields.values()))
    return set().union(*map(keys_of, get_args(annotation)))


@pytest.mark.slow
def test_the_examples_have_every_key() -> None:
    examples = [start | CLIENTS["client"] for start in STARTS.values()] + [STARTS["run"] | OPTIONAL | {"http": HTTP}]
    examples += [STARTS["run"] | keys for keys in DEPENDENT] + [MONITORED | CLIENTS["http"]]
    examples += [STARTS["compose"] | {"command": command} for command in (COMMAND, COMMAND_WITHOUT_PROMPT)]
    examples.append(STARTS["run"] | {"sql": SQL, "leader_role": "primary"})
    examples.append(STARTS["compose"] | {"sql": SQL, "routers": ["n1"], "leader_role": "primary"})
    examples.append(STARTS["run"] | CLIENTS["client"] | {"accept": ACCEPT})
    without_failover = {"start_seconds": 1, "no_failover_within_seconds": 5}
    examples.append(STARTS["run"] | CLIENTS["client"] | {"measured": without_failover})
    covered = {name for data in examples for _, name in keys_in(Description.model_validate(data), data)}
    assert keys_of(Description) - covered == set()


@pytest.mark.long
@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("start", STARTS)
def test_no_key_is_silently_ignored(start: str, client: str, descriptions: Descriptions) -> None:
    base = STARTS[start] | CLIENTS[client]
    accepted = {key: value for key, value in OPTIONAL.items() if descriptions.load(base | {key: value})}
    if "cache_seconds" in accepted:
        del accepted["converges"]  # the two exclude each other
        assert descriptions.silently_ignored(base | {"converges": False}, [("converges",)]) == []
    assert descriptions.load(base | accepted) is not None, descriptions.error
    ignored = descriptions.silently_ignored(base | accepted, paths_in(base | accepted, *base, *accepted))
    for key, value in accepted.items():
        ignored += descriptions.silently_ignored(base | {key: value}, [(key,)])
    assert ignored == []


@pytest.mark.long
def test_no_key_of_http_is_silently_ignored(descriptions: Descriptions) -> None:
    data = STARTS["compose"] | {"http": HTTP}
    assert descriptions.load(data) is not None
    ignored = descriptions.silently_ignored(data, paths_in(data, "http"))
    for key in HTTP.keys() - {"port", "operations", "login"}:
        alone = STARTS["compose"] | {"http": CLIENTS["http"]["http"] | {key: HTTP[key]}}
        ignored += descriptions.silently_ignored(alone, [("http", key)])
    assert {path[-1] for path in ignored} == ONLY_IN_A_RUNNING_SEARCH


@pytest.mark.slow
def test_no_key_of_sql_is_silently_ignored(descriptions: Descriptions) -> None:
    data = STARTS["run"] | {"sql": SQL, "leader_role": "primary"}
    assert descriptions.load(data) is not None
    assert descriptions.silently_ignored(data, paths_in(data, "sql")) == []


@pytest.mark.long
def test_no_key_of_command_is_silently_ignored(descriptions: Descriptions, tmp_path, monkeypatch) -> None:
    (tmp_path / "kv").touch(mode=0o755)  # without `image_of`, the program has to be installed
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    data = STARTS["compose"] | {"command": COMMAND}
    assert descriptions.load(data) is not None
    at_its_default = ("command", "chooses_server")  # it excludes `default_port`
    assert descriptions.silently_ignored(data, paths_in(data, "command")) == [at_its_default]
    data = STARTS["compose"] | {"command": COMMAND_WITHOUT_PROMPT}
    assert descriptions.load(data) is not None
    assert descriptions.silently_ignored(data, [("command", "quiet_seconds")]) == []
    assert descriptions.load(STARTS["compose"] | {"command": COMMAND | COMMAND_WITHOUT_PROMPT}) is None


@pytest.mark.slow
@pytest.mark.parametrize("keys", DEPENDENT)
def test_no_dependent_key_is_silently_ignored(keys: dict[str, Any], descriptions: Descriptions) -> None:
    data = STARTS["run"] | keys
    assert descriptions.load(data) is not None
    assert descriptions.silently_ignored(data, paths_in(data, "maintenance", "search_options", "rejoin")) == []


@pytest.mark.slow
def test_a_monitor_gets_no_clients(descriptions: Descriptions) -> None:
    system = descriptions.load(MONITORED | CLIENTS["http"])
    assert system is not None
    assert [system.serves_clients(replica) for replica in ("n1", "n2")] == [True, False]
    for wrong in ({"without_clients": ["n1", "n2"]}, {"role_from": ["n3"]}):
        assert Description.model_validate(MONITORED | CLIENTS["http"] | wrong).problem_of_lists(2)


@pytest.mark.slow
def test_a_key_without_effect_is_explained(descriptions: Descriptions) -> None:
    http = CLIENTS["http"]["http"]
    known = {"pairs": [["pay"]], "by": ["kill"], "damage": ["sum"], "reason": "known"}
    kinds, errors = {"store": STARTS["kinds"]["kinds"]["store"]}, []
    for data in [
        {"kinds": kinds, "prepare": "init", "http": http},
        {"kinds": kinds, "user": "nobody", "http": http},
        {"run": "server", "levels": OPTIONAL["levels"], "http": http},
        {"run": "server", "converges": False, "cache_seconds": 1.0, "http": http},
        {"run": "server", "options": {"COUNT": 3}, "http": http},
        {"addresses": ["db1"], "options": {"size": 3, "host": "a"}, "http": http | {"headers": {"Host": "{host}"}}},
        {**STARTS["compose"], "http": {"port": 80, "values": "strings", "recording": "ann.har"}},
        {"run": "server", "http": http | {"login": HTTP["login"]}},
        {**STARTS["compose"], "http": http | {"recording": {"files": "ann.har", "accept": [known]}}},
    ]:
        assert descriptions.load(data) is None
        errors.append(descriptions.error)
    assert errors == snapshot(
        [
            "`prepare` has no effect because every kind has its own `prepare`: remove it",
            "`user` has no effect because every kind has its own `user`: remove it",
            "`levels` has no effect without the option `isolation`: add that to `options`, or remove it",
            "`cache_seconds` has no effect with `converges: false`: remove one of the two",
            "`options.COUNT` has no effect on scripts, because Rashomon sets $COUNT itself: rename it",
            "`options.size` has no effect because no request has the placeholder {size}: remove it",
            "`http.values` has no effect without `operations`: remove it",
            "`http.login.0` has no effect because no request in `operations` or `flows` has `as: ann`: remove this step",
            "`http.recording.accept.0.by` has no effect next to `pairs`, since a race has no fault: remove it",
        ]
    )


@pytest.mark.slow
def test_a_key_without_effect_stops_a_new_test_but_not_the_reading_of_a_stored_run(tmp_path: Path) -> None:
    path, http = tmp_path / "store.yaml", {"port": 80, "operations": OPERATIONS | {"write": WRITE}}
    path.write_text(json.dumps(STARTS["run"] | {"http": http, "converges": False, "cache_seconds": 1.0}))
    assert make_system(str(path))
    with pytest.raises(BadInput, match=r"store.yaml:1: `cache_seconds` has no effect"):
        parse_campaign({"systems": str(path)}, Path("test.yaml"))
    with pytest.raises(BadInput, match=r"store.yaml:1: `cache_seconds` has no effect"):
        campaign_entries(path)


WRITE = {"request": "PUT /{key}", "body": "{value}"}
SWAP = {"request": "POST /{key}", "body": ["{old}", "{new}"], "result": ""}
METHODS = """
class Client:
    def connect(self, host, timeout): ...
    def role(self): ...
    def read(self, key): return self.look(key)
    def look(self, key): ...
    def write(self, key, value): ...
    def delete(self, key): self.library.delete(key)
    def compare_and_set(self, key, old, new): ...
"""


@pytest.fixture(params=CLIENTS)
def misnamed_cas(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The path of a description that has `delete` and `compare_and_set`."""
    (tmp_path / "client.py").write_text(METHODS)
    operations = OPERATIONS | {"write": WRITE, "delete": {"request": "DELETE /{key}"}, "compare_and_set": SWAP}
    client = {"http": {"port": 80, "operations": operations}} if request.param == "http" else CLIENTS["client"]
    (tmp_path / "store.yaml").write_text(json.dumps(STARTS["run"] | client))
    return str(tmp_path / "store.yaml")


@pytest.mark.slow
def test_an_operation_of_no_workload_is_rejected_unless_it_is_a_method(misnamed_cas: str, caplog) -> None:
    sentence = "`compare_and_set` is never sent, because no workload has such an operation: rename it if it means `cas`"
    is_method = "client.py" in Path(misnamed_cas).read_text()
    for load in (partial(parse_campaign, {"systems": misnamed_cas}), campaign_entries):
        caplog.clear()
        with nullcontext() if is_method else pytest.raises(BadInput, match=sentence):
            load(Path(misnamed_cas))
        assert (sentence in caplog.text) == is_method


class OwnWorkload(Register):
    """A custom workload, which may send any operation."""


@pytest.mark.slow
def test_a_custom_workload_may_use_any_operation(misnamed_cas: str, caplog: pytest.LogCaptureFixture) -> None:
    parse_campaign({"systems": misnamed_cas, "workloads": ["register", f"{__name__}:OwnWorkload"]}, Path("test.yaml"))
    assert caplog.messages == []


def not_tested(system: str, *sent: str) -> list[str]:
    (spec,) = parse_campaign({"systems": system, "workloads": "register"}, Path("test.yaml"), is_generated=True)
    return describe_unsent_operations(spec, make_system(spec.system.name, spec.system.options), sent)


@pytest.mark.slow
def test_operations_that_a_run_never_sent_are_not_tested(misnamed_cas: str) -> None:
    assert not_tested(misnamed_cas, "read", "write") == snapshot(
        ["`compare_and_set`", "`delete`; add `delete: 1` to the workload's options"]
    )


@pytest.mark.slow
def test_the_operations_of_a_builtin_system_for_other_workloads_are_not_listed() -> None:
    assert not_tested("etcd", "read", "write", "delete") == ["`cas`"]


def test_each_option_of_a_program_is_accounted_for() -> None:
    # These take effect in every run, which tests/simulation/simulator/programs/ shows with real programs.
    always_used = {"bin", "args", "clock", "init_timeout_seconds", "max_messages_per_second", "may_stay_away"}
    assert MaelstromOptions.model_fields.keys() - always_used == {"topology"}
    system = {"maelstrom": {"bin": "true", "clock": "real", "topology": "line"}}
    parse_campaign({"systems": system, "workloads": "broadcast"}, Path("test.yaml"))
    with pytest.raises(BadInput, match="`topology` has no effect"):
        parse_campaign({"systems": system, "workloads": "g-set"}, Path("test.yaml"))
