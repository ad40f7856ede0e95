"""How `init` reads the lines `promote:` and `rejoin:`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from rashomon.common.errors import BadInput
from rashomon.harness.systems.start_lines.lines import StartLine
from rashomon.init.drafts.promotions import with_operator_commands
from rashomon.init.drafts.replicas import ReplicaSetup
from rashomon.init.trials.labels import read_labelled

LABELLED = "write: curl -X PUT localhost:1/{key} -d {value}\nread: curl localhost:1/{key}\n"


def keys_of(tmp_path: Path, start_lines: str, examples: str = "") -> dict[str, Any]:
    (tmp_path / "lines").write_text(f"./store\n{start_lines}")
    lines = [StartLine(run="./store", ports=[port]) for port in (1, 2, 3)]
    return with_operator_commands(ReplicaSetup({}, lines=lines, lines_file=tmp_path / "lines"), examples, "").keys


@pytest.mark.slow
def test_a_command_is_for_any_replica_only_if_it_has_a_variable(tmp_path: Path) -> None:
    assert keys_of(tmp_path, "promote: up $PORT\nrejoin: down") == {"promote": "up $PORT", "rejoin": {"n1": "down"}}
    assert keys_of(tmp_path, "promote n3: c\npromote: b") == {"promote": {"n2": "b", "n3": "c"}}


def test_a_line_among_the_examples_is_no_example(tmp_path: Path) -> None:
    text = f"{LABELLED}promote: ./up {{port}}\n"
    assert keys_of(tmp_path, "", text) == {"promote": "./up $PORT"}
    assert len(read_labelled(text, tmp_path / "examples", "", lambda host: True).usable) == 2


@pytest.mark.slow
def test_the_prose_of_a_readme_is_no_command(tmp_path: Path) -> None:
    assert keys_of(tmp_path, "", "promote: make a standby the primary\n") == {}
    assert keys_of(tmp_path, "", "promote: `curl localhost:2/up`\n") == {"promote": {"n2": "curl localhost:2/up"}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "message"),
    [("rejoin: down", "needs a line `promote:`"), ("promote: a $ME\npromote: b", "too many `promote:` lines")],
)
def test_lines_that_cannot_work_are_rejected(tmp_path: Path, lines: str, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        keys_of(tmp_path, lines)
