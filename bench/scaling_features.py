"""The programs that bench/scaling.py measures where no command isolates a feature.

    python -m bench.scaling_features FUNCTION ARGUMENT

Each function imports only what it uses, so that the other features do not add to its start-up time.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from random import Random


def check_list(file: str) -> None:
    """Check a list of events through the Python API. Exits with 1 for a violation."""
    from rashomon import check

    result = check([json.loads(line) for line in Path(file).read_text().splitlines()])
    sys.exit(["valid", "violation", "unknown"].index(result.verdict))


def check_scenes(count: str) -> None:
    """Check generated scenes by brute force: each with correct results, and with a final row that nobody wrote."""
    from rashomon.harness.scenes import check, generation

    random = Random(1)
    for _ in range(int(count)):
        scene = generation.generate_scene(random, generation.KINDS)
        rows = {key: generation.INITIAL_VALUES[key] for key in scene.rows}
        transactions = []
        for session in range(generation.MAX_SESSIONS):
            actions = [action for action in scene.actions if action.session == session and action.key]
            results, written = check.execute(rows, actions)
            rows = check.with_writes(rows, written)
            transactions.insert(0, check.SceneTransaction(actions, results))
        for final_rows in (rows, {"x": "0"}):
            observation = check.SceneObservation(scene.rows, transactions, final_rows)
            assert check.is_explained(observation, check.SERIALIZABLE) == (final_rows is rows)


def undo_writes(count: str) -> None:
    """Log scattered writes to a growing file, which is synced only once."""
    from rashomon.harness.call_server.undo_file import UndoFile

    random = Random(1)
    size = 1000 * int(count)
    descriptor = os.open("data", os.O_RDWR | os.O_CREAT | os.O_TRUNC)
    os.ftruncate(descriptor, size)
    file = UndoFile(descriptor)
    for number in range(int(count)):
        start = random.randrange(size)
        file.write(start, start + 100)
        if number == int(count) // 10:
            file.sync()
    changes = file.unsynced_changes()
    assert changes is not None and changes.written


def read_lines(count: str) -> None:
    """Read start lines with servers, steps and a long here-document."""
    from rashomon.init.start_files.procfile import read_start_lines

    numbers = range(int(count))
    lines = ["cat > store.conf <<END", *(f"option{number} = 'on'" for number in range(10 * len(numbers))), "END"]
    lines += [f"mkdir -p data{number}\n./store --port {8000 + number} \\\n  data{number} &" for number in numbers]
    Path("start.txt").write_text("\n".join(lines) + "\n")
    assert len(read_start_lines(Path("start.txt"))) == 1 + 2 * len(numbers)


def stage_search(runs: str) -> None:
    """Write the directory of a search on real replicas, in which every third run has a finding."""
    from tests.support.staged_search import StagedSearch

    project = Path(f"search-{runs}").resolve()
    project.mkdir()
    search = StagedSearch(project)
    for number in range(int(runs)):
        (search.add_valid_run if number % 3 else search.add_stale_read)()


def serve(directory: str) -> None:
    """Request the home page of a results directory until it is complete, or the analysis of a search."""
    from rashomon.home.app import make_home_app

    path = Path(directory).resolve()
    is_search = path.name.endswith("-explore")
    client = make_home_app(path.parent.parent if is_search else path).test_client()
    if is_search:
        assert "Rashomon tested" in client.get(f"/{path.parent.name}/{path.name}/").text
    while not is_search and 'class="tiles"' not in client.get("/", headers={"X-Rashomon-Scan": "yes"}).text:
        pass


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
