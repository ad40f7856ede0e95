"""Checkpoints of a Compose project restore rows, Redis and files together, and never change the user's originals."""

from __future__ import annotations

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

from rashomon.flows.checkpoints.project import NoTablesYet, ProjectCheckpoints, RestoreError
from rashomon.flows.database.observers import DatabaseObservers
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.by_name import make_system
from tests.harness.systems.end_to_end.test_compose_applications import DESCRIPTION, docker, parts_of
from tests.support import ROOT
from tests.support.database_services import shop_image
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

PASSWORD = "open sesame"
APPLICATION = """
import http.server, os, sqlite3
os.makedirs("/data/queue", exist_ok=True)
os.makedirs("/data/repositories", exist_ok=True)
kept = open("/data/app.log", "a"), open("/data/queue/000001.log", "a"), open("/bound/original")
os.chown("/data/app.log", 1000, 1000)
for path in ("/data/index.bin", "/tmp/local.db"):
    sqlite3.connect(path).execute("CREATE TABLE IF NOT EXISTS t (n)")
http.server.HTTPServer(("", 8000), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
ROOTS = "/data/repositories /bound /external /device /anonymous /single"
WRITE_EVERYWHERE = (
    "for f in /bound/original /external/original /device/original /anonymous/new /single; do echo x >>$f; done"
)


@contextmanager
def described(directory):
    """Write a project with every kind of mount, and verify afterwards that the originals are untouched."""
    require_networks()
    image = shop_image("PYTHON_IMAGE", "python:3.15-slim")
    volume = docker("volume", "create").strip()
    for name in ("bound/original", "device/original", "nested/original", "single"):
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text("original\n")
    mounts = "data:/data ./bound:/bound ./nested:/bound/nested:ro external:/external device:/device /anonymous ./single:/single"
    idle = {"image": image, "command": ["sleep", "infinity"]}
    services = {
        "api": {
            "image": image,
            "command": ["python3", "-c", APPLICATION],
            "volumes": mounts.split(),
            "depends_on": {"db": {"condition": "service_healthy"}},
        },
        "db": {
            "image": shop_image("POSTGRES_IMAGE", "postgres:19"),
            "environment": {"POSTGRES_PASSWORD": "secret"},
            "healthcheck": {"test": "pg_isready --host 127.0.0.1", "interval": "2s", "start_period": "60s"},
        },
        "cache": {
            "image": shop_image("REDIS_IMAGE", "redis:8"),
            "command": ["redis-server", "--port", "6380", "--requirepass", PASSWORD],
        },
        "mongo": idle,
        "rabbitmq": idle,
    }
    device = {"driver_opts": {"type": "none", "o": "bind", "device": str(directory / "device")}}
    volumes = {"data": {}, "external": {"external": True, "name": volume}, "device": device}
    (directory / "compose.yml").write_text(json.dumps({"services": services, "volumes": volumes}))
    (directory / "app.yaml").write_text(DESCRIPTION)
    shell = "run", "--rm", "--network=none", f"--volume={volume}:/a", f"--volume={directory}:/b:ro", image, "sh", "-c"
    listing = "find /a /b/* -printf '%p %s %C@\\n' | sort"
    try:
        before = docker(*shell, f"echo original >/a/original; {listing}")
        yield directory / "app.yaml"
        assert docker(*shell, listing) == before
    finally:
        docker("volume", "rm", volume)


class RunningProject:
    def __init__(self, cluster, checkpoints):
        self.cluster = cluster
        self.checkpoints = checkpoints

    def run(self, name, *command):
        return docker("exec", self.cluster.host.container(name).id, *command).strip()

    def sh(self, script):
        return self.run("n1", "sh", "-ec", script)

    def sql(self, statements):
        return self.run("db", "psql", "-U", "postgres", "-Atc", statements)

    def redis(self, command):
        return self.run("cache", "redis-cli", "-p", "6380", "-a", PASSWORD, *command.split())

    def files(self):
        listing = f"find {ROOTS} -printf '%p %y %m %U %G %l\\n' -type f -printf '%p %T@\\n' -exec cksum {{}} +"
        return sorted(self.sh(f"{listing} | cat -v").splitlines())


@contextmanager
def running(description):
    with (
        make_cluster("local", 1, make_system(str(description), {})) as cluster,
        closing(DatabaseObservers(cluster, [])) as databases,
        closing(ProjectCheckpoints(cluster, databases)) as checkpoints,
    ):
        project = RunningProject(cluster, checkpoints)
        with pytest.raises(NoTablesYet, match="no tables in db"):
            checkpoints.start()
        project.sql("CREATE TABLE orders (id serial)")
        checkpoints.start()
        yield project


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    with described(tmp_path_factory.mktemp("project")) as description, running(description) as project:
        yield project


def test_the_stores_that_are_left_out_are_named(project):
    initial = project.checkpoints.reset()
    assert project.checkpoints.services == ["db"]
    assert project.checkpoints.unrestored == {
        "mongo": "MongoDB",
        "api:/data/index.bin": "an SQLite database",
        "api:/tmp/local.db": "an SQLite database",
    }
    assert project.checkpoints.notes() == [
        "checkpoints leave out api:/data/app.log and api:/data/queue (the application keeps files open there)"
    ]
    project.sh("cd /data; echo kept | tee app.log queue/CURRENT")
    assert project.checkpoints.save().other_stores == ()
    project.sh("touch /data/upload")
    project.checkpoints.restore(initial)
    assert project.sh("cd /data; test ! -e upload; cat app.log queue/CURRENT") == "kept\nkept"


def test_files_are_restored_with_their_kind_owner_and_mode(project):
    states = {project.checkpoints.reset(): project.files()}
    for script in (
        "mkdir -p a/b; echo 1 >a/b/c; echo 1 >f; ln f hard; ln -s /bound/ link; chown -hR 7:8 .; chmod 4750 f; chmod 500 a",
        "rm -r a link; ln -s ../queue a; mkdir link; echo 2 >link/original; echo 2 >f; touch \"$(printf '\\377')\"",
        f"rm -r f link; mkdir f; touch link; {WRITE_EVERYWHERE}",
    ):
        project.sh(f"cd /data/repositories; {script}")
        checkpoint = project.checkpoints.save()
        assert "api:/data" in checkpoint.other_stores
        states[checkpoint] = project.files()
    for index in (1, 3, 0, 2, 1, 0, 3):
        project.sh(WRITE_EVERYWHERE)
        project.checkpoints.restore(checkpoint := list(states)[index])
        assert project.files() == states[checkpoint]
        assert project.checkpoints.save().other_stores == ()
    project.checkpoints.reset()
    with pytest.raises(RestoreError, match="earlier replay"):
        project.checkpoints.restore(checkpoint)


def test_redis_keys_get_their_values_and_lifetimes_back(project):
    initial = project.checkpoints.reset()
    for command in ("SET login ann EX 1000", "SET short 1 EX 1000", "-n 3 HSET cart a 1", "SET lasting 1"):
        project.redis(command)
    saved = project.checkpoints.save()
    assert saved.other_stores == ("cache",)
    for command in ("PEXPIRE login 1", "EXPIRE short 50", "-n 3 HSET cart b 2", "EXPIRE lasting 50", "-n 5 SET new 1"):
        project.redis(command)
    project.checkpoints.restore(saved)
    assert project.checkpoints.save().other_stores == ()
    assert min(int(project.redis(f"TTL {key}")) for key in ("login", "short")) > 900
    assert [project.redis(command) for command in ("-n 3 HKEYS cart", "TTL lasting", "-n 5 DBSIZE")] == ["a", "-1", "0"]
    project.checkpoints.restore(initial)
    assert project.redis("-n 3 DBSIZE") == "0"


def test_blocked_workers_keep_waiting(project):
    initial = project.checkpoints.reset()
    project.redis("XGROUP CREATE events workers $ MKSTREAM")
    saved = project.checkpoints.save()
    project.redis("XGROUP CREATE events others $")
    with ThreadPoolExecutor() as pool:
        jobs = pool.map(project.redis, ["BLPOP jobs 30", "XREADGROUP GROUP workers w BLOCK 30000 STREAMS events >"])
        wait_for(lambda: "blocked_clients:2" in project.redis("INFO clients"))
        project.checkpoints.restore(saved)
        project.checkpoints.restore(initial)
        project.redis("RPUSH jobs mail")
        project.redis("XADD events * job mail")
        assert [job.split()[-1] for job in jobs] == ["mail", "mail"]


def test_checkpoints_survive_a_kill_of_every_container(project):
    project.checkpoints.reset()
    project.sql("INSERT INTO orders DEFAULT VALUES")
    project.redis("SET login ann")
    assert [change.new for change in project.checkpoints.changes()["db"]] == [{"id": 1}]
    saved = project.checkpoints.save()
    files = project.files()
    project.sql("DELETE FROM orders")
    project.sh(WRITE_EVERYWHERE)
    for name in ("db", "cache", "n1"):
        project.cluster.kill(name)
        project.cluster.restart(name)
    project.checkpoints.restore(saved)
    assert (project.sql("TABLE orders"), project.redis("GET login"), project.files()) == ("1", "ann", files)


def restore_forever(description):
    with running(description) as project:
        project.sh(WRITE_EVERYWHERE)
        changed = project.checkpoints.save()
        project.sh("rm /bound/original /external/original /device/original")
        removed = project.checkpoints.save()
        print(project.cluster.host.facts()["compose_project"], flush=True)
        while True:
            project.checkpoints.restore(changed)
            project.checkpoints.restore(removed)


def test_sigkill_leaves_no_helper_and_changes_no_original(tmp_path):
    with described(tmp_path) as description:
        program = f"from {__name__} import restore_forever; restore_forever({str(description)!r})"
        with subprocess.Popen([sys.executable, "-c", program], cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
            try:
                name = process.stdout.readline().strip()
            finally:
                process.kill()
        assert name
        wait_for(lambda: not parts_of(process), 90)
        assert not docker("ps", "--all", "--quiet", f"--filter=label=com.docker.compose.project={name}")
