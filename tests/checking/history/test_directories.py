"""`check` and `convert` find the history in the directories that Jepsen and Maelstrom write."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon import BadInput, check
from rashomon.checking.checkers.model_choice import model_of_workload
from rashomon.harness.workloads import WORKLOADS
from tests.support.snapshots import message_matches, wording
from tests.support.typed_transactions import rashomon

WRONG_READ = [(0, "invoke", "write", 5), (0, "ok", "write", 5), (1, "invoke", "read", "nil"), (1, "ok", "read", 4)]
OLD, NEW = "20260301T090000.000Z", "20260302T100000.000+0100"


def write_run(directory: Path, events: list[tuple[int, str, str, object]]) -> None:
    directory.mkdir(parents=True)
    maps = [f"{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n" for process, kind, f, value in events]
    (directory / "history.edn").write_text("".join(maps))
    (directory / "history.txt").write_text("".join("{}\t:{}\t:{}\t{}\n".format(*event) for event in events))
    (directory / "results.edn").write_text("{:stats {:valid? true},\n :valid? false}\n")


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """A store whose older run is valid, and whose latest run has a wrong read."""
    store = tmp_path / "store"
    write_run(store / "lin-kv" / OLD, WRONG_READ[:2])
    write_run(store / "lin-kv" / NEW, WRONG_READ)
    (store / "lin-kv" / "latest").symlink_to(NEW)
    for name in ("latest", "current"):
        (store / name).symlink_to(f"lin-kv/{NEW}")
    return store


@pytest.mark.slow
@pytest.mark.parametrize("has_edn", [True, False])
@pytest.mark.parametrize("name", [".", "latest", "current", "lin-kv", "lin-kv/latest", f"lin-kv/{NEW}"])
def test_the_latest_run_is_checked(store: Path, name: str, has_edn: bool) -> None:
    if not has_edn:
        (store / "latest" / "history.edn").unlink()
    assert check(store / name).verdict == "violation"
    checked = rashomon("check", store / name)
    assert checked.exit_code == 1, checked.output
    assert checked.stderr.splitlines()[0].endswith("history.edn" if has_edn else "history.txt")
    assert rashomon("convert", store / name, store / "out.csv", "--to", "csv").exit_code == 0
    assert check(store / "out.csv").verdict == "violation"


def test_an_older_run_can_be_named(store: Path) -> None:
    assert check(store / "lin-kv" / OLD).verdict == "valid"


@pytest.mark.slow
@pytest.mark.parametrize("later", ["20260101T050000.000-0500", "20260101T020000.000Z", "20260101T020000"])
def test_the_latest_run_is_found_across_time_zones(tmp_path: Path, later: str) -> None:
    write_run(tmp_path / "test" / "20260101T100000.000+0900", WRONG_READ[:2])
    write_run(tmp_path / "test" / later, WRONG_READ)
    assert check(tmp_path).verdict == "violation"


@pytest.mark.slow
def test_a_copied_store_needs_no_links(store: Path) -> None:
    for link in (store / "current", store / "lin-kv" / "latest", store / "latest"):
        link.unlink()
    (store / "latest").symlink_to("/home/somebody/store/lin-kv/run")
    assert check(store).verdict == check(store / "lin-kv").verdict == "violation"
    assert snapshot("this link points to /home/somebody") in wording(rashomon("check", store / "latest").stderr)


def test_a_latest_run_without_a_history_is_not_replaced_by_an_older_run(store: Path) -> None:
    for name in ("history.edn", "history.txt"):
        (store / "latest" / name).unlink()
    with pytest.raises(
        BadInput, check=message_matches(snapshot(r"this directory has no history\.jsonl, history\.edn or history\.txt"))
    ):
        check(store)
    (store / "latest" / "jepsen.log").write_text("")
    with pytest.raises(BadInput, match=r"pass the file .*latest/jepsen\.log"):
        check(store)


def test_the_results_of_jepsen_lead_to_the_history(store: Path) -> None:
    with pytest.raises(
        BadInput, check=message_matches(snapshot(r"Jepsen's verdict, not a history: check .*latest/history\.edn"))
    ):
        check(store / "latest" / "results.edn")
    (store / "latest" / "history.edn").unlink()
    with pytest.raises(BadInput, match=r"check .*latest/history\.txt"):
        check(store / "latest" / "results.edn")


EMPTY_READ = [(0, "invoke", "read", "nil"), (0, "ok", "read", "[]")]
ONLY_ADD = [(0, "invoke", "add", 1), (0, "ok", "add", 1)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("test", "events", "model"),
    [
        ("broadcast", EMPTY_READ, "eventual-set"),
        ("pn-counter", ONLY_ADD, "eventual-counter"),
        ("g-set", ONLY_ADD, "eventual-set"),
        ("etcd 3.5 set partition", EMPTY_READ, "set"),
        ("cassandra-counter", ONLY_ADD, "counter"),
        ("set", WRONG_READ, "register"),
        ("reset", EMPTY_READ, "register"),
    ],
)
def test_the_name_of_a_test_chooses_among_the_models_that_fit(
    tmp_path: Path, test: str, events: list[tuple[int, str, str, object]], model: str
) -> None:
    write_run(tmp_path / test / OLD, events)
    (tmp_path / "latest").symlink_to(f"{test}/{OLD}")
    assert check(tmp_path).statistics["model"] == model


@pytest.mark.slow
def test_the_log_of_a_copied_run_names_its_workload(tmp_path: Path) -> None:
    write_run(tmp_path / "copy", ONLY_ADD)
    (tmp_path / "copy" / "jepsen.log").write_text("Running test:\n{:args []\n :workload :g-counter\n :rate 5}\n")
    assert check(tmp_path / "copy").statistics["model"] == "eventual-counter"


@pytest.mark.slow
@pytest.mark.parametrize(("level", "verdict"), [("strict-serializable", "violation"), ("serializable", "valid")])
def test_the_log_names_the_required_isolation_level(tmp_path: Path, level: str, verdict: str) -> None:
    steps = enumerate(["[[:w 1 5]]", "[[:r 1 nil]]"])
    write_run(tmp_path / "run", [(process, kind, "txn", step) for process, step in steps for kind in ("invoke", "ok")])
    (tmp_path / "run" / "jepsen.log").write_text(f"{{:args []\n :consistency-models (:{level})}}\n")
    result = check(tmp_path / "run")
    assert (result.verdict, result.statistics["demanded"]) == (verdict, level)
    assert check(tmp_path / "run", "read-committed").verdict == "valid"


@pytest.mark.slow
def test_a_run_of_rashomon_names_its_workload(tmp_path: Path) -> None:
    (tmp_path / "run.yaml").write_text("workload: {name: counter}\n")
    lines = [f'{{"process": 0, "type": "{kind}", "f": "add", "value": 1}}\n' for kind in ("invoke", "ok")]
    (tmp_path / "history.jsonl").write_text("".join(lines))
    assert check(tmp_path).statistics["model"] == "counter"


def test_the_model_of_every_workload_of_single_operations_is_known() -> None:
    workloads = {name: WORKLOADS[name].model for name in WORKLOADS.paths}
    models = {name: model for name, model in workloads.items() if model not in ("", "transactions")}
    assert {name: model_of_workload(name) for name in models} == models


@pytest.mark.slow
@pytest.mark.parametrize(("logged", "verdict"), [('{"a" [[0 7]]}', "valid"), ("{}", "violation"), (None, "unknown")])
def test_responses_that_history_edn_lacks_are_taken_from_history_txt(
    tmp_path: Path, logged: str | None, verdict: str
) -> None:
    events: list[tuple[int, str, str, object]] = [
        (0, "invoke", "send", '[[:send "a" 7]]'),
        (0, "ok", "send", '[[:send "a" [0 7]]]'),
        *((1, kind, "assign", '["a"] :seek-to-beginning? true') for kind in ("invoke", "ok")),
        *((1, kind, "poll", "[[:poll]]") for kind in ("invoke", "ok")),
    ]
    write_run(tmp_path / "run", events)
    log = tmp_path / "run" / "history.txt"
    text = log.read_text().replace(" :seek-to-beginning? true", "")
    log.write_text("" if logged is None else text.replace(":ok\t:poll\t[[:poll]]", f":ok\t:poll\t[[:poll {logged}]]"))
    assert check(tmp_path / "run").verdict == verdict
