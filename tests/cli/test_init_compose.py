"""What `rashomon init` guesses from a compose file, and what it says about that."""

from __future__ import annotations

import ast
import os
import re
import textwrap
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import EXIT_BAD_INPUT
from rashomon.harness.systems.compose.file import preview_compose_file
from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.compose.roles import Role, database_of
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.init.compose.choice import Guess
from tests.cli.test_init import init, written
from tests.support.tiers import first_is_fast

SHOP = """
    services:
      proxy: {image: "nginx:1.27", ports: ["80:80"], depends_on: [api]}
      api:
        build: .
        deploy: {replicas: 2}
        expose: [8080]
        environment: [DATABASE_URL=postgresql://shop:secret@db/shop, REDIS_URL=redis://cache]
        depends_on: {schema: {condition: service_completed_successfully}}
      mailer: {build: ., command: celery -A shop worker}
      schema: {build: ., command: ./apply}
      cache: {image: "redis:7-alpine"}
      db: {image: "postgres:16", environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: secret}}
      metrics: {image: example/postgres-exporter, ports: [9187]}
      console: {image: adminer, profiles: [debug]}
"""


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("COMPOSE_PROFILES", raising=False)


def write(services: str, files: dict[str, str] | None = None) -> None:
    """Write `compose.yaml` and other files. `services` is the whole file, or has a service in each line."""
    text = textwrap.dedent(services)
    text = text if "services:" in text else "services:\n" + textwrap.indent(text, "  ")
    for name, content in {"compose.yaml": text, **(files or {})}.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_bytes(content.encode())


def guessed(services: str, files: dict[str, str] | None = None) -> Guess:
    write(services, files)
    return Guess(Project(Path("compose.yaml")).services.values())


def replicas_of(guess: Guess) -> str:
    return " ".join(service.name for service in guess.replicas)


def said(services: str, files: dict[str, str] | None = None, *options: str) -> str:
    write(services, files)
    result = init("compose.yaml", "--name", "store", *options)
    assert result.exit_code == 0, result.output
    written("store")
    return result.output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("image", "dependency"),
    [("clickhouse/clickhouse-keeper", ""), ("zookeeper", "depends_on: [k1]"), ("acme/quorum", "depends_on: [k1]")],
)
def test_the_coordinators_of_a_database_are_not_its_replicas(image: str, dependency: str) -> None:
    servers = [f"s{number}: {{image: clickhouse/clickhouse-server, {dependency}}}" for number in (1, 2)]
    coordinators = [f"k{number}: {{image: {image}, expose: [2181]}}" for number in (1, 2, 3)]
    assert replicas_of(guessed("\n".join([*coordinators, *servers]))) == "s1 s2"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("port", "title"), [(5432, "PostgreSQL"), (3306, "MySQL"), (6379, "Redis"), (9042, "Cassandra")]
)
def test_the_port_of_a_database_gets_no_http_client(port: int, title: str) -> None:
    output = said("\n".join(f"node{number}: {{image: acme/node, expose: [{port}]}}" for number in (1, 2, 3)))
    assert f"is that of {title}" in output
    assert "http:" not in Path("store.yaml").read_text()


@pytest.mark.slow
def test_an_application_on_a_database() -> None:
    assert said(SHOP) == snapshot("""\
Guessed from compose.yaml:
  proxy    proxy
  api      application, 2 instances
  mailer   worker
  schema   one-time job
  cache    database (Redis)
  db       database (PostgreSQL)
  metrics  exporter or monitoring
  console  not started (profile debug)
Clients talk to api (2 replicas).
The requests in store.yaml are examples: change them to those of your service.
Review store.yaml:
                       basis    change it with
  n1  data, port 8080  assumed  routers, without_clients, http.port
  n2  data, port 8080  assumed  routers, without_clients, http.port
wrote store.yaml, break-store.yaml; next:
  rashomon up store.yaml            # start the system, to check the description
  rashomon run break-store.yaml     # inject faults, and check the history
""")
    case_text, description = (Path(name).read_text() for name in ("break-store.yaml", "store.yaml"))
    assert description == snapshot("""\
# All keys: see "System description keys" in the manual.
compose: compose.yaml
replicas: [api]
# Migrations go into `assemble`, unless the compose file runs them. It runs in a container of api after the start.
# assemble: python manage.py migrate
http:
  port: 8080
  operations:
    # Creates a record with a unique value. A request that is sent again has the same `request_id`.
    create: {request: "POST /orders", body: {item: "{value}"}, headers: {Idempotency-Key: "{request_id}"}}
    # `result` is the path to all values in the JSON response, such as `orders.*.item`.
    list: {request: "GET /orders", result: "*.item"}
  # login:  # runs before a client's first request
  #   - {request: POST /login, form: {user: admin, password: $ADMIN_PASSWORD}, save: {token: access_token}}
  # headers: {Authorization: "Bearer {token}"}
  # flows:  # `rashomon explore` searches these for races, and then needs no `operations`
  #   coupons:
  #     setup:  # creates fresh data for each trial
  #       - {request: POST /coupons, body: {code: "SALE-{unique}", uses: 1}, save: {coupon: id}}
  #     actions:  # the requests that compete for that data
  #       redeem: {request: "POST /coupons/{coupon}/redeem"}
  #       withdraw: {request: "DELETE /coupons/{coupon}"}
  #     # The rows that change in the database are compared. Any other state needs `observe`.
  #     ignore: []  # tables and columns that do not matter, such as [audit_log, users.last_seen]
# assertions:  # commands that must print this output after the faults
#   every order is paid:
#     service: db
#     run: |
#       PGPASSWORD="$POSTGRES_PASSWORD" psql -h 127.0.0.1 -U shop -d shop -Atc 'select count(*) from orders where paid is null'
#     output: "0"
""")
    assert case_text == snapshot("""\
systems: store.yaml
workloads: records
# clients: {resend: true}  # if the service recognizes a request that is sent again
duration_seconds: 10
faults:
  - kill: {target: db}
  - lose-response: {from: api, to: db}
  - lose-response: {from: client, to: api}
  - kill: {target: mailer}
  - kill: {target: cache}
""")


@pytest.mark.slow
@pytest.mark.parametrize(("volumes", "has_records"), first_is_fast([("[data:/data]", True), ("[]", False)]))
def test_an_application_on_a_storage_service_of_its_own(volumes: str, has_records: bool) -> None:
    said(f"""
        api1: &api {{build: ., command: [api], ports: [8080], depends_on: [memos]}}
        api2: *api
        memos: {{build: ., command: [store], volumes: {volumes}}}
    """)
    assert ("create: {request" in Path("store.yaml").read_text()) is has_records
    assert ("kill: {target: memos}" in Path("break-store.yaml").read_text()) is has_records


@pytest.mark.long
def test_the_example_assertion_can_be_switched_on() -> None:
    said(SHOP)
    keys, _, example = Path("store.yaml").read_text().partition("# assertions")
    Path("other.yaml").write_text(f"{keys}assertions" + example.replace("\n# ", "\n"))
    Path("break-other.yaml").write_text("systems: other.yaml\nfaults: none")
    assert written("other")[0].checks.assertions == ["every order is paid"]


@pytest.mark.long
def test_the_example_flow_can_be_switched_on(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ADMIN_PASSWORD", "open-sesame")
    said(SHOP)
    Path("other.yaml").write_text(Path("store.yaml").read_text().replace("\n  # ", "\n  "))
    Path("break-other.yaml").write_text("systems: other.yaml\nworkloads: {flows: {flow: coupons}}")
    assert written("other")[0].workload.options["flow"] == "coupons"


@pytest.mark.slow
@pytest.mark.parametrize("name", first_is_fast(["primary", "client", "n1", "on"]))
def test_a_service_can_have_a_name_that_means_something_else(name: str) -> None:
    said(f"api: {{build: ., ports: [80]}}\n'{name}': {{image: postgres}}")


@pytest.mark.parametrize(
    ("image", "system"),
    [
        ("postgres", "postgresql"),
        ("docker.io/library/postgres:16.2-alpine@sha256:00", "postgresql"),
        ("localhost:5000/postgis/postgis:16-3.4", "postgresql"),
        ("timescale/timescaledb-ha:pg16", "postgresql"),
        ("bitnami/postgresql-repmgr", "postgresql"),
        ("mongo:7", "mongodb"),
        ("percona/percona-server-mongodb", "mongodb"),
        ("mysql:8", "mariadb"),
        ("bitnami/mariadb-galera", "galera"),
        ("valkey/valkey", "redis"),
        ("redis/redis-stack-server", "redis"),
        ("confluentinc/cp-zookeeper", "zookeeper"),
        ("nats:2", "nats"),
        ("mongo-express", None),
        ("example/redis_exporter", None),
        ("example/redis-commander", None),
        ("postgrest/postgrest", None),
        ("example/flask-redis-demo", None),
        ("postgres/shop", None),
    ],
)
def test_images_are_known_by_their_whole_name(image: str, system: str | None) -> None:
    database = database_of(ComposeService("", {"image": image}))
    assert (database and database.client) == system


@pytest.mark.parametrize(
    ("service", "role"),
    [
        ("setup: {image: redis, command: sh /form.sh}", Role.JOB),
        ("load: {image: postgres, entrypoint: [psql, -f, /data.sql]}", Role.JOB),
        ("tables: {build: ., command: python manage.py migrate}", Role.JOB),
        ("web: {build: ., command: sh -c './manage.py migrate && gunicorn shop'}", Role.APPLICATION),
        ("permissions: {image: busybox, command: chown 1 /data}", Role.JOB),
        ("test-db: {image: postgres, command: -c fsync=off}", Role.DATABASE),
        ("seed1: {image: cassandra}", Role.DATABASE),
        ("standby: {image: postgres, command: bash -c 'psql -c 1; exec postgres'}", Role.DATABASE),
        ("db: {image: example/own}", Role.DATABASE),
        ("watcher: {image: redis, command: redis-server /etc/s.conf --sentinel}", Role.SENTINEL),
        ("router: {image: mongo, command: mongos --configdb x}", Role.PROXY),
        ("pool: {image: example/pgbouncer}", Role.PROXY),
        ("frontend: {image: traefik}", Role.PROXY),
        ("frontend: {build: ui, ports: [3000]}", Role.FRONTEND),
        ("graphs: {image: grafana/grafana}", Role.EXPORTER),
        ("admin: {image: mongo-express, ports: [8081]}", Role.TOOL),
        ("api: {build: ., deploy: {replicas: 0}}", Role.INACTIVE),
        ("thing: {image: example/thing}", Role.UNKNOWN),
    ],
)
def test_roles(service: str, role: Role) -> None:
    assert guessed(f"{service}\nother: {{image: redis}}").roles[service.partition(":")[0]] is role


@pytest.mark.slow
@pytest.mark.parametrize(
    ("services", "replicas"),
    [
        ("r1: {image: redis}\nr2: {image: redis}\nmetrics: {image: x/redis_exporter}", "r1 r2"),
        ("lb: {image: x/kv, command: haproxy, ports: [80]}\nkv1: {image: x/kv}\nkv2: {image: x/kv}", "kv1 kv2"),
        ("standby: {image: 'x/kv:standby'}\nprimary: {image: 'x/kv:primary'}", "primary standby"),
        ("alice: {build: ., command: kv --id 1}\nbob: {build: ., command: kv --id 2}", "alice bob"),
        ("kv1: {build: ., image: kv, ports: [80]}\nkv2: {image: kv, ports: [80]}", "kv1 kv2"),
        ("api: {build: ., ports: [80]}\nadmin: {build: ., ports: [81]}\ndb: {image: mysql}", "api"),
        (
            "api: {build: ., ports: [80]}\nusers-db: {image: mysql}\norders-db: {image: mysql}\ndb: {image: mysql}",
            "api",
        ),
        ("api: {build: ., scale: 3}\ndb: {image: redis, scale: 3}", "api"),
        ("etcd1: {image: patroni}\npg1: {image: patroni, links: [etcd1]}\npg2: {image: patroni}", "pg1 pg2"),
        ("web: {image: nginx}\napp: {image: 'php:8-fpm'}\ndb: {image: mysql}", "web"),
        ("cache: {image: redis}\ndb: {image: postgres}\nadmin: {image: adminer, ports: [8080]}", "db"),
        ("login-proxy: {image: x/login, ports: [9000], links: [db]}\ndb: {image: postgres}", "login-proxy"),
        ("sql-proxy: {image: x/pool, ports: [5432], links: [db]}\ndb: {image: postgres}", "db"),
        ("api: {build: ., command: [api], ports: [80]}\nsync: {build: ., command: [sync], ports: [80]}", "api"),
        (
            "shop: {build: ., command: node shop.js, links: [db]}\nfeed: {build: ., command: node feed.js}\ndb: {image: mysql}",
            "shop",
        ),
        (
            "shop: {build: ., command: python -m shop, links: [db]}\nfeed: {build: ., command: python -m feed}\ndb: {image: mysql}",
            "shop",
        ),
        ("alice: {build: ., command: kv alice}\nbob: {build: ., command: kv bob}", "alice bob"),
        ("kv-a: {build: {args: {ZONE: east}}}\nkv-b: {build: {args: {ZONE: west}}}", "kv-a kv-b"),
        ("alice: {build: {args: [NODE_ID=a, N=1]}}\nbob: {build: {args: [NODE_ID=b, N=2]}}", "alice bob"),
        ("api: {build: {args: {PROGRAM: api}}}\nmail: {build: {args: {PROGRAM: mail}}}", "api"),
        ("api: {build: ., profiles: [old]}\nshop: {build: shop}", "shop"),
    ],
)
def test_the_choice_of_replicas(services: str, replicas: str) -> None:
    guess = guessed(services)
    assert (replicas_of(guess), guess.is_certain) == (replicas, True)


def test_the_campaign_names_only_a_database_that_the_application_can_reach() -> None:
    said("api: {build: ., networks: [shop]}\nother: {image: postgres}\ncache: {image: redis, networks: {shop: null}}")
    assert "{from: api, to: cache}" in Path("break-store.yaml").read_text()


@pytest.mark.slow
def test_the_services_that_are_not_started_are_those_that_a_run_leaves_out() -> None:
    services = """
        api: {build: ., ports: [80], depends_on: [db]}
        db: {image: postgres, profiles: [full]}
        console: {image: adminer, profiles: [debug], depends_on: {db: {condition: service_completed_successfully}}}
        old: {image: redis, scale: 0}
    """
    roles = guessed(services).roles
    run = preview_compose_file(Path("compose.yaml"), ["api"], {}).instances(1).values()
    assert {name: role for name, role in roles.items() if role is not Role.INACTIVE} == {
        "api": Role.APPLICATION,
        "db": Role.DATABASE,
    }
    assert [(instance.service, instance.is_job) for instance in run] == [("api", False), ("db", False)]


@pytest.mark.slow
def test_the_campaign_names_no_database_that_a_run_leaves_out() -> None:
    services = "api: {build: ., profiles: [a], environment: [HOST=db]}\ndb: {image: postgres, profiles: [a]}"
    assert snapshot("db is not started (profile a): set COMPOSE_PROFILES") in said(services)


@pytest.mark.slow
def test_the_campaign_kills_workers_and_brokers() -> None:
    said("""
        api: {build: ., ports: [80], depends_on: [events, db, results]}
        events: {image: "rabbitmq:4"}
        db: {image: postgres}
        results: {image: redis}
        sessions: {image: redis}
        worker: {build: ., command: celery worker, scale: 2, depends_on: [events, results]}
        nightly-worker: {build: ., command: celery beat, profiles: [night]}
    """)
    assert Path("break-store.yaml").read_text().partition("faults:\n")[2] == snapshot("""\
  - kill: {target: db}
  - lose-response: {from: api, to: db}
  - lose-response: {from: client, to: api}
  - kill: {target: worker}
  - kill: {target: events}
  - kill: {target: results}
""")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "is_warned"),
    first_is_fast(
        [
            ("volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']", True),
            ("volumes: [{type: bind, source: /run/user/1000/podman/podman.sock, target: /s}]", True),
            ("volumes: ['/var/run:/host']", True),
            ("use_api_socket: true", True),
            ("volumes: ['/run/mysqld/mysqld.sock:/s', './run:/run']", False),
            ("volumes: ['/var/run/docker.sock:/s'], profiles: [admin]", False),
        ]
    ),
)
def test_access_to_the_engine_gets_a_warning(keys: str, is_warned: bool) -> None:
    output = said(f"api: {{build: ., ports: [80]}}\nagent: {{image: example/agent, {keys}}}")
    assert ("Warning: agent mounts the container engine's socket" in output) is is_warned


@pytest.mark.parametrize(
    ("keys", "files", "port"),
    [
        ("ports: ['127.0.0.1:80:3000/tcp']", {}, 3000),
        ("ports: [{target: 53, protocol: udp}, {target: 3000, published: 80}]", {}, 3000),
        ("ports: ['9229:9229', '8001-8003:3000']", {}, 3000),
        ("ports: [2000, 3000], healthcheck: {test: curl localhost:3000/up}", {}, 3000),
        ("ports: ['${SHOP_PORT:-80}:${SHOP_INNER:-${SHOP_OTHER:-3000}}']", {}, 3000),
        ("expose: [$SHOP_PORT]", {".env": '\ufeffA=30\r\n# B=1\r\nexport SHOP_PORT="${A}00" # why\r\n'}, 3000),
        ("env_file: [{path: missing, required: false}, api.env]", {"api.env": "PORT=3000"}, 3000),
        ("command: gunicorn -b 0.0.0.0:3000 shop", {}, 3000),
        ("command: [flask, run]", {}, 5000),
        ("init: true", {"Dockerfile": "FROM node\nENV PORT 3000\nEXPOSE $PORT\n"}, 3000),
        ("init: true", {"site.conf": "proxy_pass http://api:3000;"}, 3000),
        ("ports: ['2222:22', '25:25', 3000]", {}, 3000),
        ("ports: [{target: 7000, app_protocol: amqp}, 3000]", {}, 3000),
        ("ports: [7000, {target: 3000, app_protocol: http}], environment: {PORT: 7000}", {}, 3000),
        ("command: [7000]", {}, None),
    ],
)
def test_the_port(keys: str, files: dict[str, str], port: int | None) -> None:
    guess = guessed(f"api: {{build: ., {keys}}}\nlb: {{image: nginx, volumes: ['./site.conf:/a.conf']}}", files)
    assert guess.port_of(guess.replicas[0]) == port


def test_anchors_extends_include_and_profiles_in_a_file_from_windows() -> None:
    services = """\
        \ufeffinclude: [parts/more.yaml]
        x-node: &node {extends: {file: parts/base.yaml, service: base}}
        services:
          e1: {<<: *node}
          e2: {extends: e1, profiles: [large]}
          e3: {extends: {service: e1}, profiles: [huge]}
    """.replace("\n", "\r\n")
    files = {
        "parts/base.yaml": "services: {base: {build: .}}",
        "parts/Dockerfile": "ARG IMAGE=etcd:3\nFROM ${IMAGE} AS base\nFROM base",
        "parts/more.yaml": "include: [more.yaml]\nservices: {e4: {image: etcd, scale: $SHOP_COUNT}}",
        ".env": "COMPOSE_PROFILES=large\nSHOP_COUNT=2",
    }
    guess = guessed(services, files)
    assert [(service.name, service.instances) for service in guess.replicas] == [("e4", 2), ("e1", 1), ("e2", 1)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("services", "sentence"),
    first_is_fast(
        [
            ("a: {image: x/a}\nb: {image: x/b}", snapshot("Cannot tell which service the clients should talk to")),
            ("cart: {build: a, ports: [80]}\npay: {build: b, ports: [80]}", snapshot("use --replicas pay.")),
            ("api: {build: .}", snapshot("Cannot tell the port")),
            ("db: {image: 'redis:${SHOP_VERSION}'}", snapshot("These variables have no value: SHOP_VERSION")),
            (
                "main: {image: postgres}\nstandby: {image: postgres}",
                snapshot("Nothing in the file sets up replication"),
            ),
            ("m: {image: mongo, command: --replSet a}", snapshot("Nothing in the file initiates the replica set")),
            (
                "e: {image: etcd, environment: [ETCD_ROOT_PASSWORD=x]}",
                snapshot("the password that ETCD_ROOT_PASSWORD sets"),
            ),
            ("r: {image: redis, environment: [REDIS_PASSWORD_FILE=/x]}", snapshot("does not have the password")),
        ]
    ),
)
def test_doubts_are_printed(services: str, sentence: str) -> None:
    assert sentence in said(services)


def constant(name: str) -> Any:
    """Evaluate a constant of the client that was written, without importing its database driver."""
    module = ast.parse(Path("store_client.py").read_text())
    end = next(index for index, node in enumerate(module.body) if re.match(rf"{name}\b", ast.unparse(node)))
    drivers = ("redis", "psycopg", "pymongo", "pymysql", "nats", "kazoo", "tarantool")
    kept = [node for node in module.body[: end + 1] if not ast.unparse(node).partition(" ")[2].startswith(drivers)]
    names: dict[str, Any] = {"__file__": "store_client.py"}
    with patch.dict(os.environ, load_external_system("store.yaml").client_variables):
        exec(compile(ast.Module(kept, []), "store_client.py", "exec"), names)
    return names[name]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "expected"),
    first_is_fast(
        [
            ("image: redis, command: redis-server --port 7000 --requirepass 'a $$b'", {"password": "a $b"}),
            (
                "image: redis, command: [sh, -c, 'redis-server --requirepass $$PW'], environment: {PW: 12}",
                {"password": "12"},
            ),
            (
                "image: postgres, environment: {POSTGRES_USER: u, POSTGRES_PASSWORD: p}",
                {"user": "u", "dbname": "u", "password": "p"},
            ),
            ("image: mysql, environment: [MYSQL_ROOT_PASSWORD=p]", {"user": "root", "password": "p"}),
            (
                "image: mariadb, environment: [MARIADB_USER=u, MARIADB_PASSWORD=p]",
                {"user": "u", "password": "p"},
            ),
            (
                "image: mongo, environment: [MONGO_INITDB_ROOT_USERNAME=u, MONGO_INITDB_ROOT_PASSWORD=p]",
                {"username": "u", "password": "p"},
            ),
            ("image: nats, command: -js --auth p", {"token": "p"}),
        ]
    ),
)
def test_the_client_gets_the_credentials(keys: str, expected: dict[str, Any]) -> None:
    assert snapshot("logs in with the password from") in said(f"db: {{{keys}}}")
    assert constant("LOGIN") == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "files"),
    first_is_fast(
        [
            ("environment: {POSTGRES_PASSWORD: '${SHOP_PW:?}'}", {".env": "SHOP_PW='sesame #1' # the password\r\n"}),
            ("env_file: db.env", {"db.env": 'export POSTGRES_PASSWORD="sesame #1"'}),
            ("environment: {POSTGRES_PASSWORD_FILE: /run/secrets/pw}", {"pw.txt": "sesame #1\n"}),
            ("environment: {POSTGRES_PASSWORD: $SHOP_EXPORTED}", {}),
        ]
    ),
)
def test_a_password_from_another_place_is_not_copied(keys: str, files: dict[str, str], monkeypatch) -> None:
    monkeypatch.setenv("SHOP_EXPORTED", "sesame #1")
    output = said(f"secrets: {{pw: {{file: pw.txt}}}}\nservices:\n  db: {{image: postgres, {keys}}}", files)
    assert constant("LOGIN")["password"] == "sesame #1"
    assert "sesame" not in output + "".join(path.read_text() for path in Path().glob("*store*"))


@pytest.mark.parametrize(
    ("services", "sentence"),
    [
        ("a: {extends: b}\nb: {extends: a}", snapshot("compose.yaml:2: the service 'a' extends itself")),
        ("a: {extends: b}", snapshot("the service 'b' is not defined")),
        ("a: {extends: {file: gone.yaml, service: b}}", snapshot("gone.yaml: there is no such file")),
        pytest.param(
            "\n".join(f"a{number}: {{extends: a{number + 1}}}" for number in range(1100)),
            "is nested too deeply",
            id="chain",
            marks=pytest.mark.slow,
        ),
        ("a:", snapshot("compose.yaml:2: the service 'a' is not defined")),
    ],
)
def test_a_broken_file_is_rejected(services: str, sentence: str) -> None:
    write(services)
    result = init("compose.yaml")
    assert result.exit_code == EXIT_BAD_INPUT
    assert sentence in result.output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("services", "files", "sentence"),
    [
        (f"a: {{image: &text {'x' * 5000}, command: [{'*text, ' * 1000}]}}", {}, "the aliases (*name) expand to too"),
        ("a: {image: a}", {".env": "A=xxxxxxxxxx\n" + "A=$A$A$A$A\n" * 30}, ".env: with A, the variables expand to"),
        (f"a: {{image: {'$A' * 1000}}}", {".env": f"A={'x' * 5000}"}, ".env: with A, the variables expand to"),
        (
            "include: [0.yaml]\nservices: {}",
            {f"{number}.yaml": f"include: [{number + 1}.yaml, {number + 1}.yaml]" for number in range(30)},
            "includes files more than 500 times",
        ),
    ],
    ids=["aliases", "growing variables", "repeated variable", "includes"],
)
def test_a_file_that_expands_too_far_is_rejected(services: str, files: dict[str, str], sentence: str) -> None:
    write(services, files)
    result = init("compose.yaml")
    assert result.exit_code == EXIT_BAD_INPUT
    assert sentence in " ".join(result.output.split())


@pytest.mark.long
@pytest.mark.parametrize(
    "value",
    ["7000", "null", "''", "[]", "[[1], null]", "{a: [1]}", "true", "!reset", "!override [1]", '"\'"', '"a\\0"'],
)
def test_no_type_of_value_causes_a_crash(value: str) -> None:
    keys = "image build command entrypoint ports expose environment env_file depends_on links deploy scale profiles "
    keys += "extends volumes healthcheck labels restart hostname container_name"
    for key in keys.split():
        for image in ("postgres", "example/shop"):
            write(f"services:\n  a1:\n    <<: {{image: {image}}}\n    {key}: {value}\n  a2: {{image: {image}}}")
            result = init("compose.yaml", "--name", f"{key}-{image}")
            assert result.exit_code in (0, EXIT_BAD_INPUT), (key, result.output)


@pytest.mark.slow
@pytest.mark.parametrize(("given", "port"), [(8000, 8080), (8080, 8080), (9000, 9000)])
def test_a_published_port_stands_for_the_port_in_the_container(given: int, port: int) -> None:
    said('one: {build: ., ports: ["8000:8080"]}', None, "--port", str(given))
    assert load_external_system(str(Path("store.yaml").resolve())).description.http.port == port


@pytest.mark.slow
@pytest.mark.parametrize(
    ("peer", "has_tls"),
    [
        ("https://two:8443", True),
        ("http://two:8443", False),
        ("https://two:7000", False),
        ("https://example.org:8443", False),
    ],
)
def test_replicas_that_name_each_other_with_https_get_tls(peer: str, has_tls: bool) -> None:
    said(
        f'one: {{build: ., expose: [8443], environment: {{PEER: "{peer}"}}}}\ntwo: {{build: ., expose: [8443]}}',
        None,
        "--replicas",
        "one,two",
    )
    assert load_external_system(str(Path("store.yaml").resolve())).description.http.tls == has_tls
