"""Which lines of the replicas' logs are read, ranked and summarized. Times are in seconds."""

import pytest

from rashomon.harness.diagnosis import log_lines, log_summary
from rashomon.harness.diagnosis.log_lines import LogLine, read_log_lines, read_virtual_logs
from rashomon.harness.diagnosis.log_summary import describe_stall_from_logs, is_warning, new_warnings
from rashomon.harness.engine.monitor import append_samples
from tests.support.timed_trace import fault, ns


@pytest.fixture
def run(tmp_path):
    (tmp_path / "logs").mkdir()
    return tmp_path


def write_log(run, replica, *lines, before=""):
    """Write a log with timed lines. The text `before` was there when the clients started."""
    text = before
    samples = [{"time": 0, "replica": replica, "bytes": len(text)}]
    for at, line in lines:
        text += f"{line}\n"
        samples.append({"time": ns(at), "replica": replica, "bytes": len(text)})
    (run / "logs" / f"{replica}.log").write_text(text, "latin-1")
    append_samples(run / "log-times.jsonl", samples)


def ranked(run, *faults, **options):
    return [line.text for line in sorted(read_log_lines(run, faults, **options).lines, key=lambda line: line.rank)]


def test_lines_after_the_last_sample_and_incomplete_samples_are_left_out(run):
    write_log(run, "n1", (1, "first"))
    append_samples(run / "log-times.jsonl", [{"replica": "n1", "bytes": 99}, {"replica": "n1", "time": 9}])
    with (run / "logs" / "n1.log").open("a") as log:
        log.write("after the run\n")
    assert read_log_lines(run, []).all_lines == [LogLine(ns(1), "n1", "first")]


def test_a_line_that_was_written_slowly_has_the_time_of_its_end(run):
    (run / "logs" / "n1.log").write_bytes(b"bad \xff\n")
    append_samples(run / "log-times.jsonl", [{"time": size, "replica": "n1", "bytes": size} for size in range(7)])
    assert read_log_lines(run, []).lines == [LogLine(6, "n1", "bad \ufffd")]


@pytest.mark.parametrize(
    ("limit", "texts", "unread"), [(8, ["one", "two"], []), (7, ["one", "two"], ["n1"]), (4, ["one"], ["n1"])]
)
def test_only_the_beginning_of_a_long_log_is_read(run, monkeypatch, limit, texts, unread):
    monkeypatch.setattr(log_lines, "MAX_LOG_BYTES", limit)
    write_log(run, "n1", (1, "one"), (2, "two"), before="started\n")
    read = read_log_lines(run, [])
    assert ([line.text for line in read.lines], read.unread) == (texts, unread)


def test_rare_lines_rank_first_and_the_fourth_repetition_last(run):
    write_log(run, "n1", *((at, f"beat {at}") for at in range(1, 5)), (9, "rare"))
    write_log(run, "n2", (5, "beat 5"))
    assert ranked(run) == ["rare", "beat 1", "beat 2", "beat 3", "beat 5", "beat 4"]
    assert read_log_lines(run, [], limit=4).left_out == 2


@pytest.mark.parametrize(("at", "is_first"), [(9, False), (10, True), (13, True), (13.000000001, False), (23, True)])
def test_a_line_soon_after_a_fault_or_its_healing_ranks_first(run, at, is_first):
    write_log(run, "n1", (1, "early"), (at, "late"))
    assert ranked(run, fault("kill", 10, 20), fault("kill", 50, None))[0] == ("late" if is_first else "early")


# ---- Logs in virtual time


def test_a_line_in_virtual_time_has_its_own_time_or_that_of_the_line_before_it(run):
    (run / "logs" / "n1.log").write_bytes(b"no time\n-1.000000 setup\n2.000001 Error\n  at a\n\tat b\n\n")
    (run / "logs" / "n2.log").write_bytes(b"1.500000 bad \xff\n")
    assert read_log_lines(run, [], has_virtual_times=True).all_lines == [
        LogLine(0, "n1", "no time"),
        LogLine(ns(1.5), "n2", "bad \ufffd"),
        LogLine(ns(2.000001), "n1", "Error"),
        LogLine(ns(2.000001), "n1", "at a", is_continuation=True),
        LogLine(ns(2.000001), "n1", "at b", is_continuation=True),
    ]


def test_only_the_beginnings_of_regular_files_are_read_in_virtual_time(run, monkeypatch):
    monkeypatch.setattr(log_lines, "MAX_LOG_BYTES", 4)
    for replica, text in [("n1", "one\ntwo\n"), ("n2", "one\ntwo\n"), ("n3", "one\n")]:
        (run / "logs" / f"{replica}.log").write_text(text)
    (run / "logs" / "link.log").symlink_to("n1.log")
    assert read_virtual_logs(run) == ({replica: ["one"] for replica in ("n1", "n2", "n3")}, ["n1", "n2"])


# ---- Warnings


@pytest.mark.parametrize(("indent", "expected"), [(115, True), (116, False)])
def test_the_level_must_be_near_the_beginning_of_a_line(indent, expected):
    assert is_warning(" " * indent + "ERROR") == expected


@pytest.mark.parametrize(
    ("at", "faults"),
    [(1, []), (2, ["kill n1"]), (4, ["kill n1", "pause n2 n3"]), (5, ["kill n1"]), (8, ["kill n1"]), (9, ["wipe n2"])],
)
def test_a_warning_names_the_active_faults_or_else_the_last_that_ended(run, at, faults):
    write_log(run, "n1", (at, "ERROR torn"))
    injections = [fault("kill", 2, 6, "n1"), fault("pause", 3, 4, "n2", "n3"), fault("wipe", 9, None, "n2")]
    injections.append(fault("clock", 0, 20, proof="failed"))
    assert new_warnings(run, injections)[0].faults == faults


def test_ten_kinds_of_warning_are_listed_with_their_first_time(run):
    write_log(run, "n1", *((1.23456, f"ERROR {letter}") for letter in "abcdefghijk"), before="ERROR bad \xff\n")
    warnings = new_warnings(run, [])
    assert (len(warnings), warnings[0].first_seconds) == (10, 1.235)


@pytest.mark.parametrize(("first_success", "first"), [(0, "ERROR early"), (1, "ERROR early"), (1.5, "ERROR late")])
def test_warnings_from_before_the_first_success_come_last(run, first_success, first):
    write_log(run, "n1", (1, "ERROR early"), (2, "ERROR early"), (3, "ERROR late"))
    assert new_warnings(run, [], ns(first_success))[0].text == first


@pytest.mark.parametrize(("limit", "may_be_more"), [(16, False), (15, True)])
def test_a_count_may_be_too_low_if_a_log_was_not_read_completely(run, monkeypatch, limit, may_be_more):
    monkeypatch.setattr(log_summary, "MAX_LOG_BYTES", limit)
    write_log(run, "n1", (1, "ERROR a"), (2, "ERROR a"), before="up\n")
    assert new_warnings(run, [])[0].may_be_more == may_be_more


def test_a_long_line_is_quoted_in_part(run):
    write_log(run, "n1", (5, "ERROR " + "z" * 250))
    assert new_warnings(run, [])[0].text.count("z") == describe_stall_from_logs(run, ["n1"], ns(4)).count("z") == 194


# ---- The line at a stall


@pytest.mark.parametrize(("at", "is_quoted"), [(3.499999999, False), (3.5, True)])
def test_the_line_of_a_stall_may_precede_the_last_success_by_half_a_second(run, at, is_quoted):
    write_log(run, "n1", (at, "no quorum"))
    assert (describe_stall_from_logs(run, ["n1"], ns(4)) is not None) == is_quoted


def test_without_a_warning_the_first_common_line_is_quoted(run):
    write_log(run, "n1", (6, "stuck"), (7, "waiting"))
    write_log(run, "n2", (5, "waiting"), (8, "stuck"))
    assert describe_stall_from_logs(run, ["n1", "n2"], ns(4)).endswith(
        'between 5.0 s and 7.0 s all replicas logged "waiting"'
    )


@pytest.mark.parametrize(
    ("later", "is_replaced"),
    [("INFO quorum is now up", True), ("INFO quorum is not up", False), ("quorumis now up", False)],
)
def test_a_line_is_replaced_by_one_that_differs_only_in_its_level_and_its_last_word(run, later, is_replaced):
    write_log(run, "n1", (5, "WARN quorum is now down"), (6, later))
    assert ("down" not in describe_stall_from_logs(run, ["n1"], ns(4))) == is_replaced
