"""`rashomon init --examples` learns a store in a Compose project, and the description passes a run as it is."""

from __future__ import annotations

import json
import shutil
from contextlib import chdir

import pytest
from click.testing import CliRunner

from rashomon.cli.main import main
from tests.support import styled_store
from tests.support.database_services import shop_image
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]


def test_a_store_is_learned_although_its_readme_names_a_published_port(tmp_path):
    require_networks()
    shutil.copy(styled_store.__file__, tmp_path / "store.py")
    services = {
        f"node{number}": {
            "image": shop_image("PYTHON_IMAGE", "python:3.15-slim"),
            "command": f"python3 /store.py n{number} envelope",
            "volumes": ["./store.py:/store.py:ro"],
            "ports": [f"1800{number}:8000"],
        }
        for number in (1, 2, 3)
    }
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}))
    (tmp_path / "README.md").write_text(styled_store.EXAMPLES["envelope"].replace(":8000", ":18001"))
    (tmp_path / "test.yaml").write_text("systems: store.yaml\nduration_seconds: 3\nminimum_operations: 1\n")
    with chdir(tmp_path):
        learned = CliRunner().invoke(main, ["init", "compose.yml", "--name", "store", "--examples", "README.md"])
        assert learned.exit_code == 0 and "rashomon explore store.yaml" in learned.output, learned.output
        done = CliRunner().invoke(main, ["run", "test.yaml"])
    assert done.exit_code == 0 and "valid" in done.output, done.output
