"""What `rashomon init --client URL` takes from a compose file. The survey of the running cluster is replaced."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.faults.cluster import ClusterError
from rashomon.init.drafts import sql
from rashomon.init.trials.sql_survey import SqlSurvey, draft_roles
from tests.cli.test_init import written
from tests.cli.test_init_compose import directory, said  # noqa: F401

POSTGRESQL = "postgresql://postgres@localhost/postgres"


@pytest.fixture(autouse=True)
def surveyed_secrets(monkeypatch):
    seen = {}

    def survey(keys, likely_ports, secrets):
        seen.update(secrets)
        ports = {f"n{number + 1}": likely_ports[0] for number in range(len(keys["replicas"]))}
        return SqlSurvey(ports, ["n1"], levels={"serializable": "serializable"})

    monkeypatch.setattr(sql, "_survey", survey)
    monkeypatch.setattr(sql, "require_software", lambda needs: None)
    for name in ("PGPASSWORD", "MYSQL_PWD"):
        monkeypatch.delenv(name, raising=False)
    return seen


@pytest.mark.slow
def test_the_replicas_are_the_database_and_not_its_application():
    services = """
        app: {image: shop, ports: ["8000:8000"], depends_on: [db-primary]}
        db-primary: {image: "postgres:16"}
        db-replica: {image: "postgres:16", depends_on: [db-primary]}
    """
    said(services, None, "--client", POSTGRESQL)
    assert written("store")[1].description.replicas == ["db-primary", "db-replica"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reached_by_writer", "keys"),
    [
        pytest.param({"n1": "123"}, {"leader_role": "primary"}, id="standbys"),
        pytest.param({"n1": "123", "n2": "123", "n3": "123"}, {}, id="shards"),
        pytest.param({"n3": "123", "n1": "13", "n2": "2"}, {"routers": ["n3"]}, id="router"),
        pytest.param({"n1": "123", "n2": "2", "n3": "3"}, {"leader_role": "primary"}, id="subscribers"),
        pytest.param({"n1": "12", "n3": "3"}, {"leader_role": "primary", "without_clients": ["n3"]}, id="stranger"),
        pytest.param({"n1": "1", "n2": "2", "n3": "3"}, {}, id="local tables"),
    ],
)
def test_the_roles_are_drafted_from_where_the_writes_appear(monkeypatch, reached_by_writer, keys):
    reached = {writer: [f"n{number}" for number in numbers] for writer, numbers in reached_by_writer.items()}
    survey = draft_roles(dict.fromkeys(("n1", "n2", "n3"), 5432), reached)
    survey.levels = {"serializable": "serializable"}
    monkeypatch.setattr(sql, "_survey", lambda *arguments: survey)
    output = said(
        "\n".join(f'node{number}: {{image: "postgres:16"}}' for number in "123"), None, "--client", POSTGRESQL
    )
    description = written("store")[1].description
    assert description.model_dump(include={"leader_role", "routers", "without_clients"}, exclude_unset=True) == keys
    are_local = reached["n1"] == ["n1"]
    assert ("that statement under `sql.after_create`" in output) == are_local
    assert ("# after_create: " in Path("store.yaml").read_text()) == are_local


MYSQL = "image: mysql, environment: {MYSQL_ROOT_PASSWORD: pw-0, MYSQL_USER: ann, MYSQL_PASSWORD: pw-1}"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "url", "secrets"),
    [
        (MYSQL, "mysql://root@localhost/shop", {"password": "pw-0"}),
        (MYSQL, "mysql://ann@localhost/shop", {"password": "pw-1"}),
        (MYSQL, "mysql://bob@localhost/shop", {}),
        ("image: acme/node, environment: {PATRONI_SUPERUSER_PASSWORD: pw-2}", POSTGRESQL, {"password": "pw-2"}),
    ],
)
def test_init_and_runs_use_the_password_of_the_user_in_the_url(service, url, secrets, surveyed_secrets):
    said(f"node1: {{{service}}}\nnode2: {{{service}}}", None, "--client", url)
    assert surveyed_secrets == written("store")[1].client_options["secrets"] == secrets


def test_the_variable_of_a_standby_does_not_replace_the_password(monkeypatch):
    services = """
        db-primary: {image: "postgres:16"}
        db-replica: {image: "postgres:16", environment: {PGPASSWORD: pw-0}, depends_on: [db-primary]}
    """
    output = said(services, None, "--client", "postgresql://ann:pw-1@localhost/shop")
    assert "export RASHOMON_SQL_PASSWORD=" in output
    monkeypatch.setenv("RASHOMON_SQL_PASSWORD", "pw-1")
    assert written("store")[1].client_options["secrets"] == {"password": "pw-1"}


@pytest.mark.slow
def test_a_password_that_is_already_in_the_usual_variable_stays_there(monkeypatch):
    monkeypatch.setenv("PGPASSWORD", "pw-1")
    output = said('node1: {image: "postgres:16"}\nnode2: {image: "postgres:16"}', None, "--client", POSTGRESQL)
    assert "export" not in output
    assert written("store")[1].description.sql.password_variable == "PGPASSWORD"


@pytest.mark.slow
def test_the_password_of_a_key_file_goes_into_a_variable_too(monkeypatch, surveyed_secrets):
    services = 'node1: {image: "postgres:16"}\nnode2: {image: "postgres:16"}'
    output = said(services, None, "--client", "postgresql://ann:pw-1@localhost/shop?sslkey=/ann.key&sslpassword=pw-2")
    assert "export RASHOMON_SQL_PASSWORD=" in output and "export RASHOMON_SQL_SSLPASSWORD=" in output
    assert "pw-2" not in output + Path("store.yaml").read_text()
    monkeypatch.setenv("RASHOMON_SQL_PASSWORD", "pw-1")
    system = written("store")[1]
    with pytest.raises(ClusterError, match="RASHOMON_SQL_SSLPASSWORD is not set: set it to the sslpassword"):
        dict(system.client_options)
    monkeypatch.setenv("RASHOMON_SQL_SSLPASSWORD", "pw-2")
    assert surveyed_secrets == system.client_options["secrets"] == {"password": "pw-1", "sslpassword": "pw-2"}
    assert "pw-2" not in str(system.client_command)
