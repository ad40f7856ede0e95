"""`rashomon init --examples` learns the API of a running store, or says what stands in the way."""

from __future__ import annotations

import threading
from contextlib import ExitStack, chdir

import pytest
import yaml
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.harness.campaign.load import load_campaign
from rashomon.init.trials import key_probe, requests_search, responses
from tests.support.snapshots import wording
from tests.support.styled_store import CHANGES, EXAMPLES, Store, server_of

pytestmark = pytest.mark.slow


@pytest.fixture
def init(tmp_path, monkeypatch):
    """Run `init` on three replicas in this process. Returns the command's result, and n1."""
    monkeypatch.setattr(requests_search, "SEARCH_SECONDS", 8.0)
    monkeypatch.setattr(requests_search, "_HOPELESS_SECONDS", 0.0)
    monkeypatch.setattr(responses, "_SETTLING_SECONDS", 0.0)
    monkeypatch.setattr(key_probe, "_EFFECT_SECONDS", 0.5)

    def init(style, bug="", examples=None, answer="y\n"):
        (tmp_path / "README.md").write_text(EXAMPLES[style] if examples is None else examples)
        values = {}
        with ExitStack() as stack, chdir(tmp_path):
            servers = [server_of(Store(f"n{number}", style, values, bug), "127.0.0.1", 0) for number in (1, 2, 3)]
            for server in servers:
                threading.Thread(target=stack.enter_context(server).serve_forever, args=(0.01,)).start()
                stack.callback(server.shutdown)
            addresses = ",".join(f"127.0.0.1:{server.server_port}" for server in servers)
            arguments = ["init", "--name", "store", "--addresses", addresses, "--examples", "README.md"]
            return CliRunner().invoke(main, arguments, input=answer), servers[0].store

    return init


def learned(directory):
    description = yaml.safe_load((directory / "store.yaml").read_text())
    del description["addresses"], description["http"]["port"]
    return description


@pytest.mark.long
@pytest.mark.parametrize(
    ("style", "expected"),
    [
        (
            "envelope",
            snapshot(
                {
                    "leader_role": True,
                    "http": {
                        "learned": True,
                        "values": "strings",
                        "operations": {
                            "write": {
                                "request": "PUT /kv/{key}",
                                "body": {"value": "{value}"},
                                "acknowledged": [{"status": 200, "like": {"ok": True, "node": 1}}],
                                "refused": [{"body": {"ok": False}}],
                            },
                            "read": {
                                "request": "GET /kv/{key}",
                                "result": "data.value",
                                "acknowledged": [{"status": 200, "like": {"ok": True, "data": {"value": "<value>"}}}],
                                "missing": [{"status": 200, "like": {"ok": False, "error": "no such key"}}],
                                "refused": [
                                    {"status": 200, "like": {"ok": False, "error": "not leader", "leader": "<id>"}}
                                ],
                            },
                            "role": {"request": "GET /status", "result": "is_leader"},
                        },
                    },
                }
            ),
        ),
        (
            "field",
            snapshot(
                {
                    "leader_role": True,
                    "http": {
                        "learned": True,
                        "values": "strings",
                        "operations": {
                            "write": {
                                "request": "POST /key",
                                "body": {"{key}": "{value}"},
                                "acknowledged": [{"status": 200, "like": ""}],
                                "refused": [{"status": 500}],
                            },
                            "read": {
                                "request": "GET /key/{key}",
                                "result": "{key}",
                                "acknowledged": [{"status": 200, "like": {"{key}": "<value>"}}],
                                "missing": [{"status": 200, "like": {"{key}": ""}}],
                            },
                            "role": {
                                "request": "POST /key",
                                "body": {"{key}": "{value}"},
                                "acknowledged": [{"status": 200}],
                            },
                        },
                    },
                }
            ),
        ),
        (
            "query",
            snapshot(
                {
                    "leader_role": "$ME",
                    "http": {
                        "learned": True,
                        "operations": {
                            "write": {
                                "request": "GET /set?key={key}&value={value}",
                                "acknowledged": [{"status": 200, "like": "done"}],
                                "refused": [{"status": 200, "like": "<id> is not the leader"}],
                            },
                            "read": {
                                "request": "GET /get?key={key}",
                                "result": "",
                                "result_text": "{key} = {value}",
                                "acknowledged": [{"status": 200, "like": "{key} = <value>"}],
                                "missing": [{"status": 200, "like": "{key} was not found"}],
                                "refused": [{"status": 200, "like": "<id> is not the leader"}],
                            },
                            "role": {"request": "GET /leader", "result": "leader"},
                        },
                    },
                }
            ),
        ),
        (
            "raw",
            snapshot(
                {
                    "http": {
                        "learned": True,
                        "operations": {
                            "write": {
                                "request": "PUT /{key}",
                                "body": "{value}",
                                "headers": {"Content-Type": "application/x-www-form-urlencoded"},
                                "acknowledged": [{"status": 204, "like": ""}],
                            },
                            "read": {
                                "request": "GET /{key}",
                                "result": "",
                                "acknowledged": [{"status": 200, "like": "<value>"}],
                                "missing": [{"status": 404, "like": ""}],
                            },
                        },
                    }
                }
            ),
        ),
        (
            "command",
            snapshot(
                {
                    "leader_role": True,
                    "http": {
                        "learned": True,
                        "operations": {
                            "write": {
                                "request": "POST /execute",
                                "body": {"command": "SET {key} {value}"},
                                "acknowledged": [{"status": 200, "like": {"code": 0, "result": None}}],
                                "refused": [{"body": {"code": 7}}],
                            },
                            "read": {
                                "request": "POST /execute",
                                "body": {"command": "GET {key}"},
                                "result": "result",
                                "result_text": "{value}",
                                "acknowledged": [{"status": 200, "like": {"code": 0, "result": "<value>"}}],
                                "missing": [{"status": 200, "like": {"code": 0, "result": None}}],
                                "refused": [{"status": 200, "like": {"code": 7, "result": None}}],
                            },
                            "role": {
                                "request": "POST /execute",
                                "body": {"command": "GET {key}"},
                                "acknowledged": [{"status": 200, "like": {"code": 0, "result": None}}],
                            },
                        },
                    },
                }
            ),
        ),
    ],
    ids=list(EXAMPLES),
)
def test_the_description_is_learned(init, tmp_path, style, expected):
    done, leader = init(style)
    assert done.exit_code == 0, done.output
    assert learned(tmp_path) == expected
    assert "/shutdown" not in leader.paths
    assert all(key.removeprefix("/kv").lstrip("/").startswith("rashomon-") for key in leader.values)
    assert "rashomon explore store.yaml" in done.output


@pytest.mark.long
@pytest.mark.parametrize(
    ("style", "expected"),
    [
        (
            "envelope",
            snapshot(
                {
                    "delete": {
                        "request": "DELETE /kv/{key}",
                        "acknowledged": [{"status": 200, "like": {"ok": True}}],
                        "missing": [{"status": 200, "like": {"ok": False, "error": "no such key"}}],
                        "refused": [{"status": 200, "like": {"ok": False, "error": "<any>", "leader": "<any>"}}],
                    },
                    "cas": {
                        "request": "POST /kv/{key}",
                        "body": {"value": "{new}", "expected": "{old}"},
                        "acknowledged": [{"status": 200, "like": {"ok": True}}],
                        "mismatch": [
                            {"status": 200, "like": {"ok": False, "error": "mismatch"}},
                            {"status": 200, "like": {"ok": False, "error": "no such key"}},
                        ],
                        "refused": [{"status": 200, "like": {"ok": False, "error": "<any>", "leader": "<any>"}}],
                    },
                }
            ),
        ),
        (
            "field",
            snapshot(
                {
                    "delete": {
                        "request": "DELETE /key/{key}",
                        "acknowledged": [{"status": 200, "like": ""}],
                        "refused": [{"status": 500}],
                    }
                }
            ),
        ),
        (
            "query",
            snapshot(
                {
                    "delete": {
                        "request": "GET /delete?key={key}",
                        "acknowledged": [{"status": 200, "like": "done"}],
                        "missing": [{"status": 200, "like": "{key} was not found"}],
                        "refused": [{"status": 200, "like": "<id> is not the leader"}],
                    },
                    "cas": {
                        "request": "GET /cas?key={key}&x={new}&y={old}",
                        "acknowledged": [{"status": 200, "like": {"swapped": True}}],
                        "mismatch": [{"status": 200, "like": {"swapped": False}}],
                        "compares_null": False,
                        "refused": [{"status": 200, "like": "<id> is not the leader"}],
                    },
                }
            ),
        ),
        (
            "raw",
            snapshot(
                {
                    "delete": {
                        "request": "DELETE /{key}",
                        "acknowledged": [{"status": 204, "like": ""}],
                        "missing": [{"status": 404, "like": ""}],
                    },
                    "cas": {
                        "request": "PUT /{key}",
                        "body": "{new}",
                        "headers": {"If-Match": '"{old}"', "Content-Type": "application/x-www-form-urlencoded"},
                        "acknowledged": [{"status": 204, "like": ""}],
                        "mismatch": [{"status": 412, "like": ""}],
                        "compares_null": False,
                    },
                }
            ),
        ),
        (
            "command",
            snapshot(
                {
                    "delete": {
                        "request": "POST /execute",
                        "body": {"command": "DEL {key}"},
                        "acknowledged": [{"status": 200, "like": {"code": 0, "result": 1}}],
                        "missing": [{"status": 200, "like": {"code": 0, "result": 0}}],
                        "refused": [{"body": {"code": 7}}],
                    },
                    "cas": {
                        "request": "POST /execute",
                        "body": {"command": "CAS {key} {old} {new}"},
                        "acknowledged": [{"status": 200, "like": {"code": 0, "result": 1}}],
                        "mismatch": [{"status": 200, "like": {"code": 0, "result": 0}}],
                        "compares_null": False,
                        "refused": [{"body": {"code": 7}}],
                    },
                }
            ),
        ),
    ],
    ids=list(CHANGES),
)
def test_a_delete_and_a_compare_and_set_are_learned(init, tmp_path, style, expected):
    done, leader = init(style, examples=f"{EXAMPLES[style]}\n{CHANGES[style]}")
    assert done.exit_code == 0, done.output
    operations = learned(tmp_path)["http"]["operations"]
    assert {f: operations[f] for f in ("delete", "cas") if f in operations} == expected
    assert leader.deleted and all("rashomon-" in key for key in leader.deleted)
    (case,) = load_campaign(tmp_path / "break-store.yaml")
    assert case.workload.options["delete"] == 1


@pytest.mark.long
@pytest.mark.parametrize(
    ("style", "bug", "pattern"),
    [
        ("raw", "gone", {"status": 410, "like": ""}),
        (
            "envelope",
            "marks-deleted",
            {"status": 200, "like": {"ok": True, "data": {"value": "<value>", "deleted": True}}},
        ),
    ],
)
def test_a_deleted_key_may_read_differently_from_one_that_was_never_written(init, tmp_path, style, bug, pattern):
    init(style, bug, f"{EXAMPLES[style]}\n{CHANGES[style]}")
    operations = learned(tmp_path)["http"]["operations"]
    assert "delete" in operations
    assert operations["read"]["missing"][-1] == pattern


@pytest.mark.long
@pytest.mark.parametrize(
    ("bug", "f", "line"),
    [
        (
            "keeps-deleted",
            "delete",
            snapshot("delete       left out: `DELETE /{key}` (line 3): no read found the key missing after n3: 204"),
        ),
        (
            "deletes-prefix",
            "delete",
            snapshot("delete       left out: `DELETE /{key}` (line 3): it also deletes other keys"),
        ),
        (
            "ignores-expected",
            "cas",
            snapshot(
                "cas          left out: `PUT /{key}` (line 4): the right and a wrong expected value both got n1: 204"
            ),
        ),
    ],
)
def test_an_unconfirmed_operation_is_left_out(init, tmp_path, bug, f, line):
    done, _ = init("raw", bug, f"{EXAMPLES['raw']}\n{CHANGES['raw']}")
    assert learned(tmp_path)["http"]["operations"].keys() == {"read", "write", "delete", "cas"} - {f}
    assert [text.strip() for text in done.output.splitlines() if "left out" in text] == [line]
    assert ("delete" in (tmp_path / "break-store.yaml").read_text()) == (f != "delete")
    assert "rashomon explore" in done.output


def test_nothing_is_sent_to_a_running_cluster_without_consent(init, tmp_path):
    for answer in ("n\n", ""):
        done, leader = init("raw", answer=answer)
        assert (done.exit_code, leader.paths) == (3, [])
    assert [path.name for path in tmp_path.iterdir()] == ["README.md"]


@pytest.mark.long
def test_a_missing_key_is_not_learned_from_the_response_for_an_existing_key(init, tmp_path):
    done, _ = init("field", "apart")
    assert "missing" not in learned(tmp_path)["http"]["operations"]["read"]
    assert snapshot("a key that exists gets the same response from n2") in wording(done.output)
    assert "rashomon explore" not in done.output


@pytest.mark.long
def test_an_error_of_a_forwarding_replica_is_not_learned_as_a_missing_key(init, tmp_path):
    done, _ = init("raw", "hides-404", "curl store-1:80/a -XPUT -d b\ncurl store-1:80/a -XDELETE")
    assert "delete" in learned(tmp_path)["http"]["operations"]
    read = learned(tmp_path)["http"]["operations"]["read"]
    assert read["missing"] == [{"status": 404, "like": ""}]
    assert "rashomon explore" in done.output


@pytest.mark.long
def test_a_route_that_reaches_one_replica_gives_way_to_a_replicated_one(init, tmp_path):
    examples = "".join(
        f"curl -X PUT localhost:8000{route}/foo -d bar\ncurl localhost:8000{route}/foo\n"
        for route in ("/kv", "/shared/kv")
    )
    done, store = init("coordinated", examples=examples)
    assert done.exit_code == 0, done.output
    assert store.own_values
    operations = learned(tmp_path)["http"]["operations"]
    assert operations["write"]["request"] == "PUT /shared/kv/{key}"
    assert operations["read"]["request"] == "GET /shared/kv/{key}"


@pytest.mark.long
def test_an_acknowledgment_without_effect_is_not_learned_as_a_refusal(init, tmp_path):
    done, _ = init("envelope", "drops")
    assert "refused" not in learned(tmp_path)["http"]["operations"]["write"]
    assert snapshot("to a write; runs try both meanings") in wording(done.output)


@pytest.mark.long
@pytest.mark.parametrize(
    ("style", "bug", "examples", "message"),
    [
        ("raw", "", "Nothing to see.", snapshot("README.md has no usable `curl` command")),
        ("raw", "", "curl localhost:8000/status", snapshot("README.md has no command that seems to write")),
        ("raw", "login", None, snapshot("The store needs a login")),
        ("raw", "no-leader", None, snapshot("503 no leader. If the replicas have to be joined first")),
        (
            "envelope",
            "",
            "curl -XPUT localhost/v1/keys/a -d value=1",
            snapshot("404 no such page. The examples may be for"),
        ),
        ("command", "", EXAMPLES["command"].splitlines()[1], snapshot("but no read shows its value")),
    ],
    ids=["no commands", "no write", "login", "no leader", "older API", "only a write"],
)
def test_the_cause_of_a_failure_is_named(init, tmp_path, style, bug, examples, message):
    done, _ = init(style, bug, examples)
    assert done.exit_code == 3
    assert message in wording(done.output)
    assert {path.name for path in tmp_path.iterdir()} == {"README.md", "store-examples.txt"}
