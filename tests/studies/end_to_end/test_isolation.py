"""`rashomon isolation` on real databases: the rows that Hermitage has published for them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.external_systems import ALL_SYSTEMS, require_program
from tests.support.trial import Trial

PREVENTED = {  # https://github.com/ept/hermitage
    "postgresql-plain": {
        "read committed": "G0 G1a G1b G1c OTV",
        "repeatable read": "G0 G1a G1b G1c OTV PMP P4 G-single",
        "serializable": "G0 G1a G1b G1c OTV PMP P4 G-single G2-item G2",
    },
    "mariadb": {
        "read uncommitted": "G0",
        "read committed": "G0 G1a G1b G1c OTV",
        "repeatable read": "G0 G1a G1b G1c OTV",
        "serializable": "G0 G1a G1b G1c OTV PMP P4 G-single G2-item G2",
    },
}
READS_ONLY = {("mariadb", "repeatable read"): "PMP G-single"}
PROGRAMS = {"postgresql-plain": "psql", "mariadb": "mariadbd"}


@pytest.mark.long
@pytest.mark.parametrize("system", PROGRAMS if ALL_SYSTEMS else ["postgresql-plain"])
def test_levels_prevent_what_is_published(tmp_path: Path, system: str) -> None:
    require_program(PROGRAMS[system])
    trial = Trial(tmp_path)
    code, output = trial.run("isolation", system, "--json", "--seconds", "0")
    assert code == 0, output
    assert_published_rows(system, output)
    trial.assert_nothing_left({})


def assert_published_rows(system: str, output: str) -> None:
    levels = {level["name"]: level["found"] for level in json.loads(output)}
    for name, prevented in PREVENTED[system].items():
        by_how = {
            how: " ".join(anomaly for anomaly in levels[name] if levels[name][anomaly] == how)
            for how in ("possible", "reads only")
        }
        assert by_how["reads only"] == READS_ONLY.get((system, name), "")
        others = [anomaly for anomaly in levels[name] if levels[name][anomaly] not in by_how]
        assert " ".join(others) == prevented, name
