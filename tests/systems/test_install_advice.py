"""The installation advice in error messages names the same software as `scripts/install-systems`."""

from __future__ import annotations

import re
import shlex

import pytest

from rashomon.harness.systems.install_advice import _REQUIREMENTS_BY_SYSTEM
from tests.support import ROOT

SCRIPT = (ROOT / "scripts" / "install-systems").read_text()
BODY_BY_SYSTEM = dict(re.findall(r"^need_([\w-]+)\(\) \{\n(.*?)^\}", SCRIPT, re.MULTILINE | re.DOTALL))
PROSE = {"a", "and", "Debian", "environment", "package", "packages", "program", "Python", "the", "virtual", "with"}


def installed_software(system: str) -> set[str]:
    """Return the packages, programs and virtual environments that the script installs for a system."""
    body = BODY_BY_SYSTEM[system]
    names = set(re.findall(r"from_conda_forge \S+ (\S+)", body))
    for other in re.findall(r"need_([\w-]+)", body):
        names |= installed_software(other)
    for array, entries in re.findall(r"(\w+)\+=\((.*)\)", body):
        for entry in shlex.split(entries):
            name, *others = entry.split()
            names |= {name, f"/opt/rashomon/{name}-VERSION", *others[1:]} if array == "versions" else {name}
    # The advice says "a virtual environment" instead of naming the package that creates it.
    return {name.removesuffix("[binary]") for name in names} - {"python3-venv"}


def test_the_advice_covers_the_systems_of_the_script() -> None:
    assert _REQUIREMENTS_BY_SYSTEM.keys() == BODY_BY_SYSTEM.keys()


@pytest.mark.parametrize("system", _REQUIREMENTS_BY_SYSTEM)
def test_the_advice_names_the_software_that_the_script_installs(system: str) -> None:
    advice = _REQUIREMENTS_BY_SYSTEM[system].replace("the program `etcd` from", "")  # a package provides this program
    assert set(re.findall(r"[\w/-]+", advice)) - PROSE == installed_software(system)
