"""The set-up of an SQL cluster in a Compose file, as the page shows it."""

from unittest import mock

import pytest
import yaml

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.directories import save_system
from rashomon.harness.runs.product_version import product_versions
from rashomon.harness.systems.compose.format import ComposeDocument
from rashomon.search.analysis.stored_setup import read_setup
from rashomon.search.analysis.tested_system import campaign_text, describe_systems, hide_credentials
from rashomon.search.real.resume import new_state
from rashomon.search.real.search import Search
from rashomon.search.real.subject import make_subjects
from tests.support.search_runs import capable_machine  # noqa: F401

pytestmark = pytest.mark.slow

COMPOSE = """x-postgres: &postgres
  image: postgres:bookworm
  user: postgres
services:
  db:
    <<: *postgres
    environment:
      APP_PASSWORD: ${APP_PASSWORD}
    volumes:
      - ./init:/docker-entrypoint-initdb.d:ro"""
DESCRIPTION = """compose: compose.yaml
replicas: [db]
sql:
  url: postgresql://app@localhost:5432/app
  password_variable: APP_PASSWORD
  secret_variables: {sslpassword: KEY_PHRASE}
levels: {serializable: serializable}
"""
CAMPAIGN = "systems: pg.yaml\nworkloads: {list-append: {writes_per_key: 1000}}\nfaults: none"


def describe(project, compose=COMPOSE):
    (project / "init").mkdir(parents=True)
    for name, text in ("compose.yaml", compose), ("pg.yaml", DESCRIPTION), (".env", "APP_PASSWORD=blue-heron"):
        (project / name).write_text(text)
    subjects = make_subjects([{"name": "pg", "systems": str(project / "pg.yaml")}])
    (setup,), secrets = describe_systems(Search(subjects, new_state(subjects, 1)))
    (project / "run").mkdir()
    save_system(subjects[0].cases[0], project / "run/system")
    result = RunResult(project / "run", versions=product_versions(subjects[0].cases[0]))
    setup.stored = read_setup(result, setup.file_name, secrets)
    return setup, secrets


def test_planning_a_search_parses_the_compose_file_once(tmp_path):
    with mock.patch.object(ComposeDocument, "_parse", autospec=True, side_effect=ComposeDocument._parse) as parse:
        describe(tmp_path)
    assert parse.call_count == 1


@pytest.mark.long
def test_the_files_on_the_page_load_again(tmp_path, monkeypatch):
    monkeypatch.setenv("KEY_PHRASE", "open-sesame")
    setup, secrets = describe(tmp_path / "project")
    shown = {file.name: file.text for file in setup.files if file.text}
    shown |= {"pg.yaml": setup.stored.description, "finding.yaml": campaign_text(CAMPAIGN, setup, secrets)}
    for name, text in shown.items():
        (tmp_path / name).write_text(secrets.hide(text))
    for name, text in ("compose.yaml", COMPOSE), ("pg.yaml", DESCRIPTION), ("finding.yaml", CAMPAIGN):
        assert yaml.safe_load((tmp_path / name).read_text()) == yaml.safe_load(text)
    assert load_campaign(tmp_path / "finding.yaml")
    assert setup.withheld_files == [".env", "init/"]
    assert setup.stored.version == "the image postgres:bookworm"
    assert secrets.hide("blue-heron open-sesame api_key: 123456") == "*** *** api_key: ***"


@pytest.mark.long
@pytest.mark.parametrize(
    "value",
    [
        "swordfish",
        "${APP_PASSWORD:-swordfish}",
        "${APP_PASSWORD}\n      PGPASSWORD: swordfish",
        "${APP_PASSWORD}\n      psk: swordfish",
        "${APP_PASSWORD}\n      test: redis-cli -a swordfish ping",
        """${APP_PASSWORD}\n      CHECK: '["CMD", "redis-cli", "-a", "swordfish", "ping"]'""",
        """${APP_PASSWORD}\n      CHECK: '["CMD", "mysql", "-uroot", "-pswordfish"]'""",
    ],
)
def test_a_password_in_the_compose_file_is_hidden(tmp_path, value):
    setup, secrets = describe(tmp_path, COMPOSE.replace("${APP_PASSWORD}", value))
    assert "swordfish" not in "".join(file.text for file in setup.files)
    assert secrets.hide("read swordfish") == "read ***"


@pytest.mark.long
def test_the_copy_of_the_compose_file_keeps_its_commands(tmp_path):
    text = f"{COMPOSE}\n    user: 1000:1000\n    healthcheck: {{test: mysqladmin ping}}\n"
    setup, _ = describe(tmp_path, text)
    (file,) = (file for file in setup.files if file.name == "compose.yaml")
    copy = tmp_path / "run/system/compose.yaml"
    hide_credentials(file, copy)
    assert copy.read_text() == text
