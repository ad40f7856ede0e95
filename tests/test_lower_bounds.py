"""The declared lower bounds exclude the versions that are known not to work. `scripts/test-lowest-versions` tries the rest."""

from __future__ import annotations

import re
import tomllib

import pytest

from tests.support import ROOT


@pytest.mark.parametrize(
    ("package", "first_working"),
    [
        ("numpy", (1, 23, 2)),  # the first version with wheels for Python 3.11
        ("pydantic", (2, 7)),  # 2.6 cannot generate the schema of a campaign
        ("setuptools", (77,)),  # earlier versions reject `license = "MIT"` (PEP 639)
    ],
)
def test_no_requirement_allows_a_version_that_fails(package: str, first_working: tuple[int, ...]) -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
    project = settings["project"]
    requirements = [*settings["build-system"]["requires"], *project["dependencies"]]
    requirements += [requirement for extra in project["optional-dependencies"].values() for requirement in extra]
    bounds = [match[1] for requirement in requirements if (match := re.fullmatch(rf"{package}>=(.*)", requirement))]
    assert min(tuple(map(int, bound.split("."))) for bound in bounds) >= first_working
