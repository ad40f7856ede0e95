"""How `rashomon init` fits a built-in client to a database cluster, and what it says if it cannot."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.harness.systems.compose.roles import Role
from rashomon.init.drafts.clients import BUILTIN_CLIENTS
from tests.cli.test_init import init, written
from tests.cli.test_init_compose import constant, guessed, replicas_of, said, write
from tests.support.tiers import first_is_fast


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def options() -> dict[str, Any]:
    return written("store")[1].description.options


def assemble() -> str:
    return written("store")[1].description.assemble


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "files"),
    first_is_fast(
        [
            ("image: etcd, command: 'etcd --listen-client-urls http://0.0.0.0:7000,http://0.0.0.0:4001'", {}),
            ("image: etcd, environment: ['ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:7000']", {}),
            ("image: nats, command: -js -m 8222 -p 7000", {}),
            (
                "image: nats, volumes: [./a.conf:/a.conf]",
                {"a.conf": "cluster {\n  port: 6222\n}\nlisten: 0.0.0.0:7000"},
            ),
            (
                "image: zookeeper, environment: {ZOO_MY_ID: 2, ZOO_SERVERS: 'server.1=a:1:2;6999 server.2=b:1:2;7000'}",
                {},
            ),
            ("image: cp-zookeeper, environment: {ZOOKEEPER_CLIENT_PORT: 7000}", {}),
            ("image: postgres, command: postgres -c port=7000", {}),
            (
                "image: patroni, volumes: [./p.yml:/p.yml]",
                {"p.yml": "api:\n  listen: a:80\npostgresql:\n  listen: a:7000"},
            ),
            ("image: mysql, volumes: [./etc:/etc/mysql/conf.d]", {"etc/a.cnf": "[mysqld]\n# port = 1\nport = 7000"}),
            ("image: mongo, volumes: [./m.yaml:/m.yaml]", {"m.yaml": "net:\n  port: 7000"}),
            (
                "image: redis, command: redis-server /etc/b.conf, volumes: [./etc:/etc]",
                {"etc/a.conf": "port 6999", "etc/b.conf": "port 7000"},
            ),
            ("image: redis-cluster, environment: [REDIS_PORT=7000], ports: [7000]", {}),
            ("build: .", {"Dockerfile": "FROM redis\nCOPY r.conf /etc/", "r.conf": "port 7000"}),
        ]
    ),
)
def test_the_client_gets_the_port_of_the_file(keys: str, files: dict[str, str]) -> None:
    assert "on port 7000" in said(f"db: {{{keys}}}", files)
    assert constant("PORT") == 7000


@pytest.mark.slow
@pytest.mark.parametrize("client", BUILTIN_CLIENTS)
def test_every_built_in_client_takes_the_port_option(client: str) -> None:
    assert init("--name", "store", "--run", "./server", "--client", client, "--port", "7000").exit_code == 0
    code = Path("store_client.py").read_text()
    assert "\nPORT = 7000\n" in code
    assert "PORT_BY_REPLICA.get(" in code


@pytest.mark.slow
def test_each_replica_can_have_its_own_port() -> None:
    said("""
        docs1: {image: mongo, command: --replSet docs --port 7001, scale: 2}
        docs2: {image: mongo, command: --replSet docs --port 7002}
    """)
    assert constant("PORT_BY_REPLICA") == {"n1": 7001, "n2": 7001, "n3": 7002}
    assert '{"_id": 2, "host": "n3:7002"}' in assemble()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("client", "file", "text"),
    [("http", "store.yaml", "port: [81, 82]"), ("python", "store_client.py", '{"n1": 81, "n2": 82}[host]')],
)
def test_a_service_of_your_own_can_have_a_port_for_each_replica(client: str, file: str, text: str) -> None:
    write("a1: {build: ., ports: [81]}\na2: {build: ., ports: [82]}")
    output = init("compose.yaml", "--name", "store", "--client", client).output
    assert ("data, port 82" in output) is (client == "http")
    assert text in Path(file).read_text()


@pytest.mark.slow
def test_sentinels_in_their_own_containers() -> None:
    services = """
        redis1: {image: redis, command: --requirepass data}
        redis2: {image: redis, command: --requirepass data --replicaof redis1 6379}
        watcher: {image: redis, command: redis-sentinel /s.conf, volumes: [./s.conf:/s.conf], scale: 2}
    """
    output = said(services, {"s.conf": "port 5000\nrequirepass watch\nsentinel monitor carts redis1 6379 2"})
    assert "Cannot tell" not in output
    assert options() == {"sentinel": True}
    assert constant("SENTINELS") == [("watcher-1", 5000), ("watcher-2", 5000)]
    assert constant("LOGIN") == {"password": "data"}
    assert constant("SENTINEL_LOGIN") == {"password": "watch"}
    assert constant("MASTER_NAME") == ""


@pytest.mark.slow
@pytest.mark.parametrize(("script", "has_sentinel"), [("./server", False), ("redis-sentinel a & redis-server", True)])
def test_a_command_has_a_sentinel_only_if_it_starts_one(script: str, has_sentinel: bool) -> None:
    init("--name", "store", "--client", "redis", "--run", script)
    assert options()["sentinel"] is has_sentinel


@pytest.mark.slow
def test_the_source_of_mysql_comes_first_and_gets_the_writes() -> None:
    said("""
        db1: {image: mariadb, environment: [MARIADB_MASTER_HOST=db2]}
        db2: {image: mariadb, command: --read-only=0}
    """)
    description = written("store")[1].description
    assert description.replicas == ["db2", "db1"]
    assert description.client == "store_client.py:MariaDBWithReplicas"
    assert description.options["source"] == "n1"
    assert description.assemble.index("Binlog Dump") < description.assemble.index("CREATE TABLE")


@pytest.mark.slow
def test_mysql_starts_to_replicate_in_the_database_of_the_project() -> None:
    said("db1: &db {image: mysql, environment: [MYSQL_ROOT_PASSWORD=sesame, MYSQL_DATABASE=shop]}\ndb2: *db")
    assert "follow n2 3306" in assemble()
    assert "`shop`.kv" in assemble()
    assert "sesame" not in assemble()
    assert constant("LOGIN")["database"] == "shop"


@pytest.mark.slow
def test_an_arbiter_joins_the_replica_set() -> None:
    said("db1: &db {image: mongo, command: --replSet a}\ndb2: *db\narbiter: *db")
    assert '"host": "arbiter:27017", "arbiterOnly": true' in assemble()


def test_a_script_can_take_the_password_of_redis_from_a_secret() -> None:
    services = """
        secrets: {pw: {file: pw.txt}}
        services:
          a: {image: redis, command: [sh, -c, "PW=$$(cat /run/secrets/pw) && echo requirepass $$PW > a && redis-server a"]}
    """
    said(services, {"pw.txt": "sesame"})
    assert constant("LOGIN") == {"password": "sesame"}


@pytest.mark.slow
def test_redis_with_sentinels_is_more_likely_under_test_than_its_application() -> None:
    guess = guessed("r1: {image: redis}\nr2: {image: redis}\nsentinel: {image: redis}\napp: {build: ., ports: [80]}")
    assert replicas_of(guess) == "r1 r2"


@pytest.mark.slow
def test_the_primary_of_group_replication_is_looked_up() -> None:
    said("db1: &db {image: mysql, command: --group-replication-start-on-boot=on}\ndb2: *db")
    assert options()["source"] == "group"


@pytest.mark.slow
def test_the_password_of_patroni_is_in_the_client_but_not_in_the_description() -> None:
    files = {"p.yml": "postgresql: {authentication: {superuser: {username: admin, password: sesame}}}"}
    said("pg: {image: patroni, volumes: [./p.yml:/p.yml]}", files)
    assert constant("LOGIN") == {"user": "admin", "dbname": "postgres", "password": "sesame"}
    assert "sesame" not in Path("store.yaml").read_text()


@pytest.mark.slow
def test_a_client_can_be_chosen_for_another_image() -> None:
    said("db: {image: cockroach, command: start-single-node --insecure}", None, "--client", "postgresql")
    assert constant("PORT") == 26257
    assert "cockroach sql" in assemble()


@pytest.mark.slow
def test_consul_gets_the_built_in_requests() -> None:
    said("a: {image: consul, command: agent -server -http-port 7000}")
    http = written("store")[1].description.http
    assert http is not None
    assert http.port == 7000
    assert http.operations["write"].request == "PUT /v1/kv/{key}"


@pytest.mark.slow
@pytest.mark.parametrize(("tag", "path"), [("v3.2.1", "/v3alpha/"), ("latest", "/v3beta/"), ("v3.5.9", "/v3/")])
def test_the_gateway_of_etcd_depends_on_its_version(tag: str, path: str) -> None:
    said(f"a: {{image: 'quay.io/coreos/etcd:{tag}'}}")
    assert constant("API") == path


@pytest.mark.slow
@pytest.mark.parametrize(
    ("image", "service", "role"),
    [
        ("kafka", "db3: {image: kafka, environment: [KAFKA_CFG_PROCESS_ROLES=controller]}", Role.CONTROLLER),
        ("mongo", "db3: {image: mongo, environment: [MONGODB_REPLICA_SET_MODE=arbiter]}", Role.CONTROLLER),
        ("mongo", "arbiter: {image: mongo, links: [db1]}", Role.CONTROLLER),
        ("mongo", "mongosetup: {image: mongo, entrypoint: /form.sh, links: [db1]}", Role.JOB),
        ("redis", "db3: {image: redis, ports: [1], command: redis-cli --cluster create db1:1}", Role.JOB),
        ("redis", "db3: {image: redis, environment: {REDIS_CLUSTER_CREATOR: 'yes', REDIS_NODES: db1 db2}}", Role.JOB),
    ],
)
def test_jobs_and_controllers_are_no_replicas(image: str, service: str, role: Role) -> None:
    guess = guessed(f"db1: {{image: {image}}}\ndb2: {{image: {image}}}\n{service}")
    assert guess.roles[service.partition(":")[0]] is role
    assert replicas_of(guess) == "db1 db2"


@pytest.mark.slow
def test_a_member_of_redis_cluster_can_also_create_it() -> None:
    said("""
        r1: {image: redis-cluster, environment: {REDIS_NODES: r1 r2}}
        r2: {image: redis-cluster, environment: {REDIS_NODES: r1 r2, REDIS_CLUSTER_CREATOR: 'yes'}}
    """)
    assert written("store")[1].description.replicas == ["r1", "r2"]
    assert options()["cluster"] is True


@pytest.mark.slow
@pytest.mark.parametrize("variable", ["ETCD_INITIAL_CLUSTER_TOKEN=a", "ETCD_PEER_CLIENT_CERT_AUTH=true"])
def test_other_secrets_are_no_passwords(variable: str) -> None:
    output = said(f"a: {{image: etcd, environment: [{variable}]}}")
    assert "password" not in output
    assert "rashomon run" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("services", "sentence"),
    [
        ("a: {image: rabbitmq}", snapshot("There is no built-in client for RabbitMQ.")),
        ("a: {image: elasticsearch}", snapshot("The requests in store.yaml are examples")),
        ("a: {image: vault}", snapshot("Vault must be unsealed")),
        ("a: {image: 'tarantool/tarantool:3'}", snapshot("The client needs a user that can execute Lua")),
        ("a: {image: nats}", snapshot("The client needs JetStream")),
        ("a: {image: etcd, command: '--listen-client-urls=https://a:2379'}", snapshot("The servers require TLS")),
        ("a: {image: mysql, command: --read-only}", snapshot("would write to a, which seems to be a replica")),
        (
            "db1: {image: postgres, volumes: [./a.sh:/docker-entrypoint-initdb.d/a.sh]}\ndb2: {image: postgres}",
            snapshot("Nothing in the file sets up replication"),
        ),
        (
            "db1: {image: mysql, environment: [MYSQL_ROOT_PASSWORD=a]}\n"
            "db2: {image: mysql, environment: [MYSQL_ROOT_PASSWORD=b]}",
            snapshot("The servers have different passwords"),
        ),
        (
            "a: {image: redis, command: redis-server /r/a.conf, volumes: [./r:/r]}",
            snapshot("Cannot read /r/a.conf of a"),
        ),
        ("a: {image: redis, command: sh -c 'echo requirepass $$X > a'}", snapshot("does not have the password")),
    ],
)
def test_no_run_is_advised_without_a_working_client(services: str, sentence: str) -> None:
    output = said(services)
    assert sentence in output
    assert "rashomon run" not in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("image", "stores", "other", "replicas"),
    [
        ("consul", "agent -server", "agent -retry-join consul-server", "db1 db2"),
        ("consul", "agent -server", "agent -config-file /unknown.json", "db1 db2 db3"),
        ("nats", "-js", "--routes nats://db1:6222", "db1 db2"),
        ("nats", "-js", "-c /unknown.conf", "db1 db2 db3"),
    ],
)
def test_members_without_data_are_no_replicas(image: str, stores: str, other: str, replicas: str) -> None:
    guess = guessed(f"""
        db1: &db {{image: {image}, command: {stores}}}
        db2: *db
        db3: {{image: {image}, command: "{other}"}}
    """)
    assert replicas_of(guess) == replicas


def test_consul_has_to_accept_clients_from_other_containers() -> None:
    output = said("""
        db1: {image: consul, command: agent -server -client=0.0.0.0}
        db2: {image: consul, command: agent -server, environment: [CONSUL_CLIENT_INTERFACE=eth0]}
        db3: {image: consul, command: agent -server}
    """)
    assert snapshot("The HTTP API of db3 listens only on 127.0.0.1") in output
    assert "rashomon run" not in output


@pytest.mark.slow
def test_the_image_of_a_vendor_is_recognized_by_its_name_and_port() -> None:
    said("""
        db1: &db {image: acme/acme-postgres, ports: [5432], environment: [PG_ROOT_PASSWORD=sesame]}
        db2: *db
        db3: {image: acme/postgres-proxy, ports: [5432]}
        db4: {image: acme/postgres-browser, ports: [8080], profiles: [debug]}
    """)
    assert written("store")[1].description.replicas == ["db1", "db2"]
    assert constant("LOGIN") == {"user": "postgres", "dbname": "postgres", "password": "sesame"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "is_created"),
    first_is_fast(
        [
            ("command: sh -c 'redis-server --cluster-enabled yes & redis-cli --cluster create r1:1 r2:1; wait'", True),
            ("healthcheck: {test: [CMD, redis-cli, --cluster, create, 'r1:1', 'r2:1']}", True),
            ("command: --cluster-enabled yes", False),
        ]
    ),
)
def test_a_command_of_a_replica_can_create_the_redis_cluster(keys: str, is_created: bool) -> None:
    output = said(f"r1: {{image: redis, command: --cluster-enabled yes}}\nr2: {{image: redis, ports: [6379], {keys}}}")
    assert ("Nothing in the file creates the cluster" not in output) is is_created


@pytest.mark.parametrize(
    ("keys", "is_blocked"),
    first_is_fast(
        [
            ("image: mongo, healthcheck: {test: 'mongosh --eval rs.initiate(host.docker.internal:7001)'}", True),
            ("image: redis, command: --replicaof host.docker.internal 7001", True),
            ("image: etcd, command: '--advertise-client-urls http://host.docker.internal:7001'", False),
            ("image: etcd, environment: ['TRACING=host.docker.internal:4317']", False),
        ]
    ),
)
def test_replicas_cannot_reach_each_other_through_published_ports(keys: str, is_blocked: bool) -> None:
    output = said(f"db1: &db {{{keys}, ports: ['7001:7000']}}\ndb2: *db")
    assert ("reach each other through host.docker.internal" in output) is is_blocked


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flag", "is_stale"), [("", True), ("--wsrep_sync_wait=0", True), ("--wsrep-sync-wait=7", False)]
)
def test_the_stale_reads_of_galera_are_announced(flag: str, is_stale: bool) -> None:
    output = said(f"db: {{image: mariadb, command: --wsrep-on {flag}}}")
    assert ("Galera allows stale reads" in output) is is_stale


@pytest.mark.slow
@pytest.mark.parametrize(("flag", "is_local"), [("", True), ("--skip-grant-tables", False)])
def test_mysql_from_a_package_has_no_account_for_the_client(flag: str, is_local: bool) -> None:
    files = {"Dockerfile": "FROM debian:12\nRUN apt-get install -y mariadb-server"}
    output = said(f"db: {{build: ., command: mariadbd {flag}}}", files)
    assert ("root can log in only locally" in output) is is_local


@pytest.mark.slow
def test_the_replicas_of_mysql_can_have_their_own_password() -> None:
    services = """
        db1: {image: mariadb, environment: [MARIADB_ROOT_PASSWORD=first]}
        db2: {image: mariadb, scale: 2, environment: ['MARIADB_ROOT_PASSWORD=${OTHER}', MARIADB_MASTER_HOST=db1]}
    """
    assert "rashomon run" in said(services, {".env": "OTHER=sesame"})
    assert constant("LOGIN")["password"] == "first"
    assert constant("PASSWORD_BY_REPLICA") == {"n2": "sesame", "n3": "sesame"}
    assert "sesame" not in Path("store_client.py").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("keys", ["image: 'mysql:5.6'", "image: 'mariadb:10.1', command: --wsrep-on"])
def test_the_primary_key_fits_the_index_limit_of_old_servers(keys: str) -> None:
    said(f"db: {{{keys}}}")
    assert "VARBINARY(767) PRIMARY KEY" in assemble()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "replicas"),
    [
        ("dbslave1", "dbmaster", "dbmaster dbslave1"),
        ("replicaDb", "primaryDb", "primaryDb replicaDb"),
        ("replicated1", "replicated2", "replicated1 replicated2"),
        ("shopmaster", "blogmaster", "shopmaster"),
    ],
)
def test_the_role_in_a_name_needs_no_separator(first: str, second: str, replicas: str) -> None:
    assert replicas_of(guessed(f"{first}: {{image: mysql}}\n{second}: {{image: mysql}}")) == replicas


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tag", "is_old"), [("3", True), ("4.2.8", True), ("4-xenial", True), ("4", False), ("4.4", False), ("8.2", False)]
)
def test_mongodb_can_be_too_old_for_the_driver(tag: str, is_old: bool) -> None:
    assert ("need MongoDB 4.4" in said(f"db: {{image: 'mongo:{tag}'}}")) is is_old


@pytest.mark.slow
def test_the_client_of_tarantool_logs_in_and_creates_its_spaces() -> None:
    variables = "TARANTOOL_USER_NAME=shop, TARANTOOL_USER_PASSWORD=sesame"
    assert "rashomon run" in said(f"db: {{image: 'tarantool/tarantool:2.11', environment: [{variables}]}}")
    assert constant("LOGIN") == {"user": "shop", "password": "sesame"}
    assert constant("CREATES_SPACES") is True
