"""A search observes which files the replicas execute and load, and notices their changes."""

from __future__ import annotations

import compileall
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from rashomon.harness.clusters.used_files import FileUseTracer
from rashomon.search.real.loaded_files import changed_files, select_loaded_files, select_project_files
from rashomon.search.real.programs import digest_programs
from rashomon.search.real.resume import find_resumption
from tests.support.ordinary_user import as_ordinary_user
from tests.support.search_runs import subjects_of
from tests.support.wired import require_networks, require_strace

pytestmark = pytest.mark.slow

TEXT_BY_FILE = {
    "start": '. ./lib/common; cd src && exec "$PYTHON" -S main.py',
    "lib/common": "true",
    "src/main.py": "import log; open('../store.conf'); open('../data/snapshot'); open('../data/journal', 'a')",
    "src/log.py": "",
    "src/unused.py": "",
    "store.conf": "",
    "store.log": "",
    "state.json": "",
    "data/snapshot": "",
    "data/journal": "",
    ".git/HEAD": "",
    "results/plan/notes": "",
    "../elsewhere/plugin.py": "",
    "../elsewhere/hosts": "",
}


def changes_noticed(project, script):
    """Trace a script, and then change all files. Return the names of those that count."""
    require_strace()
    for name, text in TEXT_BY_FILE.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    compileall.compile_dir(project / "src", quiet=1)
    programs = [project / "bin/server", project.parent / "elsewhere/on-path"]
    for program in programs:
        program.parent.mkdir(exist_ok=True)
        shutil.copy("/bin/true", program)
    tracer = FileUseTracer(project.parent)
    command = tracer.wrap(["env", f"PYTHON={sys.executable}", "sh", "-euc", script])
    subprocess.run(command, cwd=project, check=True, stdout=subprocess.DEVNULL)
    loaded = select_loaded_files(tracer.used_files(), project, project / "results")
    assert changed_files(loaded, project) == []
    moved = project.rename(project.with_name("another checkout"))
    for path in [*moved.rglob("*"), *project.parent.glob("elsewhere/*")]:
        if path.is_file():
            path.write_text("second")
    return sorted(name.removeprefix(f"{project.parent}/") for name in changed_files(loaded, moved))


@pytest.mark.parametrize(
    ("script", "noticed"),
    [
        ("sh start >> store.log", ["lib/common", "src/log.py", "src/main.py", "start", "store.conf"]),
        ("cd bin; nice ./server; true", ["bin/server"]),
        ("on-path", ["on-path"]),
        ("cat lib/common; echo > lib/store.pid", ["lib/common"]),
        ("PYTHONPATH=../elsewhere $PYTHON -BS -m plugin; cat ../elsewhere/hosts", ["elsewhere/plugin.py"]),
        ("cat state.json; echo > new; mv new state.json", []),
        ("cat store.log .git/HEAD results/plan/notes; ls -l . lib; echo >> store.log", []),
        pytest.param("cat src/log.py; cp /bin/true bin/server; bin/server", ["src/log.py"], id="a build"),
    ],
)
def test_the_files_that_are_executed_or_loaded_count_and_data_does_not(tmp_path, monkeypatch, script, noticed):
    monkeypatch.setenv("PATH", str(tmp_path / "elsewhere"), prepend=os.pathsep)
    assert changes_noticed(tmp_path / "project", script) == noticed


SERVER = """\
import http.server, os, sys

if os.path.exists("started"):
    import recovery
open("started", "w").close()
values = {}

class Handler(http.server.BaseHTTPRequestHandler):
    def do_PUT(self):
        import storage
        values[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()

    def do_GET(self):
        self.send_response(200 if self.path in values else 404)
        self.end_headers()
        self.wfile.write(values.get(self.path, b""))

http.server.HTTPServer(("", 8000), Handler).serve_forever()
"""
OPERATIONS = {
    "read": {"request": "GET /{key}", "result": "", "results": {404: None}},
    "write": {"request": "PUT /{key}", "body": "{value}"},
}


@pytest.mark.long
@pytest.mark.parametrize(
    "start",
    [
        {"run": "exec $HERE/serve 2>> $HERE/store.log"},
        {"start": [{"run": "./serve 2>> store.log", "ports": [8000]}], "data_paths": ["started"]},
    ],
    ids=["run", "start commands"],
)
def test_a_search_notices_a_module_that_only_a_request_or_a_restart_loads(tmp_path, monkeypatch, start):
    require_networks()
    require_strace()
    monkeypatch.chdir(tmp_path)
    Path("serve").write_text(f'#!/bin/sh\nexec {sys.executable} -S "$(dirname "$0")/server.py"\n')
    Path("serve").chmod(0o755)
    Path("server.py").write_text(SERVER)
    for name in ("recovery.py", "storage.py", "unused.py"):
        Path(name).touch()
    Path("store.yaml").write_text(yaml.safe_dump({**start, "http": {"port": 8000, "operations": OPERATIONS}}))
    Path("plan.yaml").write_text("{systems: store.yaml, replicas: 1, duration_seconds: 2, recovery_seconds: 2}")
    command = [Path(sys.executable).with_name("rashomon"), "explore", "plan.yaml", "--runs", "1", "--json"]
    done = subprocess.run([*as_ordinary_user(tmp_path), *command], capture_output=True, text=True, check=False)
    assert json.loads(done.stdout)["error"] is None

    def notes_after_changing(*names):
        for name in names:
            Path(name).write_text("# second")
        return find_resumption(subjects_of(Path("plan.yaml")), Path("results")).notes

    assert notes_after_changing("unused.py", "store.log", "started") == []
    (note,) = notes_after_changing("recovery.py", "storage.py")
    assert note.endswith(": recovery.py and storage.py have changed")


def test_all_code_and_configuration_of_the_project_counts_if_nothing_was_observed(tmp_path):
    for name in TEXT_BY_FILE:
        (tmp_path / "project" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "project" / name).touch()
    here = tmp_path / "project/lib"
    loaded = select_project_files(here, tmp_path / "project/results")
    assert changed_files(loaded, here) == []
    for name in TEXT_BY_FILE:
        (tmp_path / "project" / name).write_text("second")
    noticed = ["src/log.py", "src/main.py", "src/unused.py", "state.json", "store.conf"]
    assert sorted(changed_files(loaded, here)) == [f"../{name}" for name in noticed]


@pytest.mark.skipif(not shutil.which("git"), reason="needs Git")
def test_the_files_that_git_tracks_count_if_nothing_was_observed(tmp_path):
    noticed = ["etc/störe", "lib/common", "settings.tmpl"]
    tracked = [*noticed, "findings/lost-write.yaml", "nightly", "results/plan/notes"]
    names = [*tracked, "data/journal"]
    for name in names:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("systems: [" if name in noticed else "systems: store.yaml")
    for arguments in (["init"], ["add", "--force", *tracked]):
        subprocess.run(["git", *arguments], cwd=tmp_path, check=True, capture_output=True)
    here = tmp_path / "lib"
    loaded = select_project_files(here, tmp_path / "results")
    assert changed_files(loaded, here) == []
    for name in names:
        (tmp_path / name).write_text("second")
    assert sorted(changed_files(loaded, here)) == ["../etc/störe", "../settings.tmpl", "common"]


@pytest.mark.parametrize("name", [".env", ".env.local", "etc/store.env"])
def test_a_file_of_variables_counts_if_nothing_was_observed(tmp_path, name):
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text("SYNC=never")
    loaded = select_project_files(tmp_path, tmp_path / "results")
    (tmp_path / name).write_text("SYNC=always")
    assert changed_files(loaded, tmp_path) == [name]


@pytest.mark.long
def test_a_search_without_strace_notices_an_edit_of_a_start_lines_program(tmp_path, monkeypatch):
    require_networks()
    monkeypatch.chdir(tmp_path)
    Path(".bin").mkdir()
    Path(".bin/strace").symlink_to("/bin/false")
    monkeypatch.setenv("PATH", str(tmp_path / ".bin"), prepend=os.pathsep)
    Path("server.py").write_text(SERVER)
    for name in ("recovery.py", "storage.py"):
        Path(name).touch()
    start = {"start": [{"run": f"{sys.executable} -S server.py", "ports": [8000]}]}
    Path("store.yaml").write_text(yaml.safe_dump({**start, "http": {"port": 8000, "operations": OPERATIONS}}))
    Path("plan.yaml").write_text("{systems: store.yaml, replicas: 1, duration_seconds: 2, recovery_seconds: 2}")
    command = [Path(sys.executable).with_name("rashomon"), "explore", "plan.yaml", "--runs", "1", "--json"]
    assert json.loads(subprocess.run(command, capture_output=True, text=True, check=False).stdout)["error"] is None
    assert find_resumption(subjects_of(Path("plan.yaml")), Path("results")).notes == []
    Path("storage.py").write_text("# second")
    (note,) = find_resumption(subjects_of(Path("plan.yaml")), Path("results")).notes
    assert note.endswith(": storage.py has changed")


def test_a_change_of_the_variables_of_start_lines_is_noticed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    start = {"start": [{"run": "./serve", "ports": [8000]}], "env_file": ".env"}
    Path("store.yaml").write_text(yaml.safe_dump({**start, "http": {"port": 8000, "operations": OPERATIONS}}))
    Path(".env").write_text("SYNC=never")
    subjects = subjects_of(Path("store.yaml"))
    before = digest_programs(subjects[0].cases, Path("results"))
    Path(".env").write_text("SYNC=always")
    assert digest_programs(subjects[0].cases, Path("results"))[".env"] != before[".env"]
