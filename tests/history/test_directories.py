"""`check` and `convert` find the history in the directories that Jepsen and Maelstrom write."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon import BadInput, check
from tests.support.snapshots import message_matches, wording
from tests.support.typed_transactions import rashomon

STALE = [(0, "invoke", "write", 5), (0, "ok", "write", 5), (1, "invoke", "read", "nil"), (1, "ok", "read", "nil")]
OLD, NEW = "20260301T090000.000Z", "20260302T100000.000+0100"


def write_run(directory: Path, events: list[tuple[int, str, str, object]]) -> None:
    directory.mkdir(parents=True)
    maps = [f"{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n" for process, kind, f, value in events]
    (directory / "history.edn").write_text("".join(maps))
    (directory / "history.txt").write_text("".join("{}\t:{}\t:{}\t{}\n".format(*event) for event in events))
    (directory / "results.edn").write_text("{:stats {:valid? true},\n :valid? false}\n")


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """A store whose older run is valid, and whose latest run has a stale read."""
    store = tmp_path / "store"
    write_run(store / "lin-kv" / OLD, STALE[:2])
    write_run(store / "lin-kv" / NEW, STALE)
    (store / "lin-kv" / "latest").symlink_to(NEW)
    for name in ("latest", "current"):
        (store / name).symlink_to(f"lin-kv/{NEW}")
    return store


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


@pytest.mark.parametrize("later", ["20260101T050000.000-0500", "20260101T020000.000Z", "20260101T020000"])
def test_the_latest_run_is_found_across_time_zones(tmp_path: Path, later: str) -> None:
    write_run(tmp_path / "test" / "20260101T100000.000+0900", STALE[:2])
    write_run(tmp_path / "test" / later, STALE)
    assert check(tmp_path).verdict == "violation"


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
