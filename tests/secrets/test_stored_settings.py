"""A run stores no password of its settings, and can still be replayed."""

import os
from unittest.mock import patch

import pytest

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.systems.by_name import make_system
from rashomon.secrets.set_up import export_secrets

DESCRIPTION = """run: exec server --password "$word"
options: {word: walrus01, mode: fast}
http:
  port: 8000
  operations: {write: {request: "PUT /{key}", body: "{value}"}, read: {request: "GET /{key}", result: ""}}
assertions: {responds: {run: redis-cli -a walrus02 ping}}
"""


def load(tmp_path, campaign, more_keys=""):
    (tmp_path / "store.yaml").write_text(DESCRIPTION + more_keys)
    (tmp_path / "test.yaml").write_text(campaign)
    return load_campaign(tmp_path / "test.yaml")[0]


@pytest.mark.slow
def test_a_replay_takes_the_secrets_from_the_description(tmp_path):
    spec = load(tmp_path, "systems: store.yaml")
    spec.save(tmp_path / "run.yaml")
    assert "walrus" not in (tmp_path / "run.yaml").read_text()
    assert make_system(spec.system.name, read_spec(tmp_path).system.options).option_variables["word"] == "walrus01"


@pytest.mark.slow
@pytest.mark.parametrize(
    "setting",
    [
        "systems: {store.yaml: {word: walrus03}}",
        "cases: [systems: [store.yaml: {mode: 'redis://:walrus03@n1'}]]",
        "faults: [script: {inject: redis-cli -a walrus03 debug sleep 1, heal: 'true', verify: 'true'}]\nsystems: store.yaml",
    ],
)
def test_a_campaign_with_a_password_is_rejected(tmp_path, setting):
    with pytest.raises(BadInput, match=r"test.yaml:2: every run would store the password in this setting: move"):
        load(tmp_path, f"name: test\n{setting}")


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault",
    [
        "kill: {trigger: {log: token granted}}",
        "kill: {trigger: {log: AUTH failed}}",
        "script: {inject: 'curl localhost/evict?key=hot-key-1', heal: 'true', verify: 'true'}",
        "script: {inject: 'KEY=counter; kvctl del $KEY', heal: 'true', verify: 'true'}",
        "script: {inject: ./ctl -p maintenance, heal: 'true', verify: 'true'}",
    ],
)
def test_the_words_of_a_log_and_the_keys_of_a_store_are_no_passwords(tmp_path, fault):
    assert load(tmp_path, f"systems: store.yaml\nfaults: [{fault}]").nemesis.streams


@pytest.mark.slow
@pytest.mark.parametrize(("name", "value"), [("TOKEN_RING", "alpha"), ("PASS", "second")])
def test_an_option_that_only_resembles_a_password_is_accepted(tmp_path, name, value):
    (tmp_path / "ring.yaml").write_text(DESCRIPTION.replace("mode: fast", f"{name}: none"))
    assert load(tmp_path, f"systems: {{ring.yaml: {{{name}: {value}}}}}").system.options[name] == value


@pytest.mark.slow
def test_a_password_in_the_settings_of_a_search_is_rejected(tmp_path):
    with pytest.raises(BadInput, match=r"store.yaml:7: every run would store the password"):
        load(tmp_path, "systems: store.yaml", "search_options: {word: walrus05}")


@pytest.mark.parametrize(
    ("lines", "before", "after"),
    [
        ("db --password walrus04", {}, "walrus04"),
        ("db --password walrus04", {"A": "own"}, "own"),
        ("db --name     shop", {}, None),
    ],
)
def test_a_variable_gets_only_a_secret_from_its_position(tmp_path, lines, before, after):
    (tmp_path / "start.txt").write_text(f"mkdir data\n{lines}")
    with patch.dict(os.environ, before):
        export_secrets({"A": "start.txt:2:15"}, tmp_path)
        assert os.environ.get("A") == after
