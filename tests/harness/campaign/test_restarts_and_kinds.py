"""Restarts, upgrades and kinds of replica that cannot work are rejected before the run."""

from __future__ import annotations

import re

import pytest

from rashomon.common.errors import BadInput, MissingAbility
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.system import Place
from tests.support.tiers import first_is_fast
from tests.support.wired import require_networks

COMMON = """
options: {version: "1"}
http: {port: 80, operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}/{value}"}}}
"""
RUN = "run: exec $PYTHON $HERE/store-$version.py"
KINDS = "kinds: {broker: {run: a, replicas: 2}, controller: {run: b, clients: false}}"
LINE = "{run: $STORE, ports: [80]}"
COMPOSE = "compose: mine.yaml\nreplicas: [a]"
UPGRADE = "faults: {upgrade: {to: {version: '2'}}}"


def load(directory, description, campaign, system="mine.yaml"):
    (directory / "mine.yaml").write_text(description + COMMON)
    (directory / "campaign.yaml").write_text(f"systems: {system}\n{campaign}")
    return load_campaign(directory / "campaign.yaml")


@pytest.mark.parametrize(
    ("description", "campaign", "advice"),
    first_is_fast(
        [
            (RUN, "faults: upgrade", "say which options change"),
            (RUN, "faults: {upgrade: {to: {verison: '2'}}}", "did you mean 'version'?"),
            (RUN, "faults: {upgrade: {to: {version: 2.10}}}", "write it in quotes"),
            (
                "prepare: cp $HERE/store-$version store\nrun: ./store",
                UPGRADE,
                "`cp $HERE/store-$version store` runs only",
            ),
            (
                f"start: [STORE=store-$version, {LINE}]",
                UPGRADE,
                "`STORE=store-$version` runs only before the first start",
            ),
            (
                f"start: ['export PATH=/opt/${{version}}:$PATH', {LINE}]",
                UPGRADE,
                "use $version in the command that starts",
            ),
            (COMPOSE, "faults: {upgrade: {to: {versio: 2}}}", "version"),
            ("addresses: ['127.0.0.1:1']", UPGRADE, "were not started by Rashomon"),
            (KINDS, "replicas: 5", "`replicas: {broker: 2, controller: 1}`"),
            (KINDS, "replicas: {broker: 3}", "give a number for each"),
            (KINDS, "replicas: {brokers: 3, controller: 1}", "did you mean 'broker'?"),
            (KINDS, "clients: {mode: n3}", "serves no clients"),
            (KINDS, "faults: {kill: {target: controler}}", "did you mean 'controller'?"),
            (RUN, "replicas: {broker: 3, controller: 1}", "add `kinds`"),
            (f"{RUN}\n{KINDS}", "", "each kind has its own `run`"),
            ("kinds: {leader: {run: a}}", "", "reserved"),
            ("kinds: {a-b: {run: a}}", "", "lowercase letters and digits"),
            ("kinds: {a: {run: ''}}", "", "`run` is empty"),
            ("kinds: {a: {run: a, clients: false}}", "", "no kind of replica serves clients"),
            ("kinds: {a: {run: a, client: false}}", "", "did you mean 'clients'?"),
        ]
    ),
)
def test_bad_input_is_rejected_with_advice(tmp_path, description, campaign, advice):
    with pytest.raises(BadInput, match=re.escape(advice)):
        load(tmp_path, description, campaign)


@pytest.mark.parametrize(
    "description",
    [
        f"prepare: store-$version init\n{RUN}",
        "run: exec $HERE/start.sh",
        "start: ['serve() { store-$version; }', {run: serve, ports: [80]}]",
    ],
)
def test_an_option_that_a_restart_may_use_can_be_upgraded(tmp_path, description):
    assert load(tmp_path, description, UPGRADE)


@pytest.mark.parametrize("cluster", ["simulated", "docker"])
def test_a_restart_needs_a_local_cluster(tmp_path, cluster):
    with pytest.raises(BadInput, match="use `kill`, or `cluster: local`"):
        load(tmp_path, RUN, f"cluster: {cluster}\nfaults: restart", "raft")


@pytest.mark.slow
@pytest.mark.parametrize("default", ["", "daemon"])
def test_the_user_of_a_kind_applies_only_to_that_kind(tmp_path, default):
    load(tmp_path, f"user: '{default}'\nkinds: {{api: {{run: a}}, db: {{run: b, user: nobody}}}}", "")
    system = make_system(str(tmp_path / "mine.yaml"))
    system.parts = {"n1": "api", "n2": "db"}
    places = [Place(name, name, 0, 0, tmp_path / name) for name in system.parts]
    assert [system.programs_at(place).user for place in places] == [default, "nobody"]
    assert system.facts_for_commands(places)["users"] == {"n1": default, "n2": "nobody"}


@pytest.mark.long
def test_a_version_that_is_not_installed_is_rejected(tmp_path):
    require_networks()
    (tmp_path / "store-1.py").touch()
    cases = load(tmp_path, RUN, UPGRADE)
    with pytest.raises(MissingAbility, match=r"upgrade: not installed: .*/store-2\.py"):
        check_requirements(cases)
    (tmp_path / "store-2.py").touch()
    check_requirements(cases)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("campaign", "kinds"),
    [("", ["broker", "broker", "controller"]), ("replicas: {controller: 1, broker: 1}", ["controller", "broker"])],
)
def test_the_campaign_or_the_description_sets_the_numbers_of_the_kinds(tmp_path, campaign, kinds):
    (case,) = load(tmp_path, KINDS, campaign)
    assert list(case.part_by_replica.values()) == kinds
