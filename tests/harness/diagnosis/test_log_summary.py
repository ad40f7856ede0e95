"""The summary of a run's logs: new warnings with the faults that preceded them, and the line at which a stall began."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.diagnosis.log_summary import describe_stall_from_logs, is_warning, new_warnings
from rashomon.harness.report.summary import warning_sentences
from tests.support.snapshots import wording

SECOND = 1_000_000_000


def write_logs(run: Path, **logs: list[tuple[float, str]]) -> None:
    """Log lines with their times in seconds. The first line has time 0 and was written before the clients started."""
    (run / "logs").mkdir()
    with (run / "log-times.jsonl").open("w") as times:
        for replica, lines in logs.items():
            text = ""
            for seconds, line in lines:
                text += f"{line}\n"
                print(json.dumps({"time": int(seconds * SECOND), "replica": replica, "bytes": len(text)}), file=times)
            (run / f"logs/{replica}.log").write_text(text)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("WARNING:pysyncobj.syncobj:raftCommitIndex (52) exceeds journal end", True),
        ("[7] 2026/12/25 18:58:22.553 [WRN] Filestore is corrupt", True),
        ("[7] 2026/12/25 18:58:22.553 [INF] Router connection closed: Read ERROR", False),
        ('{"level":"warn","msg":"slow"}', True),
        ('{"level":"info","msg":"no ERROR"}', False),
        ("2026-12-25 18:58:22.553 W | etcdserver: slow", True),
        ("2026-12-25 18:58:22.553 UTC [39] FATAL:  the database system is starting up", True),
        ("2026-12-25 18:58:22.553 UTC [39] LOG:  last ERROR", False),
        ("7:S 25 Dec 2026 18:58:22.553 # Connection with master lost.", True),
        ("\x1b[31mERROR\x1b[0m no quorum", True),
        ("2026.12.25 18:58:22.553 [ 1 ] {} <Error> Application: no table", True),
        ("2026.12.25 18:58:22.553 [ 1 ] {} <Information> no ERROR", False),
        ("panic: index out of range", True),
        ("pysyncobj.syncobj.SyncObjException: Timeout", True),
        ("    raise SyncObjException('Timeout')", False),
        ("finished without error", False),
    ],
)
def test_levels_of_usual_logs(line: str, expected: bool) -> None:
    assert is_warning(line) == expected


def test_a_routine_line_with_a_new_uuid_does_not_explain_a_stall(tmp_path: Path) -> None:
    before, after = "a22d6ccd-59aa-47c6-b9be-58b7f42096d1", "0b1c22de-f00d-4e1a-8c3f-77aa01b2c3d4"
    lines = [(0, "started"), (1, f"query {before}"), (5, f"query {after}"), (6, "2026.12.25 18:58:22.553 no table")]
    write_logs(tmp_path, n1=lines)
    assert str(describe_stall_from_logs(tmp_path, ["n1"], 5 * SECOND)).endswith('n1 logged "no table"')


def test_new_warnings_come_commonest_first_with_the_faults_before_them(tmp_path: Path) -> None:
    write_logs(
        tmp_path,
        n1=[(0, "WARN no TLS on 1"), (0.5, "WARN slow"), (3, "ERROR lost n3"), (4, "INFO fine"), (9, "ERROR torn")],
        n2=[(0, "INFO up"), (1, "WARN no TLS on 2"), (2.5, "ERROR lost n3"), (5, "ERROR lost n1")],
    )
    kill = RecordedInjection(1, "kill", 2 * SECOND, healed_at=4 * SECOND, targets=["n3"])
    pause = RecordedInjection(2, "pause", 6 * SECOND, healed_at=7 * SECOND, targets=["n1"])
    assert warning_sentences(new_warnings(tmp_path, [kill, pause])) == [
        snapshot("n1, n2 logged 3 times, first at 2.5 s, after kill n3: ERROR lost n3"),
        snapshot("n1 logged once at 0.5 s, before any fault: WARN slow"),
        snapshot("n1 logged once at 9.0 s, after pause n1: ERROR torn"),
    ]


def test_the_traceback_of_another_thread_is_no_part_of_a_warning(tmp_path: Path) -> None:
    write_logs(tmp_path, n1=[(0, "up"), (1, "ERROR tornTraceback (most recent call last):"), (2, "ERROR torn")])
    assert [(kind.text, kind.count) for kind in new_warnings(tmp_path, [])] == [("ERROR torn", 2)]


@pytest.mark.long
def test_a_log_that_is_too_long_is_counted_in_part(tmp_path: Path) -> None:
    write_logs(tmp_path, n1=[(0, "up"), (1, "\n".join(["WARN " + "x" * 994] * 5000))])
    (sentence,) = warning_sentences(new_warnings(tmp_path, []))
    assert wording(sentence).startswith(snapshot("n1 logged 4,000 times or more")) and len(sentence) < 300


def test_the_line_of_a_standstill_is_new_and_common_to_all(tmp_path: Path) -> None:
    common = [
        (0, "WARN up"),
        (1, "WARN slow"),
        (5, "WARN up"),
        (5, "WARN slow"),
        (5.5, "restored"),
        (6, "WARN stuck at 7"),
    ]
    write_logs(tmp_path, n1=[*common[:4], (5.2, "ERROR only here"), *common[4:]], n2=common)
    assert describe_stall_from_logs(tmp_path, ["n1", "n2"], 4 * SECOND) == (
        snapshot('the last success was at 4.0 s, and at 6.0 s all replicas logged "WARN stuck at 7"')
    )
    assert describe_stall_from_logs(tmp_path, ["n1", "n2"], 8 * SECOND) is None


@pytest.mark.parametrize(
    ("later", "ending"),
    [
        ("7:M * Cluster state changed: ok", None),
        (
            "7:S # Cluster state changed: fail",
            'between 6.0 s and 9.0 s all replicas logged "7:S # Cluster state changed: fail"',
        ),
        ("7:S * Background saving started", 'at 6.0 s all replicas logged "7:S # Cluster state changed: fail"'),
    ],
)
def test_a_state_is_not_quoted_if_a_later_line_replaces_it(tmp_path: Path, later: str, ending: str | None) -> None:
    lines = [(0, "7:M * Cluster state changed: ok"), (6, "7:S # Cluster state changed: fail")]
    write_logs(tmp_path, n1=lines, n2=[*lines, (9, later)])
    expected = ending and f"the last success was at 4.0 s, and {ending}"
    assert describe_stall_from_logs(tmp_path, ["n1", "n2"], 4 * SECOND) == expected


@pytest.mark.slow
def test_lines_of_a_late_start_do_not_displace_warnings(tmp_path: Path) -> None:
    banner = ["oO0OoO0OoO0Oo Redis is starting oO0OoO0OoO0Oo", "Redis version=7.0.15, bits=64", "Configuration loaded"]
    start = [(0.1, f"7:C 25 Dec 2026 18:58:22.553 # {line}") for line in [*banner, "WARNING no overcommit"] * 2]
    write_logs(tmp_path, n1=[(0, "INFO up"), *start, (3, "ERROR lost n3")])
    warnings = new_warnings(tmp_path, [], first_success=SECOND)
    assert [warning.text for warning in warnings] == ["ERROR lost n3", snapshot("WARNING no overcommit")]
