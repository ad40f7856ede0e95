"""A search in a real store that has stale reads and forgets its data, before and after a fix."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support import last_writer_server
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = {
    "run": "exec $PYTHON -S $HERE/start.py $ME $REPLICAS",
    "http": {
        "port": 8000,
        "operations": {
            "read": {"request": "GET /kv/{key}", "result": "", "results": {404: None}},
            "write": {"request": "PUT /kv/{key}", "body": "{value}"},
            "delete": {"request": "DELETE /kv/{key}", "results": {404: None}},
        },
    },
}
START = """import runpy, sys, settings
sys.argv[1:1] = ["wall", settings.FLAW]
runpy.run_module("server", run_name="__main__")
"""
CAMPAIGN = {
    "systems": "store.yaml",
    "clients": {"concurrency": 6, "rate_per_second": 100},
    "recovery_seconds": 12,
    "checks": {"checkers": ["linearizable"]},  # stale reads do not lower the promise then
    "faults": [{"partition": {"for_seconds": 2}}, {"kill": {"target": "all"}}],
}


def explore(directory, runs):
    command = [Path(sys.executable).with_name("rashomon"), "explore", "campaign.yaml", "--runs", str(runs), "--json"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=280, check=False)
    document = json.loads(done.stdout)
    (table,) = document["consistency"]
    cells = {(row["guarantee"], cell["faults"]): cell for row in table["rows"] for cell in row["cells"]}
    return document, cells, " ".join(done.stderr.split())


@pytest.mark.timeout(600)
def test_a_loss_is_listed_above_a_stale_read_and_stops_counting_after_its_fix(tmp_path):
    require_networks()
    shutil.copy(last_writer_server.__file__, tmp_path / "server.py")
    (tmp_path / "start.py").write_text(START)
    (tmp_path / "settings.py").write_text("FLAW = 'forgets'")
    (tmp_path / "store.yaml").write_text(yaml.safe_dump(STORE))
    (tmp_path / "campaign.yaml").write_text(yaml.safe_dump(CAMPAIGN))

    document, cells, output = explore(tmp_path, 2)
    (number,) = [number for number, found in enumerate(document["findings"], 1) if "lost write" in found["anomalies"]]
    assert document["findings"][0]["anomalies"][0] in ("stale read", "order reversed")
    assert output.rindex(f"finding {number}: lost write") < output.rindex("finding 1: ")
    assert "later runs are checked" not in output
    assert output.count("The final reads of this run") == 1  # for the loss, and not for the stale read
    assert "store: Not linearizable: " in output and "a write was lost after a crash" in output
    assert "spared" not in output  # the store has no leader
    assert cells["writes are kept", "pause"]["state"] == "not tested"
    (loss,) = cells["writes are kept", "crash"]["evidence"]
    assert loss["text"] == f"finding {number}"
    assert (tmp_path / "results/campaign" / loss["run"] / "report.html").is_file()
    markdown = Path(tmp_path, document["summary"]).read_text("utf-8")
    assert f" writes | finding {number} |" in markdown.replace("`", "")

    document, _, output = explore(tmp_path, 2)  # the runs that failed before
    assert f"data is missing, as in finding {number}" in output
    assert sum("lost write" in found["anomalies"] for found in document["findings"]) == 1

    (tmp_path / "settings.py").write_text("FLAW = 'none'")
    document, cells, output = explore(tmp_path, 7)
    assert "settings.py has changed" in output
    assert document["earlier_findings"][0]["valid"] == 6
    assert f"Earlier finding {number} (lost write" in output and "no longer counts" in output
    assert cells["writes are kept", "crash"]["state"] == "held"
