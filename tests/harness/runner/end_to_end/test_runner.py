"""Compose projects in the runner container. An ordinary user without user namespaces runs Rashomon from a wheel, against an
engine that has its own root directory, network and process IDs.
"""

from __future__ import annotations

import json
import os
import pty
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import partial
from importlib import metadata
from pathlib import Path

import pytest
import yaml

from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.runner.image import BASE, ensure_packages
from rashomon.harness.systems.compose.format import Project
from rashomon.harness.systems.compose.variables import Variables
from tests.cli.end_to_end.test_wheel import build, pip
from tests.flows.end_to_end.test_recorded_shop import EXPLORE, PASSWORD, RECORD, record, send_requests
from tests.harness.systems.end_to_end.test_shop import SHOP, in_turn
from tests.support import ROOT
from tests.support.ordinary_user import NOBODY, as_ordinary_user
from tests.support.other_machines import isolated_engine, without_user_namespaces
from tests.support.waiting import wait_for

pytestmark = [
    pytest.mark.long,
    pytest.mark.docker(images=False),
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.getuid() != 0, reason="needs root: only root can start an engine"),
]

NOTICE = "rashomon: using a runner container, which gets the Docker engine's socket, because "
SECRET = "correct-horse-battery"
API_IMAGE = "rashomon-test-shop-api"

SERVER = """
import http.server, os, pathlib
values = {}
pathlib.Path("/data/written").touch()
print("started with", pathlib.Path("/shared/greeting").read_text(), *sorted(os.listdir("/data")), flush=True)

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(values.get(self.path, b"null"))

    def do_PUT(self):
        length = int(self.headers["Content-Length"])
        if len(body := self.rfile.read(length)) == length:  # a fault can cut the request short
            values[self.path] = body
            self.do_GET()

    def log_message(self, *arguments):
        pass

http.server.ThreadingHTTPServer.request_queue_size = 128  # the check of the client opens 20 connections at once
http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""
CLIENT = f"""
import http.client, json, os

class Client:
    def connect(self, host, timeout):
        assert os.environ["STORE_PASSWORD"][::-1] == {SECRET[::-1]!r}
        self.connection = http.client.HTTPConnection(host, 8000, timeout=timeout)
        self.connection.connect()

    def read(self, key):
        self.connection.request("GET", f"/{{key}}")
        return json.load(self.connection.getresponse())

    def write(self, key, value):
        self.connection.request("PUT", f"/{{key}}", json.dumps(value).encode())
        json.load(self.connection.getresponse())
"""


class Machine:
    """The user's machine. `share` is the only directory that the engine sees."""

    def __init__(self, directory, variables, python_image):
        self.python_image = python_image
        self.share, self.site = directory / "share", directory / "site"
        self.environment = {name: value for name, value in os.environ.items() if name != "DOCKER_CONTEXT"}
        self.environment |= {**variables, "PYTHONPATH": str(self.site), "TMPDIR": str(directory / "private")}
        self.environment["STORE_PASSWORD"] = SECRET

    def start(self, project, *arguments, module="rashomon.cli.main", variables=None, **streams):
        command = [*as_ordinary_user(project), *without_user_namespaces(), sys.executable, "-m", module, *arguments]
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **streams}
        return subprocess.Popen(command, env=self.environment | (variables or {}), text=True, **streams)

    def run(self, project, *arguments, expect=0, typed=None, **options):
        with self.start(project, *arguments, stdin=subprocess.PIPE, **options) as process:
            output, errors = process.communicate(typed)
        assert process.returncode == expect, output + errors
        return output, errors

    def docker(self, *arguments):
        return subprocess.check_output(["docker", *arguments], env=self.environment, text=True)

    def containers(self):
        return self.docker("ps", "--all", "--format", "{{.Names}}").split()

    def remains_of_tests(self):
        listed = [self.docker(kind, "ls", "--format", "{{.Name}}").split() for kind in ("network", "volume")]
        return [name for name in (*self.containers(), *listed[0], *listed[1]) if name.startswith("local-")]


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """The isolated engine has no network, so everything that needs one is built by this machine's engine."""
    with pytest.MonkeyPatch.context() as patch, tempfile.TemporaryDirectory(dir="/tmp") as name:
        patch.setenv(BASE, Variables(ROOT, {}).substitute(f"${{{BASE}:-}}"))
        (directory := Path(name)).chmod(0o755)
        (directory / "private").mkdir()
        os.chown(directory / "private", NOBODY, NOBODY)
        wheel = build(tmp_path_factory.mktemp("wheel"), links=True)
        pip("install", "--no-deps", "--no-compile", "--target", directory / "site", wheel)
        with Engine() as engine:
            image = ensure_packages(engine, [], print)
        with isolated_engine(directory, [image]) as variables:
            yield Machine(directory, variables, image)


@pytest.fixture(scope="module")
def shop_images(machine):
    """Copy the shop's images to the isolated engine."""
    services = Project(SHOP / "docker-compose.yml").services
    argument = f"PYTHON_IMAGE={services['api'].base_image}"
    subprocess.run(
        ["docker", "build", "--quiet", "--tag", API_IMAGE, "--build-arg", argument, SHOP / "api"], check=True
    )
    images = [API_IMAGE, services["db"].base_image, services["cache"].base_image]
    with subprocess.Popen(["docker", "save", *images], stdout=subprocess.PIPE) as saving:
        subprocess.run(["docker", "load", "--quiet"], env=machine.environment, stdin=saving.stdout, check=True)


@pytest.fixture
def store(machine, request):
    """A project with a Dockerfile, a Python client, a `setup` script, and bind mounts in and outside its directory."""
    project, outside = machine.share / request.node.name[-30:], machine.share / "outside"
    (project / "image").mkdir(parents=True)
    outside.mkdir(exist_ok=True)
    (outside / "seed").touch()
    volumes = ["./server.py:/server.py:ro", "../outside:/data", "${SHARED}:/shared:ro"]
    service = {"build": "image", "image": "store", "command": ["python3", "/server.py"], "volumes": volumes}
    description = {"compose": "compose.yaml", "replicas": ["store"], "client": "client.py:Client"}
    files = {
        "image/Dockerfile": f"FROM {machine.python_image}\n",
        "server.py": SERVER,
        "client.py": CLIENT,
        "compose.yaml": yaml.safe_dump({"services": {"store": service}}),
        "store.yaml": yaml.safe_dump({**description, "setup": "printf hello > greeting"}),
        "pause.yaml": "{systems: store.yaml, workloads: register, faults: [pause], duration_seconds: 6}",
    }
    for name, text in files.items():
        (project / name).write_text(text)
    return project


def copy_shop(directory):
    shop = shutil.copytree(SHOP, directory, ignore=shutil.ignore_patterns("results", "*.har"))
    compose = yaml.safe_load((shop / "docker-compose.yml").read_text())
    for service in compose["services"].values():
        if service.pop("build", None):
            service["image"] = API_IMAGE
    (shop / "docker-compose.yml").write_text(yaml.safe_dump(compose))
    return shop


@pytest.mark.usefixtures("shop_images")
def test_the_shop_is_recorded_and_searched_in_the_runner(machine):
    shop = copy_shop(machine.share / "recorded")
    variables = {"ADMIN_PASSWORD": PASSWORD, "SHOP_BUG": "coupon-race"}
    record(machine.start(shop, *RECORD, variables=variables, stderr=subprocess.STDOUT), send_requests, signal.SIGTERM)
    status = (shop / "shop.har").stat()
    assert (status.st_uid, status.st_mode & 0o777) == (NOBODY, 0o600)
    assert not machine.remains_of_tests()

    (shop / "shop.har").rename(machine.share / "shop.har")  # outside the project
    description = shop / "recorded.yaml"
    description.write_text(description.read_text().replace("shop.har", "../shop.har"))
    output, errors = machine.run(shop, *EXPLORE, variables=variables, expect=1)
    assert NOTICE in errors and "race between POST /coupons/{id}/redeem" in output


def test_one_service_is_valid_in_the_runner(machine, store):
    faults = [{"lose-response": {"from": "client", "to": "store"}}, {"pause": {"target": "store"}}]
    campaign = {"systems": "store.yaml", "workloads": "register", **in_turn(faults, spacing_seconds=2)}
    (store / "trial.yaml").write_text(yaml.safe_dump(campaign))

    output, errors = machine.run(store, "run", "trial.yaml", "--json")

    (run,) = json.loads(output)["runs"]
    assert run["verdict"] == "valid"
    assert errors.startswith(f"{NOTICE}the Docker engine does not share this machine's kernel and files\n")
    assert json.loads((store / "results/latest/results.json").read_text())["faults"]["verified"] == 2
    assert {path.lstat().st_uid for path in store.rglob("*")} == {NOBODY}
    assert not [path for path in machine.share.rglob("*") if path.is_socket()]
    assert not machine.remains_of_tests()


@pytest.mark.usefixtures("shop_images")
def test_the_shop_is_valid_in_the_runner(machine):
    shop = copy_shop(machine.share / "shop")
    campaign = yaml.safe_load((shop / "break-shop.yaml").read_text())
    kill, *lost_responses = campaign["faults"]
    (shop / "trial.yaml").write_text(yaml.safe_dump(campaign | in_turn([*lost_responses, kill], spacing_seconds=3)))

    output, errors = machine.run(shop, "run", "trial.yaml", "--json")

    (run,) = json.loads(output)["runs"]
    assert run["verdict"] == "valid"
    assert errors.startswith(f"{NOTICE}the Docker engine does not share this machine's kernel and files\n")
    assert json.loads((shop / "results/latest/results.json").read_text())["faults"]["verified"] == 3
    assert {path.lstat().st_uid for path in shop.rglob("*")} == {NOBODY}
    assert not [path for path in machine.share.rglob("*") if path.is_socket()]
    assert not machine.remains_of_tests()


def test_a_file_outside_the_project_is_uploaded(machine, store):
    (machine.share / "upload.json").write_text('"uploaded text"')
    flow = {
        "actions": {"upload": {"request": "PUT /{unique}", "body_file": "../upload.json"}},
        "observe": {"file": {"request": "GET /{unique}"}},
    }
    description = yaml.safe_load((store / "store.yaml").read_text())
    del description["client"]
    (store / "store.yaml").write_text(yaml.safe_dump({**description, "http": {"port": 8000, "flows": {"files": flow}}}))
    (store / "upload.yaml").write_text("systems: store.yaml")
    assert NOTICE in machine.run(store, "run", "upload.yaml")[1]
    assert "uploaded text" in (store / "results/latest/history.jsonl").read_text()


def test_a_copied_finding_recurs_in_the_runner(machine, store):
    finding = {
        "recurrence": {"shown": 4, "runs": 4},
        "systems": "../../../store.yaml",
        "workloads": {"register": {"single_write": 1}},
        "faults": {"kill": {"at_seconds": [1], "for_seconds": 0.2}},
        "duration_seconds": 3,
        "recovery_seconds": 10,
        "expect": {"violation": "lost write"},
        "until_violation": True,
    }
    (store / "findings").mkdir()
    (store / "findings/lost-write.yaml").write_text(yaml.safe_dump(finding))
    _, errors = machine.run(store, "run", "findings/", "--expect", "valid", "--minutes", "5", expect=1)
    assert NOTICE in errors
    assert 'name="findings/lost-write.yaml: store' in (store / "results/regressions/junit.xml").read_text()
    assert not machine.remains_of_tests()


def test_the_image_has_the_hosts_versions(machine):
    (image,) = machine.docker("images", "--quiet", "rashomon-runner-packages").split()
    python = partial(machine.docker, "run", "--rm", "--network", "none", image, "python")
    listed = json.loads(python("-m", "pip", "list", "--format", "json", "--exclude", "pip", "--exclude", "setuptools"))
    versions = {package["name"]: package["version"] for package in listed}
    assert "pydantic" in versions
    # The offline base has Debian's Python, for which the versions of another Python may not exist.
    if python("--version").startswith(f"Python 3.{sys.version_info.minor}."):
        assert versions == {name: metadata.version(name) for name in versions}


def test_a_cluster_by_hand_outlives_commands_and_other_runs(machine, store):
    machine.run(store, "up", "store.yaml")
    assert "started with hello seed written" in machine.run(store, "logs", "n1")[0]
    assert not (machine.share / "outside" / "written").exists()
    assert "already up" in machine.run(store, "up", "store.yaml", expect=4)[1]
    assert machine.run(store, "exec", "n1", "sh", "-c", "cat; exit 7", typed="typed\n", expect=7)[0] == "typed\n"
    assert "injected fault 1: pause" in machine.run(store, "fault", "pause", "--target", "n1")[0]
    assert "valid, as expected" in machine.run(store, "run", "pause.yaml")[0]
    (elsewhere := machine.share / "elsewhere").mkdir()
    assert "paused" in machine.run(elsewhere, "status")[0]

    everything = machine.docker("inspect", *machine.containers(), *machine.docker("images", "--quiet").split())
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            everything += path.read_text(errors="replace")
    assert SECRET not in everything
    assert not [path for path in machine.share.rglob("*") if path.is_socket()]

    machine.run(store, "down")
    assert not machine.remains_of_tests()
    wait_for(lambda: not machine.containers(), 120)  # the runner stops by itself
    assert "no cluster is up" in machine.run(store, "status")[0]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_nothing_is_left_after_a_signal(machine, store, number):
    with machine.start(store, "run", "pause.yaml", "--duration", "600") as process:
        histories = partial(store.glob, "results/pause/*/history.jsonl")
        wait_for(lambda: process.poll() is not None or any(path.stat().st_size for path in histories()), 300)
        assert process.poll() is None, process.communicate()
        assert machine.remains_of_tests()
        process.send_signal(number)
        output, _ = process.communicate()
    if number == signal.SIGINT:
        assert process.returncode == 130 and "Interrupted" in output and not machine.remains_of_tests()
    wait_for(lambda: not machine.remains_of_tests(), 60)


def test_only_a_terminal_gets_colors(machine, store):
    ours, theirs = pty.openpty()
    with machine.start(store, "check-client", "store.yaml", stdout=theirs, variables={"TERM": "xterm"}) as process:
        os.close(theirs)
        output = b""
        with suppress(OSError), os.fdopen(ours, "rb", buffering=0) as terminal:  # Linux reports the end as an error
            while data := terminal.read(4096):
                output += data
        errors = process.communicate()[1]
    assert b"\x1b[32mpassed its check" in output and b"\r\r" not in output, output[-3000:].decode(errors="replace")
    assert NOTICE in errors and "\x1b" not in errors


def test_pytest_runs_a_campaign_and_skips_a_driven_cluster(machine, store):
    (store / "broken.yaml").write_text((store / "store.yaml").read_text().replace("printf hello", "greet"))
    (store / "test_store.py").write_text(
        "import pytest, rashomon\n"
        "@pytest.mark.campaign('pause.yaml')\n"
        "def test_campaign(rashomon_case):\n"
        "    (run,) = rashomon_case.run().runs\n"
        "    assert run.verdict == 'valid' and run.report.is_file()\n"
        "    assert run.injections[0].fault == 'pause'\n"
        "def test_failure():\n"
        "    with pytest.raises(rashomon.RunFailed, match='greet: not found'):\n"
        "        rashomon.run({'systems': 'broken.yaml', 'workloads': 'register'})\n"
        "def test_driven(rashomon_cluster):\n"
        "    rashomon_cluster('store.yaml')\n"
    )
    output, errors = machine.run(store, "-rs", "--capture=no", module="pytest")
    assert "2 passed, 1 skipped" in output and NOTICE in output and errors.count(NOTICE) == 1
    assert "a Python program cannot drive this Compose project, because the Docker engine does not share" in output


def test_missing_software_is_named(machine, store):
    description = (store / "store.yaml").read_text()
    (store / "store.yaml").write_text(description.replace("printf hello", "greet"))
    errors = machine.run(store, "up", "store.yaml", expect=4)[1]
    assert "greet: not found" in errors and "RASHOMON_RUNNER_INSTALL='apt-get" in errors
    (store / "store.yaml").write_text(description)
    (store / "client.py").write_text("import no_such_library\n" + CLIENT)
    errors = machine.run(store, "up", "store.yaml", expect=4)[1]
    assert "'no_such_library'" in errors and "RASHOMON_RUNNER_INSTALL='pip install" in errors


def test_the_logs_of_a_failed_run_can_be_read(machine, store):
    (store / "server.py").write_text("print('first line\\n' * 9 + 'last line'); exit(1)")
    machine.run(store, "run", "pause.yaml", expect=4)
    assert "first line" in machine.run(store, "logs", "n1")[0]


def test_a_project_that_cannot_run_is_rejected_before_anything_starts(machine, store):
    errors = machine.run(store, "up", "store.yaml", expect=4, variables={"RASHOMON_RUNNER": "never"})[1]
    assert "does not share this machine's kernel and files: unset RASHOMON_RUNNER" in errors
    unshared = shutil.copytree(store, machine.share.parent / "unshared")
    assert f"does not see {unshared}: move it" in machine.run(unshared, "up", "store.yaml", expect=4)[1]
    (store / "mixed.yaml").write_text("systems: [store.yaml, 'sqlite:///test.db']")
    assert "put them into separate campaigns" in machine.run(store, "run", "mixed.yaml", expect=3)[1]
    assert not machine.remains_of_tests()


@pytest.mark.parametrize(("choice", "where"), [("", "runner"), ("never", "nowhere")])
def test_forbidden_user_namespaces_are_noticed_before_a_test(tmp_path, choice, where):
    """This engine is the machine's own, so nothing else prevents a direct run."""
    group = Path(os.environ.get("DOCKER_HOST", "/var/run/docker.sock").removeprefix("unix://")).stat().st_gid
    user = as_ordinary_user(tmp_path, group)
    program = "from rashomon.harness.clusters.placement import compose_placement; print(*compose_placement())"
    output = subprocess.check_output(
        [*user, *without_user_namespaces(), sys.executable, "-c", program],
        env={**os.environ, "RASHOMON_RUNNER": choice, "TMPDIR": str(tmp_path)},
        text=True,
    )
    assert output.startswith(where) and "this machine does not allow network namespaces" in output
