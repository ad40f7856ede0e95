"""Secrets in every place where users put them reach neither the terminal nor any file that Rashomon writes."""

import html
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import urllib.request
from contextlib import suppress

import pytest
import yaml

from tests.support import ROOT
from tests.support.ports import free_port
from tests.support.trial import Trial
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

START = """cat > store.conf <<'END'
prompt $ready
requirepass walrus01
END
echo "CREATE USER postgres IDENTIFIED BY 'walrus02'; ALTER ROLE postgres PASSWORD 'postgres';" > users.sql
WORD=walrus03
export STORE_DB_PASS=pin42
STORE_URL=redis://ann:walrus04@localhost python3 store.py PORT --token walrus05 --peer-password "$WORD" -pwalrus06 \\
  root:walrus07@localhost:3307 peers.yaml fixed.conf
"""
FILES = {
    "peers.yaml": "x-word: &word walrus08\npeer: {password: *word}\nsecret: |\n  walrus09\ntoken: ${T:-walrus10}\n",
    "fixed.conf": "masterauth walrus11\n",
    "examples.txt": "write: curl -H 'Authorization: Bearer walrus05' -X PUT localhost:PORT/kv/{key} -d '{value}'\n"
    "read: curl -H 'Authorization: Bearer walrus05' localhost:PORT/kv/{key}\n",
    "short.yaml": "systems: store.yaml\nduration_seconds: 2\nreplicas: 1\nfaults: [kill: {at_seconds: [1], for_seconds: 0.2}]\n",
}
ADDED_KEYS = """options: {STORE_PHRASE: walrus12}  # until May, the password=walrus13
env_file: .env
assertions:
  has its configuration:
    run: test -f $HERE/fixed.conf && true --password walrus14
"""
SECRET = re.compile(r"walrus\d\d|pin42")


def set_up_after(script, directory, port):
    """Run start lines in plain bash, and return what the server has received."""
    process = subprocess.Popen(["bash", "-c", f"{script}\nwait"], cwd=directory, start_new_session=True)
    responses = []

    def has_responded():
        with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/set-up") as response:
            responses.append(json.load(response))
        return bool(responses) or process.poll() is not None

    try:
        wait_for(has_responded, 60)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
    return responses[0]


def test_no_planted_secret_is_printed_or_stored(tmp_path, monkeypatch):
    require_networks()
    port = str(free_port())
    trial = Trial(tmp_path)
    project = trial.place = tmp_path / "project"
    project.mkdir()
    start = START.replace("PORT", port).replace("python3", sys.executable)
    for name, text in {**FILES, "start.txt": start, ".env": "STORE_SECRET=walrus15\n"}.items():
        (project / name).write_text(text.replace("PORT", port))
    shutil.copy(ROOT / "tests/support/talkative_store.py", project / "store.py")
    own_files = set(project.iterdir())
    monkeypatch.setenv("STORE_API_KEY", "walrus16")
    expected = set_up_after(start, shutil.copytree(project, tmp_path / "original"), port)

    def succeed(*arguments):
        code, output = trial.run(*arguments)
        assert code == 0 and not SECRET.search(output), output

    succeed("init", "start.txt", "--name", "store", "--examples", "examples.txt")
    assert not SECRET.search((project / "store.yaml").read_text())
    with (project / "store.yaml").open("a") as description:
        description.write(ADDED_KEYS)
    succeed("run", "short.yaml")
    assert "read " + "*** " * 10 in (project / "results/latest/logs/n1.log").read_text()
    succeed("replay", "results/latest")
    succeed("explore", "short.yaml", "--runs", "1", "--jobs", "1")

    written = [path for path in (*project.rglob("*"), *trial.state.rglob("*")) if path.is_file()]
    leaks = {
        path: secrets
        for path in set(written) - own_files - {project / "store.yaml"}
        if (secrets := SECRET.findall(path.read_text("latin-1")))
    }
    assert not leaks
    (page,) = project.glob("results/*/*-explore/report.html")
    shown = html.unescape(re.search(r"Start commands</h4>\s*<pre[^>]*>(.*?)</pre>", page.read_text(), re.DOTALL)[1])
    assert "CREATE USER postgres" in shown
    for variable, position in yaml.safe_load((project / "store.yaml").read_text())["passwords"].items():
        line, column = map(int, position.split(":")[1:])
        monkeypatch.setenv(variable, re.match(r"\w+", start.split("\n")[line - 1][column - 1 :])[0])
    assert set_up_after(shown, project, port) == expected
