"""A search notices what changes the services of a Compose project, and nothing else in the project."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.search.real.resume import STATE, find_resumption, start_search
from rashomon.search.real.service_inputs import digest_service_inputs
from tests.support.search_runs import subjects_of

pytestmark = pytest.mark.slow

TEXT_BY_FILE = {
    "store.yaml": """
compose: compose.yaml
replicas: [store]
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: ""}
    write: {request: "PUT /{key}", body: "{value}"}
""",
    "compose.yaml": """
services:
  store:
    build: {context: ., args: [FLAVOR]}
    command: serve --sync=$SYNC
    environment: [PASSED]
    env_file: store.env
  db: {image: db, volumes: ["./schema:/init", "./db.ini:/etc/db.ini:ro"], configs: [limits]}
  tool: {image: tool, profiles: [manual], env_file: tool.env}
configs: {limits: {file: limits}}
""",
    "Dockerfile": """
FROM base
ARG FLAVOR
RUN install $FLAVOR
RUN --mount=type=bind,source=lock.txt,target=/lock.txt --mount=type=cache,target=/cache install
COPY --chown=1 require*.txt \\
  settings.toml /app/
ADD ["static", "/static"]
COPY --from=other README.md /
""",
    ".dockerignore": "# drafts\n**/*.draft\n",
    ".env": "SYNC=never",
    "store.env": "CACHE=on",
    "tool.env": "COLOR=on",
    **dict.fromkeys(["lock.txt", "requirements.txt", "settings.toml", "static/page.html", "static/page.draft"], "1"),
    **dict.fromkeys(["schema/1.sql", "schema/db.log", "db.ini", "limits", "README.md"], "1"),
}


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    for name, text in TEXT_BY_FILE.items():
        write(tmp_path / "first" / name, text)
    monkeypatch.chdir(tmp_path / "first")


def digests():
    return digest_service_inputs(subjects_of(Path("store.yaml"))[0].cases, Path("results"))


def services_changed_since(before):
    return [name.split()[-1] for name, digest in digests().items() if digest != before[name]]


@pytest.mark.parametrize(
    ("name", "text", "services"),
    [
        (".env", "SYNC=always", ["store"]),
        ("store.env", "CACHE=off", ["store"]),
        *((name, "2", ["store"]) for name in ("lock.txt", "requirements.txt", "settings.toml", "static/new.html")),
        *((name, "2", ["db"]) for name in ("schema/1.sql", "schema/2.sql", "db.ini", "limits")),
        (".env", "SYNC=never\nUNUSED=1", []),
        ("tool.env", "COLOR=off", []),
        *((name, "2", []) for name in ("README.md", "output.txt", "static/page.draft", "schema/db.log")),
    ],
)
def test_a_file_counts_if_it_reaches_a_service(name, text, services):
    before = digests()
    write(Path(name), text)
    assert services_changed_since(before) == services


@pytest.mark.parametrize(
    ("name", "text", "services"),
    [
        (".config/store/mode", "sync", ["store"]),
        (".output/server.js", "sync()", ["store"]),
        ("schema/.hooks/start.sh", "sync", ["store", "db"]),
        ("ledgers.yaml", "{systems: [a, b], recurrence_days: 2}", ["store"]),
        (".git/index", "2", []),
        (".ruff_cache/CACHEDIR.TAG", "", []),
        ("findings/lost-write.yaml", "{systems: ../../../store.yaml, recurrence: {shown: 1, runs: 1}}", []),
    ],
)
def test_a_copy_of_the_whole_project_counts_without_histories_caches_and_findings(name, text, services):
    write(Path("Dockerfile"), "FROM base\nCOPY . /app")
    before = digests()
    write(Path(name), text)
    assert sorted(services_changed_since(before)) == sorted(services)


@pytest.mark.parametrize("variable", ["SYNC", "PASSED", "FLAVOR"])
def test_a_variable_of_the_shell_counts(monkeypatch, variable):
    before = digests()
    monkeypatch.setenv(variable, "other")
    assert services_changed_since(before) == ["store"]


def test_the_results_and_the_place_of_the_checkout_do_not_count(tmp_path, monkeypatch):
    write(Path("Dockerfile"), "FROM base\nCOPY . /app")
    before = digests()
    write(Path("results/store/junit.xml"), "")
    monkeypatch.chdir((tmp_path / "first").rename(tmp_path / "second"))
    assert digests() == before


@pytest.mark.long
@pytest.mark.docker(images=False)
def test_a_changed_configuration_begins_a_new_search():
    subjects = subjects_of(Path("store.yaml"))
    state = start_search(subjects, 1, Path("results")).state
    write(Path("results", subjects[0].cases[0].campaign, "1-explore", STATE), state.model_dump_json())
    assert find_resumption(subjects, Path("results")).directory
    write(Path(".env"), "SYNC=always")
    (note,) = find_resumption(subjects, Path("results")).notes
    assert note.endswith(": the configuration of the service store has changed")
