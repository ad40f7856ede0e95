"""A saved campaign finds its system in another checkout, and in another directory of the repository."""

from __future__ import annotations

import pytest

from rashomon.harness.campaign.locate import locate_system, locate_systems
from rashomon.search.real.resume import relative_system

SAVED = "results/shop/1-explore"


def located(system, directory):
    return locate_systems({"systems": system}, directory)["systems"]


@pytest.mark.parametrize(
    ("system", "moved_to"),
    [
        ("app/shop.yaml", SAVED),
        ({"app/shop.yaml": {"prefix": "/api"}}, "tests"),
        ("redis", "tests"),
        ("sqlite:///app/shop.db", SAVED),
        ({"maelstrom": {"bin": "app/node"}}, "."),
        ({"maelstrom": {"bin": "sh", "args": ["app/node", "/dev/null", "-v"]}}, "tests"),
    ],
)
def test_a_saved_system_is_found_in_another_checkout(tmp_path, system, moved_to):
    first = tmp_path / "first"
    for name in (SAVED, "app", "tests", ".git"):
        (first / name).mkdir(parents=True)
    for name in ("shop.yaml", "node"):
        (first / "app" / name).touch()
    saved = relative_system(located(system, first), first / SAVED)
    assert str(saved).replace("../../../", "") == str(system)
    second = first.rename(tmp_path / "second")
    assert located(saved, second / moved_to) == located(system, second)


def test_the_search_for_a_moved_system_stays_in_the_repository(tmp_path):
    (tmp_path / "shop.yaml").touch()
    (tmp_path / "a/b/.git").mkdir(parents=True)
    assert locate_system("../shop.yaml", tmp_path / "a/b") == str(tmp_path / "a/shop.yaml")


def test_a_system_outside_the_project_keeps_its_absolute_path(tmp_path):
    system = str(tmp_path / "elsewhere" / "shop.yaml")
    assert relative_system(system, tmp_path / "project" / "results" / "shop" / "search") == system
