"""A Compose project does not change servers outside it. Disposable containers stand for the user's own servers."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest
from inline_snapshot import snapshot

from rashomon.flows.checkpoints.project import ProjectCheckpoints, RestoreError
from rashomon.flows.database.client import SqlError
from rashomon.flows.database.observers import DatabaseObservers
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.by_name import make_system
from tests.flows.end_to_end.test_database_journals import needs_mariadb
from tests.harness.systems.end_to_end.test_compose_applications import docker
from tests.support.database_services import PASSWORD, PROGRAMS, database_service, from_this_machine, shop_image
from tests.support.har_entries import entry, reply, write_har
from tests.support.trial import Trial
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

HOST = "host.docker.internal"
TO_HOST = {"extra_hosts": [f"{HOST}:host-gateway"]}
OPERATIONS = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}}
APPLICATION = """
import http.server, os, socket, psycopg

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"null")

    def do_PUT(self):  # loses the write, which is a violation
        try:
            count()
        except OSError:
            pass
        self.do_GET()

    def do_POST(self):
        if self.path == "/visits":
            count()
        with psycopg.connect(os.environ["URL"]) as db:
            db.execute("INSERT INTO notes DEFAULT VALUES")
        self.do_GET()

def count():
    global redis  # later requests open no connection
    redis = redis or socket.create_connection((os.environ["HOST"], os.environ["PORT"]), 5)
    redis.sendall(b"INCR visits\\r\\n")
    redis.recv(100)

redis = None
http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""


class OutsideServer:
    def __init__(self, container, port):
        self.container = container
        self.port = port
        """The port of this machine at which the server is published."""

    def run(self, *command):
        return docker("exec", self.container, *command).strip()

    def succeeds(self, *command):
        return (
            subprocess.run(["docker", "exec", self.container, *command], capture_output=True, check=False).returncode
            == 0
        )


@contextmanager
def outside_server(service, port, *is_ready):
    """Start a container that is published only on this machine's address in Docker's default network."""
    require_networks()
    options = [f"--env={name}={value}" for name, value in service.get("environment", {}).items()]
    options += [f"--volume={volume}" for volume in service.get("volumes", ())]
    gateway = docker("run", "--rm", "--add-host=own:host-gateway", python()["image"], "getent", "hosts", "own").split()[
        0
    ]
    command = [f"--publish={gateway}::{port}", *options, service["image"], *service.get("command", ())]
    container = docker("run", "--detach", *command).strip()
    try:
        server = OutsideServer(container, int(docker("port", container, str(port)).rpartition(":")[2]))
        wait_for(lambda: server.succeeds(*is_ready), 120)
        yield server
    finally:
        docker("rm", "--force", "--volumes", container)


@pytest.fixture
def redis():
    with outside_server({"image": shop_image("REDIS_IMAGE", "redis:8")}, 6379, "redis-cli", "ping") as server:
        yield server


def python(*arguments):
    return {"image": shop_image("PYTHON_IMAGE", "python:3.15-slim"), "command": ["python3", *arguments], **TO_HOST}


def forwarder(place, server):
    service = from_this_machine(sys.executable, str(PROGRAMS / "forwarder.py"), place, HOST, str(server.port))
    return service | TO_HOST


def postgres(directory):
    (directory / "schema.sql").write_text(
        "CREATE TABLE notes (id serial PRIMARY KEY); INSERT INTO notes DEFAULT VALUES;"
    )
    return {
        "image": shop_image("POSTGRES_IMAGE", "postgres:19"),
        "environment": {"POSTGRES_PASSWORD": PASSWORD, "POSTGRES_INITDB_ARGS": "--no-sync"},
        "volumes": [f"{directory}/schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro"],
        "healthcheck": {"test": "pg_isready --host 127.0.0.1", "interval": "1s", "start_period": "60s"},
    }


def application(server):
    environment = {"HOST": HOST, "PORT": server.port, "URL": f"host=db user=postgres password='{PASSWORD}'"}
    return from_this_machine(sys.executable, "-c", APPLICATION) | TO_HOST | {"environment": environment}


def describe(directory, services, http=None, **keys):
    """Write a project and its description, and return the path of the description."""
    services = {"api": python("-m", "http.server"), **services}
    description = {
        "compose": "compose.yml",
        "replicas": ["api"],
        "http": {"port": 8000, **(http or {"operations": OPERATIONS})},
    }
    (directory / "compose.yml").write_text(json.dumps({"services": services}))
    (directory / "app.yaml").write_text(json.dumps(description | keys))
    return str(directory / "app.yaml")


@contextmanager
def running(description):
    with make_cluster("local", 1, make_system(description, {})) as cluster:
        cluster.begin_run("test", seed=0)
        with closing(DatabaseObservers(cluster, [])) as databases:
            yield cluster, databases


def run_campaign(trial, campaign):
    with trial.start(campaign) as process:
        output, _ = process.communicate(timeout=200)
    return process.returncode, " ".join(output.split())


def test_a_restore_leaves_a_redis_behind_a_forwarder_unchanged(tmp_path, redis):
    services = {"db": postgres(tmp_path), "redis": forwarder("6379", redis)}
    with (
        running(describe(tmp_path, services, outside_hosts=[HOST])) as (cluster, databases),
        closing(ProjectCheckpoints(cluster, databases)) as checkpoints,
    ):
        initial = checkpoints.start()
        redis.run("redis-cli", "set", "written", "meanwhile")
        checkpoints.restore(initial)
        assert checkpoints.unrestored == snapshot(
            {"redis": "Redis (its container only forwards to a server elsewhere)"}
        )
    assert redis.run("redis-cli", "get", "written") == "meanwhile"


def test_a_migration_leaves_a_postgresql_on_this_machine_unchanged(tmp_path):
    with outside_server(postgres(tmp_path), 5432, "pg_isready", "--host", "127.0.0.1") as server:
        command = ["psql", f"--host={HOST}", f"--port={server.port}", "--username=postgres", "-c", "DELETE FROM notes"]
        job = {"image": postgres(tmp_path)["image"], "command": command, "environment": {"PGPASSWORD": PASSWORD}}
        api = python("-m", "http.server") | {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
        describe(tmp_path, {"api": api, "migrate": job | TO_HOST})
        code, output = run_campaign(Trial(tmp_path), "systems: app.yaml")
        assert server.run("psql", "--username=postgres", "-Atc", "TABLE notes") == "1"
    assert code == 4
    assert f"from migrate to {HOST}:{server.port}, because" in output
    assert f"add `outside_hosts: [{HOST}:{server.port}]`" in output


@pytest.mark.parametrize("name", ["postgresql", pytest.param("mariadb", marks=needs_mariadb)])
def test_a_database_behind_a_forwarder_gets_no_trigger(tmp_path, name):
    service = database_service(name, tmp_path)
    if name == "postgresql":
        port, socket = 5432, "/run/postgresql/.s.PGSQL.5432"
        query = ["env", f"PGPASSWORD={PASSWORD}", "psql", "--host=127.0.0.1", "--username=postgres", "-Atc"]
    else:
        port, socket = 3306, "/run/mysqld/mysqld.sock"
        query = ["mariadb", "--no-defaults", "--host=127.0.0.1", f"--password={PASSWORD}", "-uroot", "-Dtest", "-Ne"]
    with outside_server(service, port, *query, "CREATE TABLE notes (id int PRIMARY KEY)") as server:
        proxy = forwarder(socket, server) | {"environment": service["environment"]}
        proxy["volumes"] += [
            service["volumes"][-1],
            "/etc/passwd:/etc/passwd:ro",
            "/etc/alternatives:/etc/alternatives:ro",
        ]
        proxy["healthcheck"] = {"test": f"test -S {socket}", "interval": "1s", "start_period": "60s"}
        with running(describe(tmp_path, {name: proxy}, outside_hosts=[HOST])) as (cluster, databases):
            with pytest.raises(SqlError, match="only forwards to a server elsewhere"):
                databases.journal_of(name).install()
            with pytest.raises(RestoreError, match=f"{name} is a proxy"):
                ProjectCheckpoints(cluster, databases).start()
        assert (
            server.run(*query, "SELECT count(*) FROM information_schema.triggers WHERE trigger_schema <> 'sys'") == "0"
        )


def test_a_run_with_a_blocked_connection_is_unknown_in_every_command(tmp_path, redis):
    trial = Trial(tmp_path)
    describe(tmp_path, {"api": application(redis)})
    outputs = [run_campaign(trial, "systems: app.yaml")]
    directory = str(trial.run_directory())
    outputs += [trial.run("check", directory), trial.run("check", directory, "--model", "register")]
    outputs.append(trial.run("explore", str(tmp_path / "app.yaml"), "--runs", "1", "--results", str(trial.results)))
    for code, output in outputs:
        assert code == 2, output
        assert f"from api to {HOST}:{redis.port}, because" in " ".join(output.split())
    assert trial.run("report", directory)[0] == 0
    assert "outside_hosts" in (trial.run_directory() / "report.html").read_text()
    assert redis.run("redis-cli", "dbsize") == "0"


@pytest.mark.parametrize(("skip", "code"), [([], 2), (["POST /visits"], 0)], ids=["tested", "skipped"])
def test_a_recorded_request_that_uses_an_allowed_host_is_not_valid(tmp_path, redis, skip, code):
    write_har(tmp_path / "visit.har", *(entry(f"POST {path}", {}, reply("null")) for path in ("/visits", "/notes")))
    http = {"recording": {"files": "visit.har", "skip": skip}}
    describe(
        tmp_path, {"api": application(redis), "db": postgres(tmp_path)}, http, outside_hosts=[f"{HOST}:{redis.port}"]
    )
    actual, output = run_campaign(Trial(tmp_path), "systems: app.yaml\nworkloads: flows\nduration_seconds: 90")
    assert actual == code, output
    assert (f"POST /visits uses {HOST}:{redis.port}, which is outside the project" in output) == (not skip)
    assert output.count(f"api connected to {HOST}:{redis.port} outside the project") == 1
    assert int(redis.run("redis-cli", "get", "visits")) > 0


def test_another_host_is_reachable_only_if_it_is_listed(tmp_path):
    server = python("-c", "import time; time.sleep(300)")
    store = {"image": shop_image("REDIS_IMAGE", "redis:8"), "command": ["--port", "7000"]}
    with (
        outside_server(server, 8000, "true") as web,
        outside_server(store, 7000, "redis-cli", "-p", "7000", "ping") as redis,
        running(
            describe(tmp_path, {"other": server | {"network_mode": "bridge"}}, outside_hosts=["web.test:8000"])
        ) as (cluster, _),
    ):
        (network,) = cluster.host.holder("n1").addresses
        for alias, outside in {"web.test": web, "store.test": redis}.items():
            docker("network", "connect", "--alias", alias, network, outside.container)
        try:
            web.run("sh", "-c", "head -c 5000000 /dev/zero >/large; python3 -m http.server -d / >/dev/null 2>&1 &")
            wait_for(
                lambda: web.succeeds("python3", "-c", "import socket; socket.create_connection(('127.0.0.1', 8000))")
            )

            def execute(name, program):
                program = f"import socket, urllib.request; {program}"
                command = ["docker", "exec", cluster.host.container(name).id, "python3", "-c", program]
                done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
                return (done.stdout + done.stderr).splitlines()[-1]

            write = "s = socket.create_connection(('{}', {}), 5); s.sendall(b'SET key 1\\r\\n'); print(s.recv(9))"
            download = "print(len(urllib.request.urlopen('http://web.test:8000/large', timeout=30).read()))"
            address = docker(
                "inspect", "--format={{.NetworkSettings.Networks.bridge.IPAddress}}", redis.container
            ).strip()
            assert execute("n1", download) == "5000000"
            assert "ConnectionRefusedError" in execute("n1", write.format("store.test", 7000))
            assert "ConnectionRefusedError" in execute("n1", write.format("web.test", 443))
            assert "ConnectionRefusedError" in execute("other", write.format(address, 7000))
            execute("n1", f"print(socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', ('{HOST}', {web.port})))")
            wait_for(lambda: HOST in cluster.network.blocked_connections())
            decisions = {
                (use.service, use.connection.address): use.connection.decision for use in cluster.network.outside_uses()
            }
        finally:
            for outside in (web, redis):
                docker("network", "disconnect", network, outside.container)
        assert redis.run("redis-cli", "-p", "7000", "dbsize") == "0"
    assert decisions == {
        ("api", "web.test:8000"): "allowed",
        ("api", "store.test:7000"): "blocked",
        ("api", "web.test:443"): "blocked",
        ("api", f"{HOST}:{web.port}"): "blocked",
        ("other", f"{address}:7000"): "blocked",
    }
