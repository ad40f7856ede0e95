"""Missing programs and drivers are listed in one message, with a command that works without a clone."""

from __future__ import annotations

import json
import re
import shlex
import sys
import tomllib
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli import doctor
from rashomon.cli.main import main
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.systems import software
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.software import DRIVERS, PROGRAMS_BY_SYSTEM, Software, describe_missing, drivers_of
from tests.support import ROOT

SCRIPT = (ROOT / "scripts" / "install-systems").read_text()
BODY_BY_SYSTEM = dict(re.findall(r"^need_([\w-]+)\(\) \{\n(.*?)^\}", SCRIPT, re.MULTILINE | re.DOTALL))


@pytest.fixture
def bare_machine(monkeypatch):
    monkeypatch.setattr(Software, "is_installed", False)
    monkeypatch.setattr(sys, "executable", "/my env/python")
    monkeypatch.setattr("rashomon.harness.clusters.networks.wire_process.why_no_namespaces", lambda: None)


@pytest.mark.slow
def test_a_campaign_lists_what_all_of_its_cases_lack_before_anything_starts(bare_machine, tmp_path, monkeypatch):
    cases = [
        {"systems": ["etcd", "postgresql-plain", "raft", {"pysyncobj": {"version": "0.3.14"}}]},
        {"systems": ["postgresql://db/shop", "mysql://db/shop", "sqlite:///test.db"]},
        {"systems": "etcd", "faults": {"kill": {"power": True}}},
    ]
    monkeypatch.chdir(tmp_path)
    Path("c.yaml").write_text(json.dumps({"cases": cases}))
    result = CliRunner().invoke(main, ["run", "c.yaml"])
    assert result.exit_code == 4
    assert result.output.removeprefix("rashomon: ").strip() == snapshot(
        "not installed: the program etcd (for etcd), the program postgres (for postgresql-plain), the Python package psycopg (for postgresql-plain and postgresql://db/shop), the virtual environment /opt/rashomon/pysyncobj-0.3.14 (for pysyncobj), the Python package PyMySQL (for mysql://db/shop). To install on Debian or Ubuntu: sudo apt-get install etcd-server postgresql && '/my env/python' -m pip install 'psycopg[binary]' 'PyMySQL[rsa]' && sudo /usr/bin/python3 -m venv /opt/rashomon/pysyncobj-0.3.14 && sudo /opt/rashomon/pysyncobj-0.3.14/bin/pip install pysyncobj==0.3.14 flask waitress"
    )
    assert {path.name for path in tmp_path.rglob("*") if path.is_file()} == {"c.yaml", "junit.xml"}


def test_doctor_gives_the_same_advice_for_drivers_without_requiring_them(bare_machine):
    drivers = doctor._drivers()
    assert (drivers.works, drivers.needed) == (False, False)
    assert drivers.detail.endswith("'psycopg[binary]' 'PyMySQL[rsa]'")


@pytest.mark.slow
def test_built_in_protocols_need_nothing(bare_machine):
    check_requirements(
        parse_campaign({"systems": ["raft", "partitioned", "cached"], "workloads": "bank"}, Path("c.yaml"))
    )


def test_only_missing_software_is_listed(tmp_path):
    present = [
        software.debian_program("sh", "dash"),
        Software("Python", "apt", "python3", (f"{Path(sys.executable).parent}/pyth*",)),
        Software("click", "pip", "click", ("click",)),
    ]
    absent = software.debian_program("no-such-program", "its-package", f"{tmp_path}/*")
    assert describe_missing(("mine", needed) for needed in present) == ""
    assert describe_missing(("mine", needed) for needed in [*present, absent]) == snapshot(
        "not installed: the program no-such-program (for mine). To install on Debian or Ubuntu: sudo apt-get install its-package"
    )


def test_an_environment_without_pip_gets_a_command_that_works(bare_machine, monkeypatch):
    monkeypatch.setattr(software, "find_spec", lambda name: None)
    monkeypatch.setattr(software.shutil, "which", lambda name: name == "uv")
    assert describe_missing([("mine", DRIVERS["redis"])]).endswith("uv pip install --python '/my env/python' redis")


@pytest.mark.parametrize(
    ("source", "modules"),
    [
        ("import json, psycopg.errors\nfrom redis import Redis", ["psycopg", "redis"]),
        ("try:\n    import redis\nexcept ImportError:\n    pass", []),
        ("import nats", []),  # a file next to the client
        ("import sys\nsys.path.append('vendor')\nimport redis", []),
    ],
)
def test_the_drivers_of_a_users_client_are_found_without_running_it(tmp_path, source, modules):
    (tmp_path / "nats.py").touch()
    (tmp_path / "client.py").write_text(source)
    assert drivers_of(tmp_path / "client.py") == [DRIVERS[module] for module in modules]


def test_every_driver_has_an_extra():
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
    offered = {requirement.partition(">=")[0] for name in extras.keys() - {"dev"} for requirement in extras[name]}
    assert {driver.argument for driver in DRIVERS.values()} <= offered


def installed_by_script(system):
    """Return the packages that `scripts/install-systems` installs for a system."""
    body = BODY_BY_SYSTEM[system]
    names = set(re.findall(r"from_conda_forge (\S+)", body))
    for other in re.findall(r"need_([\w-]+)", body):
        names |= installed_by_script(other)
    for entries in re.findall(r"\w+\+=\((.*)\)", body):
        names |= {word for entry in shlex.split(entries) for word in entry.split() if not word[0].isdigit()}
    return names - {"python3-venv"}


@pytest.mark.slow
@pytest.mark.parametrize("system", sorted(path.stem for path in BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")))
def test_the_advice_installs_what_the_script_installs(bare_machine, system):
    assert system in PROGRAMS_BY_SYSTEM
    advice = make_system(str(BUILTIN_SYSTEMS_DIRECTORY / f"{system}.yaml")).how_to_install
    words = shlex.split(advice.partition("To install")[2])
    assert installed_by_script(system) <= {word.partition("==")[0].removesuffix("[rsa]") for word in words}
