"""The environment of an external system's replicas and clients: host names, variables and directories.

The machine and the caller have settings that are correct on the host but would keep replicas from working.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest

from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.kinds import processes_behind_proxies, processes_in_namespaces, running_behind_proxies
from rashomon.harness.systems.by_name import make_system
from tests.support.dictionary import SERVER, Dictionary
from tests.support.ports import free_port
from tests.support.trial import Trial
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

CLIENT = """
import json
from urllib.request import Request, urlopen

class Client:
    def connect(self, host, timeout):
        self.url, self.timeout = f"http://{host}:8000/", timeout

    def read(self, key):
        return json.load(urlopen(self.url + key, timeout=self.timeout))

    def write(self, key, value):
        urlopen(Request(self.url + key, json.dumps(value).encode(), method="PUT"), timeout=self.timeout).read()
"""
FETCH = "import sys; from urllib.request import urlopen; print(urlopen(sys.argv[1], timeout=5).status)"
SERVE = f"exec python3 {SERVER} 0.0.0.0 8000"


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    require_networks()
    (tmp_path / "client.py").write_text(CLIENT)
    (tmp_path / "fetch.py").write_text(FETCH)
    return tmp_path


@pytest.fixture
def trial(directory: Path) -> Iterator[Trial]:
    trial = Trial(directory)
    yield trial
    trial.run("down")
    trial.assert_nothing_left({})


def up(trial: Trial, description: str, replicas: int = 2) -> None:
    (trial.folder / "mine.yaml").write_text(f"client: client.py:Client\n{description}")
    code, output = trial.run("up", "--replicas", str(replicas), str(trial.folder / "mine.yaml"))
    assert code == 0, output


def run_script(trial: Trial, replica: str, script: str) -> list[str]:
    """Run a script in a replica's environment, and return the lines that it prints."""
    code, output = trial.run("exec", replica, "sh", "-euc", script)
    assert code == 0, output
    return output.splitlines()


@pytest.fixture
def web_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give the caller a web proxy that does not respond."""
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:9")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.setenv(name, "")


@pytest.mark.usefixtures("web_proxy")
def test_the_web_proxy_of_the_caller_is_not_used(trial: Trial) -> None:
    up(trial, f"run: test -z $http_proxy; {SERVE}\nassemble: python3 $HERE/fetch.py http://n2:8000/x")
    assert run_script(trial, "n1", "python3 $HERE/fetch.py http://n2:8000/x") == ["200"]


@contextmanager
def running_server() -> Iterator[str]:
    """Run a server in the network of this process, and yield its address."""
    port = free_port()
    address = f"127.0.0.1:{port}"

    def responds() -> bool:
        with suppress(OSError), build_opener(ProxyHandler({})).open(f"http://{address}/x", timeout=1) as response:
            return bool(response.status == 200)
        return False

    with subprocess.Popen([sys.executable, str(SERVER), "127.0.0.1", str(port)]) as server:
        try:
            wait_for(responds)
            yield address
        finally:
            server.kill()


@pytest.mark.usefixtures("web_proxy")
def test_clients_of_a_running_cluster_do_not_use_the_web_proxy(trial: Trial) -> None:
    with running_server() as address:
        up(trial, f"addresses: ['{address}']", replicas=1)

        (trial.folder / "mine.yaml").write_text(f"client: client.py:Client\naddresses: ['{address}']\n")
        system = make_system(str(trial.folder / "mine.yaml"))
        with running_behind_proxies(1, system) as cluster:
            cluster.begin_run("first", seed=0)  # returns when clients get responses


def test_a_system_in_python_is_reached_directly(monkeypatch: pytest.MonkeyPatch, web_proxy: None) -> None:
    monkeypatch.setenv("NO_PROXY", "example.org")
    with processes_behind_proxies(1, Dictionary()) as cluster:
        # `urlopen` would keep the proxies of this test for all later tests.
        with build_opener().open(f"http://{cluster.address('n1')}/x", timeout=5) as response:
            assert response.status == 200
        assert os.environ["no_proxy"] == "example.org,127.0.0.1"


def test_a_replica_has_a_host_name_that_it_finds(trial: Trial) -> None:
    up(trial, f"run: hostname > name; {SERVE}")
    for replica in ("n1", "n2"):
        lines = run_script(trial, replica, "cat name; hostname; echo $HOSTNAME; getent hosts $(hostname)")
        assert lines[:3] == [replica] * 3
        assert lines[3].split() == [f"10.77.0.{replica[1:]}", replica]


def test_replica_names_resolve_with_any_resolver_configuration(trial: Trial) -> None:
    """In a private mount namespace, this machine has a name cache (nscd) and never reads /etc/hosts."""
    (trial.folder / "nsswitch.conf").write_text("passwd: files\nhosts: dns\n")
    replace = f"""
        mount --bind {trial.folder}/nsswitch.conf /etc/nsswitch.conf
        mount -t tmpfs none /run; mkdir /run/nscd; touch /run/nscd/socket
        exec "$@"
    """
    root = [] if os.geteuid() == 0 else ["--map-root-user"]
    trial.prefix = ["unshare", *root, "--mount", "sh", "-euc", replace, "sh"]
    require_networks(*trial.prefix)
    up(trial, f"run: {SERVE}\nassemble: python3 $HERE/fetch.py http://n2:8000/x")
    found = run_script(trial, "n1", "grep -v hosts /etc/nsswitch.conf; ls /run/nscd; getent hosts n2")
    assert found == ["passwd: files", "10.77.0.2       n2"]


def test_variables_of_the_caller_do_not_lead_another_user_to_inaccessible_directories(
    trial: Trial, monkeypatch: pytest.MonkeyPatch
) -> None:
    closed = trial.folder / "closed"
    closed.mkdir(mode=0o700)
    for name in ("TMP", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"):  # and TMPDIR, which is that of the trial
        monkeypatch.setenv(name, str(closed))
    monkeypatch.setenv("LOGNAME", "somebody")
    show = 'echo "$TMPDIR $TMP $LOGNAME $HOME $PWD" "${XDG_CONFIG_HOME:-none} ${XDG_RUNTIME_DIR:-none}"'
    up(trial, f"user: nobody\nrun: mktemp; {show} > seen; {SERVE}", replicas=1)
    assert run_script(trial, "n1", f"cat seen; {show}") == ["/tmp /tmp nobody /mnt /mnt none none"] * 2


def test_another_user_finds_the_files_next_to_the_description(trial: Trial) -> None:
    """This also works if the parent directories are inaccessible, as `/root` is."""
    trial.folder.parent.chmod(0o700)
    trial.folder.chmod(0o755)
    (trial.folder / "settings").write_text("mode: strict\n")
    up(trial, f"user: nobody\nprepare: cp $HERE/settings .\nrun: cmp settings $HERE/settings; {SERVE}", replicas=1)
    assert run_script(trial, "n1", "cat $HERE/settings") == ["mode: strict"]


def test_scripts_need_no_quotes_if_directories_have_blanks(directory: Path) -> None:
    place = directory / "my work [1]"
    place.mkdir()
    (place / "client.py").write_text(CLIENT)
    (place / "fetch.py").write_text("import flask; print(flask.__name__)")
    (place / "python").symlink_to(Path(sys.prefix))
    trial = Trial(place)
    up(trial, f"run: $PYTHON $HERE/fetch.py; {SERVE}\npython: {place}/python/bin/{Path(sys.executable).name}")
    assert run_script(trial, "n1", "$PYTHON $HERE/fetch.py") == ["flask"]
    trial.run("down")
    trial.assert_nothing_left({})


def test_variables_that_a_description_sets_are_kept(trial: Trial, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("TMPDIR", "http_proxy"):
        monkeypatch.setenv(name, "/nowhere")
    options = "{TMPDIR: /var/tmp, http_proxy: 'http://n2:3128', START: mine}"
    up(trial, f'options: {options}\nrun: echo "$TMPDIR $http_proxy $START" > seen; {SERVE}', replicas=1)
    assert run_script(trial, "n1", "cat seen") == ["/var/tmp http://n2:3128 mine"]


def external_cluster(directory: Path, replicas: int, **keys: object) -> RealCluster:
    (directory / "mine.yaml").write_text(json.dumps({"client": "client.py:Client", **keys}))
    return processes_in_namespaces(replicas, make_system(str(directory / "mine.yaml")))


@pytest.mark.usefixtures("real_files")
def test_scripts_know_whether_to_bootstrap_the_cluster(directory: Path) -> None:
    """A replica that restarts with an empty directory joins the others instead of bootstrapping a second cluster."""
    notes = directory / "notes"

    def note(script: str) -> str:
        return f"echo {script} $ME $START >> {notes}"

    def assert_noted(*expected: str) -> None:
        """Wait for the notes since the last call."""
        wait_for(lambda: notes.exists() and len(notes.read_text().splitlines()) >= len(expected))
        assert sorted(notes.read_text().splitlines()) == sorted(expected)
        notes.unlink()

    programs = {"server": f"{note('server')}; {SERVE}", "helper": f"{note('helper')}; exec sleep 1000"}
    founding = [f"{script} {replica} 1" for script in ("prepare", "server", "helper") for replica in ("n1", "n2")]
    prepare = f"touch prepared; {note('prepare')}"
    with external_cluster(directory, 2, prepare=prepare, run=programs, assemble=note("assemble")) as cluster:
        cluster.begin_run("first", seed=0)
        assert_noted(*founding, "assemble n1 1")
        cluster.kill("n1")
        cluster.restart("n1")
        assert_noted("server n1 2", "helper n1 2")
        cluster.wipe("n1")
        cluster.restart("n1")
        assert_noted("prepare n1 3", "server n1 3", "helper n1 3")
        cluster.begin_run("second", seed=0)
        assert_noted(*founding, "assemble n1 1")


def test_a_replica_that_is_killed_while_it_is_prepared_is_prepared_again(directory: Path) -> None:
    """Half of the replica's files would exist, so its directory would not be empty."""
    prepare = "mkdir first; touch first/file; until [ -e $HERE/go ]; do sleep 0.1; done; touch second"
    with external_cluster(directory, 1, prepare=prepare, run=f"test -e second; {SERVE}") as cluster:
        first = cluster._replicas.places["n1"].folder / "first" / "file"
        wait_for(first.exists)
        cluster.kill("n1")
        (directory / "go").touch()
        cluster.restart("n1")
        cluster.begin_run("first", seed=0)
        assert first.exists()
