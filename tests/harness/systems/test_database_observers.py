"""Which databases a flow may observe."""

from __future__ import annotations

import pytest
import yaml

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.clusters.hosts.docker.compose_project import outside_data_path
from rashomon.harness.systems.compose.file import ComposeFile


def load(directory, db, **keys):
    (directory / "compose.yml").write_text(yaml.safe_dump({"services": {"api": {"image": "shop"}, "db": db}}))
    (directory / "Dockerfile").write_text("FROM postgres:17\n")
    start = {"compose": "compose.yml", "replicas": ["api"]} if db else {"run": "exec server"}
    flows = {"coupons": {"actions": {"redeem": {"request": "POST /redeem"}}, **keys}}
    (directory / "shop.yaml").write_text(yaml.safe_dump({**start, "http": {"port": 8000, "flows": flows}}))
    return parse_campaign({"systems": "shop.yaml"}, directory / "plan.yaml")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("db", "keys"),
    [
        ({"image": "mysql:8"}, {}),
        ({"build": "."}, {}),
        ({"image": "acme/store"}, {"observe": {"database": "db", "page": {"request": "GET /"}}}),
        ({"image": "acme/store"}, {"observe": {"rows": {"database": "db", "keep_ids": True}}}),
        (None, {"observe": {"database": {"run": "count"}}}),
    ],
)
def test_a_flow_with_something_to_observe_is_accepted(tmp_path, db, keys):
    assert [case.workload.name for case in load(tmp_path, db, **keys)] == ["flows"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("db", "keys", "problem"),
    [
        (None, {}, "has no `observe`, but only the databases of a Compose project"),
        (None, {"observe": {"database": "db"}}, "has a `database`, but only"),
        ({"image": "mongo"}, {}, "no image in compose.yml looks like PostgreSQL"),
        ({"image": "postgres", "command": "psql -f seed.sql"}, {}, "no image in compose.yml"),
        ({"image": "postgres"}, {"observe": {"database": "dbs"}}, "did you mean 'db'"),
        ({"image": "postgres", "profiles": ["x"]}, {"observe": {"database": "db"}}, "db is not started"),
        ({"image": "postgres"}, {"setup": [{"database": "db"}]}, "`database` is an observer of its own"),
    ],
)
def test_a_flow_without_its_database_is_rejected(tmp_path, db, keys, problem):
    with pytest.raises(BadInput) as error:
        load(tmp_path, db, **keys)
    assert problem in str(error.value)


@pytest.mark.parametrize(
    ("keys", "is_outside"),
    [
        ({"volumes": ["data:/var/lib/mysql", "/srv/shop/dump:/dump:rw", "/etc/localtime:/etc/localtime:rw"]}, False),
        ({"volumes": ["/usr/local/var/mysql:/var/lib/mysql:rw"]}, True),
        ({"volumes": ["/run/mysqld:/run/mysqld:ro"], "network_mode": "host"}, True),
        ({"volumes_from": ["service:files:rw"]}, True),
    ],
)
def test_data_of_which_the_run_has_no_copy_is_recognized(tmp_path, keys, is_outside):
    files = {"volumes": [{"type": "bind", "source": "/dev/shm/db", "target": "/data"}]}
    file = ComposeFile(tmp_path / "compose.yml", {"services": {"db": keys, "files": files}}, [], {})
    assert (outside_data_path(file, "db") is not None) == is_outside
