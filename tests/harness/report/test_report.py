"""The report of a run: complete, written also when files are missing or damaged, and safe with any text in them."""

from __future__ import annotations

import json
import re
import shutil
import statistics
from html.parser import HTMLParser
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from inline_snapshot import snapshot

from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.harness.diagnosis.fault_timeline import read_notes, read_roles
from rashomon.harness.report import write_report
from rashomon.harness.report.operations import read_operations
from rashomon.harness.report.page import report_page
from rashomon.harness.report.page_data import script_json
from rashomon.harness.report.run_directory import LOG_LINES, read_run_directory
from rashomon.harness.report.summary import read_listed_run
from tests.support.sample_run import KINDS, NASTY, SampleRun, some_faults
from tests.support.snapshots import wording

VOID = {"meta", "img", "br", "link", "input", "hr"}
FILES = ("run.yaml", "history.jsonl", "statuses.jsonl", "results.json")


class Page(HTMLParser):
    """A parsed page: its elements, text and scripts. Fails if the elements are not properly nested."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.elements: list[tuple[str, dict[str, str | None]]] = []
        self.open: list[str] = []
        self.text = ""
        self.scripts: list[str] = []
        self.feed(html)
        self.close()
        assert self.open == [], self.open

    def handle_starttag(self, tag: str, attributes: list[tuple[str, str | None]]) -> None:
        self.elements.append((tag, dict(attributes)))
        if tag not in VOID:
            self.open.append(tag)
        if tag == "script":
            self.scripts.append("")

    def handle_endtag(self, tag: str) -> None:
        assert self.open and self.open[-1] == tag, f"</{tag}> closes {self.open[-1:]}"
        self.open.pop()

    def handle_data(self, data: str) -> None:
        if self.open and self.open[-1] == "script":
            self.scripts[-1] += data
        elif not self.open or self.open[-1] != "style":
            self.text += data

    @property
    def data(self) -> dict[str, Any]:
        return json.loads(self.scripts[0])  # type: ignore[no-any-return]


def read_page(directory: Path) -> Page:
    return Page(write_report(directory).read_text("utf-8"))


@pytest.fixture(scope="module")
def violation(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return KINDS["violation"](tmp_path_factory.mktemp("violation"))


@pytest.mark.long
def test_errors_of_the_client_are_counted_and_its_bugs_come_first(violation: Path, tmp_path: Path) -> None:
    directory = shutil.copytree(violation, tmp_path / "run")
    results = json.loads((directory / "results.json").read_text("utf-8"))
    client_bug = {"f": "read", "error": "IndexError", "text": NASTY, "count": 1771}
    results["client_errors"] = [
        {**client_bug, "is_mistake": True},
        {"f": "write", "text": "TimeoutError", "count": 3},
        5,
    ]
    (directory / "results.json").write_text(json.dumps(results), "utf-8")
    page = read_page(directory)
    assert snapshot("A bug in the client: 1,771 read operations ended with </script>") in wording(page.text)
    assert "TimeoutError" in page.text
    del results["client_errors"]  # as of an earlier version
    (directory / "results.json").write_text(json.dumps(results), "utf-8")
    assert "TimeoutError" not in read_page(directory).text


@pytest.mark.long
def test_the_verdict_the_findings_and_the_command_are_shown(violation: Path) -> None:
    page = read_page(violation)
    finding = json.loads((violation / "results.json").read_text("utf-8"))["checks"][0]["findings"][0]
    assert all(line in page.text for line in finding["sentence"].splitlines())
    assert "violation" in page.text and snapshot("expected: valid") in wording(page.text)
    assert "rashomon replay results/sample/20260131T093000-multi-paxos" in page.text
    assert "4 of 6" in page.text
    for operation in finding["operations"]:
        assert f"{operation['call'] / 1e9:.3f} s" in page.text
    assert ("a", {"class": "button", "href": "#finding=0", "data-finding": "0"}) in page.elements


@pytest.mark.long
def test_the_parts_of_the_run_are_named(violation: Path) -> None:
    words = " ".join(read_page(violation).text.split())
    assert snapshot(
        "System multi-paxos snapshot_every=500 State machine kv Workload register Faults everything partition, kill"
    ) in wording(words)


@pytest.mark.long
def test_a_seeded_bug_is_named(violation: Path, tmp_path: Path) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    results = json.loads((directory / "results.json").read_text("utf-8"))
    results["system"]["bugs"] = ["replies-before-commit"]
    (directory / "results.json").write_text(json.dumps(results), "utf-8")
    assert snapshot("seeded bug: replies-before-commit, snapshot_every=500") in wording(read_page(directory).text)


@pytest.mark.long
def test_messages_are_described_in_the_words_of_the_protocol(violation: Path, tmp_path: Path) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    message = {"type": "accept", "ballot": [1, 1], "entries": []}
    results = json.loads((directory / "results.json").read_text("utf-8"))
    (directory / "results.json").write_text(json.dumps({**results, "cluster": "simulated"}), "utf-8")
    time = results["checks"][0]["findings"][0]["prefix_end"]
    step = {"time": time, "what": "send", "replica": "n1", "peer": "n2", "key": "n1->n2 accept 1", "message": message}
    (directory / "trace.jsonl").write_text(json.dumps(step) + "\n", "utf-8")
    assert snapshot("accept: nothing (ballot 1.1)") in wording(read_page(directory).text)


@pytest.mark.slow
def test_the_verdict_comes_before_everything_else(violation: Path) -> None:
    html = write_report(violation).read_text("utf-8")
    sections = re.findall(r'<(?:header|section) (?:class|id)="(\w+)', html)
    assert sections == [
        "top",
        "findings",
        "overview",
        "time",
        "log",
        "faults",
        "checkers",
        "availability",
        "notes",
        "spec",
    ]


@pytest.mark.long
@pytest.mark.parametrize("kind", ["valid", "violation", "nasty", "failed", "empty"])
def test_a_page_is_one_well_formed_file_that_loads_nothing(tmp_path: Path, kind: str) -> None:
    page = read_page(KINDS[kind](tmp_path))
    for tag, attributes in page.elements:
        assert tag not in ("img", "link", "iframe", "object", "embed", "base", "form"), (tag, attributes)
        assert "src" not in attributes
        assert not [name for name in attributes if name.startswith("on")], (tag, attributes)
        assert (attributes.get("href") or "#").startswith("#")
    policy = next(attributes["content"] for tag, attributes in page.elements if "http-equiv" in attributes) or ""
    assert "default-src 'none'" in policy and "script-src 'sha256-" in policy
    assert len(page.scripts) == 2


@pytest.mark.long
def test_strings_from_a_history_are_shown_and_nothing_more(tmp_path: Path) -> None:
    page = read_page(KINDS["nasty"](tmp_path))
    assert snapshot("</script><img src=x onerror=alert(1)>") in wording(page.text)
    assert "\u202e" not in page.text and "\x00" not in page.text
    assert any("onerror=alert(1)" in key for key in page.data["texts"]["key"])
    assert "<" not in page.scripts[0]


def test_script_json_reads_back_as_it_was_and_can_end_no_element() -> None:
    data = {"</script>": ["<!--", "\u2028\u2029&", NASTY]}
    text = str(script_json(data))
    assert json.loads(text) == data
    assert not set("<>&\u2028\u2029") & set(text)


@pytest.mark.long
def test_the_rendered_operations_match_the_history(violation: Path) -> None:
    run = read_run_directory(violation)
    operations = read_operations(run.events)
    data = read_page(violation).data
    columns, texts = data["operations"], data["texts"]
    assert len(columns["call"]) == len(operations) > 1000
    call = index = 0
    for place, operation in enumerate(operations):
        call += columns["call"][place]
        index += columns["index"][place]
        assert (call, index) == (round(operation.call / 1000), operation.index)
        assert texts["process"][columns["process"][place]] == operation.process
        assert ("ok", "fail", "info")[columns["outcome"][place]] == operation.outcome
        result = columns["result"][place]
        assert (None if result < 0 else texts["value"][result]) == operation.result


@pytest.mark.long
def test_a_finding_points_at_its_operations_in_the_timeline(violation: Path) -> None:
    data = read_page(violation).data
    (finding,) = data["findings"]
    assert len(finding["rows"]) == 3
    keys = {data["operations"]["key"][row] for row in finding["rows"]}
    assert keys == {finding["key"]}


@pytest.mark.long
def test_more_operations_than_a_page_holds_leaves_a_stretch_around_the_finding(violation: Path) -> None:
    run = read_run_directory(violation)
    html, summary = report_page(run, max_operations=500)
    data = Page(html).data
    assert 450 < len(data["operations"]["call"]) <= 500
    assert data["total"] == summary.operations.total == len(read_operations(run.events))
    first, last = data["covered"]
    assert first < data["findings"][0]["from"] < last
    assert data["findings"][0]["rows"]


@pytest.mark.long
def test_throughput_and_latency_cover_the_operations_that_a_page_leaves_out(violation: Path) -> None:
    run = read_run_directory(violation)
    series = Page(report_page(run, max_operations=500)[0]).data["wholeRun"]
    completed = [operation for operation in read_operations(run.events) if operation.returned is not None]
    assert series["width"] == 10**6
    assert sum(sum(row[1:4]) for row in series["rows"]) == len(completed) > 500
    second, ok, _, _, median, _, longest = series["rows"][1]
    durations = sorted(
        round((operation.returned - operation.call) / 1000)
        for operation in completed
        if operation.outcome == "ok" and operation.returned and operation.returned // 10**9 == second
    )
    assert (ok, median, longest) == (len(durations), statistics.median_low(durations), durations[-1])
    assert "wholeRun" not in read_page(violation).data


@pytest.mark.long
def test_the_size_stays_within_reason(tmp_path: Path) -> None:
    directory = SampleRun(pause_ms=8, faults=some_faults()).write(tmp_path)
    assert len(read_operations(read_run_directory(directory).events)) > 2_000
    assert write_report(directory).stat().st_size < 600_000


@pytest.mark.long
@pytest.mark.parametrize("missing", FILES)
def test_a_report_is_written_whatever_is_missing(violation: Path, tmp_path: Path, missing: str) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    (directory / missing).unlink()
    assert f"{missing} is missing" in read_page(directory).text


@pytest.mark.long
@pytest.mark.parametrize("torn", FILES)
def test_a_report_is_written_whatever_is_cut_short(violation: Path, tmp_path: Path, torn: str) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    whole = (directory / torn).read_bytes()
    for share in (0.0, 0.31, 0.999):
        (directory / torn).write_bytes(whole[: int(len(whole) * share)])
        assert "Rashomon" in read_page(directory).text


@pytest.mark.slow
def test_a_malformed_line_ends_the_history_and_is_shown(violation: Path, tmp_path: Path) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    lines = (directory / "history.jsonl").read_text("utf-8").splitlines()
    (directory / "history.jsonl").write_text("\n".join([*lines[:100], "nonsense", *lines[100:]]) + "\n", "utf-8")
    page = read_page(directory)
    assert snapshot("history.jsonl is damaged") in wording(page.text) and "101" in page.text
    assert 0 < len(page.data["operations"]["call"]) <= 100


def test_results_with_old_keys_are_read(tmp_path: Path) -> None:
    old = {
        "cell": "raft, kill",
        "protocol": {"name": "raft", "options": {}, "flaws": ["votes-twice"]},
        "faults": {"injected": 3, "proved": 2, "ineffective": 0, "unproved": 1},
    }
    (tmp_path / "results.json").write_text(json.dumps(old), "utf-8")
    summary = read_listed_run(tmp_path).result
    assert (summary.case, str(summary.system), summary.faults.verified) == ("raft, kill", "raft(votes-twice)", 2)


def test_a_value_keeps_a_key_that_results_once_had(tmp_path: Path) -> None:
    stored = {"case": "mine", "system": {"name": "mine", "options": {"protocol": "udp", "cell": 1}}}
    (tmp_path / "results.json").write_text(json.dumps(stored), "utf-8")
    assert read_listed_run(tmp_path).result.system.options == {"protocol": "udp", "cell": 1}


@pytest.mark.slow
def test_a_run_that_failed_shows_its_error_and_its_log(tmp_path: Path) -> None:
    page = read_page(KINDS["failed"](tmp_path))
    assert snapshot("port 21001 is taken: stop what listens there, or free it") in wording(page.text)
    assert "bringing up n1" in page.text
    assert "unknown" in page.text


def test_a_run_without_results_has_no_verdict(tmp_path: Path) -> None:
    page = read_page(KINDS["empty"](tmp_path))
    assert snapshot("The run ended before its history was checked, so there is no verdict.") in wording(page.text)
    assert snapshot("expected: valid") in wording(page.text)


@pytest.mark.long
def test_interruption_taint_and_a_broken_history_are_shown_at_the_top(violation: Path, tmp_path: Path) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    results = json.loads((directory / "results.json").read_text("utf-8"))
    results.update(
        interrupted=True,
        tainted="the proxy server was restarted",
        audit=["process 3 has two open operations"],
        caveats=["no operation succeeded during 2 of 2 kill"],
    )
    (directory / "results.json").write_text(json.dumps(results), "utf-8")
    text = read_page(directory).text
    assert snapshot("The run was interrupted") in wording(text)
    assert snapshot("the proxy server was restarted") in wording(text)
    assert snapshot("process 3 has two open operations") in wording(text)
    assert snapshot("No operation succeeded during 2 of 2 kill") in wording(text)


@pytest.mark.long
def test_the_rate_during_a_fault_comes_with_the_time_in_which_it_was_counted(violation: Path, tmp_path: Path) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    results = json.loads((directory / "results.json").read_text("utf-8"))
    fault = {"number": 6, "fault": "kill"}
    progress = {**fault, "from": 13.66, "to": 15.219, "per_second": 0.0}
    statistics = {"recoveries": [{**fault, "healed_at": 20.117, "seconds": 0.044}], "progress": [progress]}
    results["checks"] = [{"checker": "availability", "verdict": "valid", "statistics": statistics}]
    (directory / "results.json").write_text(json.dumps(results), "utf-8")
    assert "6kill13.660 to 15.219 s044 ms" in read_page(directory).text


@pytest.mark.long
def test_in_a_trace_a_violated_invariant_comes_after_the_reply_that_broke_it(violation: Path, tmp_path: Path) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    times = (
        "   0.080  p0 asks n1",
        "   0.081  INVARIANT VIOLATED: one. Why",
        "   0.081  n1 answers",
        "   0.082  p1 asks n1",
    )
    (directory / "story.txt").write_text("\n".join([*times, "", "the finding"]), "utf-8")
    requested, violated, replied, later = times
    assert "\n".join([requested, replied, violated, later, "", "the finding"]) in read_page(directory).text


@pytest.mark.slow
def test_only_the_end_of_a_log_is_carried(violation: Path, tmp_path: Path) -> None:
    directory = Path(shutil.copytree(violation, tmp_path / "run"))
    (directory / "logs" / "n1.log").write_text("".join(f"line {number}\n" for number in range(50_000)), "utf-8")
    log = read_run_directory(directory).logs["n1"].splitlines()
    assert len(log) == LOG_LINES
    assert log[-1] == "line 49999"


def test_operations_without_completion_and_completions_without_operation() -> None:
    operations = read_operations(
        [
            {"time": 1, "type": "ok", "process": 1, "f": "read"},
            {"time": 2, "type": "invoke", "process": 1, "f": "read", "key": "a", "value": None},
            {"time": 3, "type": "invoke", "process": 1, "f": "write", "key": "a", "value": 1},
            {"time": 4, "type": "ok", "process": 1, "f": "write", "key": "a", "value": 1},
            {"time": 5, "type": "invoke", "process": 2, "f": "read", "key": "a", "value": None},
            {"time": 6, "type": "ok", "process": 2, "f": "read", "key": "a", "value": None, "result": None},
        ]
    )
    assert [(found.label, found.outcome, found.returned) for found in operations] == [
        ("read", "info", None),
        ("write 1", "ok", 4),
        ("read → null", "ok", 6),
    ]


def test_faults_with_their_evidence() -> None:
    inject = {"process": "nemesis", "f": "inject", "fault": "kill", "number": 4}
    heal = {**inject, "f": "heal"}
    details = {"targets": ["n1"], "roles": {"n1": "leader"}, "description": "kill n1"}
    down = {"effective": True, "detail": "n1 is down", "measurements": [{"replica": "n1", "state": "down"}]}
    (fault,) = find_injections(
        [
            {**inject, "time": 10, "type": "invoke"},
            {**inject, **details, "time": 90, "type": "ok", "applied": 20, "evidence": down},
            {**heal, "time": 100, "type": "invoke"},
            {**heal, "time": 130, "type": "fail", "error": "n1 does not answer"},
        ]
    )
    assert (fault.began, fault.ended, fault.targets_with_roles) == (20, 100, "n1 (leader)")
    assert (fault.proof, fault.detail) == ("verified", "n1 is down")
    assert (fault.healing, fault.healing_detail) == ("failed", snapshot("n1 does not answer"))


def test_a_fault_that_was_never_healed_stays_open() -> None:
    (fault,) = find_injections(
        [{"process": "nemesis", "f": "inject", "fault": "kill", "number": 1, "time": 10, "type": "invoke"}]
    )
    assert fault.ended is None
    assert fault.proof == fault.healing == "unfinished"


def test_roles_run_together_until_something_changes() -> None:
    def sample(time: int, role: str | None, state: str = "up", leader: str = "n1") -> dict[str, Any]:
        return {"time": time * 10**9, "replica": "n1", "state": state, "role": role, "leader": leader, "term": 1}

    samples = [sample(0, "leader"), sample(1, "leader"), sample(2, None, "down"), sample(3, "follower", leader="n2")]
    intervals = read_roles([*samples, sample(20, "follower", leader="n2")], 20_100_000_000)
    assert [
        (found.began / 1e9, found.ended / 1e9, found.state, found.role, found.is_leader) for found in intervals
    ] == [
        (0, 2, "up", "leader", True),
        (2, 3, "down", "", False),
        (3, 5.5, "up", "follower", False),
        (20, 20.1, "up", "follower", False),
    ]


def test_a_killed_replica_is_down_from_the_kill_on() -> None:
    """Not only from the next sample on."""
    samples = [
        {"time": time, "replica": "n1", "state": state, "role": "leader"}
        for time, state in ((0, "up"), (500, "down"), (1000, "up"))
    ]
    faults = [
        RecordedInjection(1, "pause", begun_at=100, applied_at=100, targets=["n1"]),
        RecordedInjection(2, "kill", begun_at=200, applied_at=210, targets=["n1"]),
    ]
    assert [(found.began, found.ended, found.state) for found in read_roles(samples, 1100, faults)] == [
        (0, 210, "up"),
        (210, 1000, "down"),
        (1000, 1100, "up"),
    ]


@pytest.mark.long
def test_notes_and_the_final_reads(violation: Path) -> None:
    notes = read_notes(read_run_directory(violation).events)
    assert [note.text for note in notes] == [snapshot("the clients' work is over"), snapshot("the final reads begin")]
    assert read_page(violation).data["finalReads"] == 20_300_000


junk = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats()
    | st.sampled_from(["ok", "info", "availability", NASTY, "n1", "", 10**400]),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(["a", "name", NASTY]), inner, max_size=3)
    ),
    max_leaves=6,
)


def records(plain: str, **parts: st.SearchStrategy[Any]) -> st.SearchStrategy[dict[str, Any]]:
    """Dictionaries with some of these fields, each with a proper or a random value."""
    return st.fixed_dictionaries({}, optional={**dict.fromkeys(plain.split(), junk), **parts})


times = st.integers(-(10**9), 10**12) | junk
operation_records = records("f key value result process replica", type=st.sampled_from(["ok", "info"]), call=times)
findings = records(
    "anomaly sentence key checker", operations=st.lists(operation_records | junk, max_size=3), prefix_end=times
)
figures = records("success_fraction other", recoveries=st.lists(records("number fault seconds") | junk, max_size=2))
verdicts = st.sampled_from(["valid", "violation", "unknown"]) | junk
checks = records(
    "sentence",
    checker=st.sampled_from(["linearizable", "availability"]) | junk,
    verdict=verdicts,
    findings=st.lists(findings | junk, max_size=2),
    statistics=figures | junk,
)
results = records(
    "campaign case seed expect reason error as_expected interrupted audit notes replay versions tainted replicas system",
    verdict=verdicts,
    checks=st.lists(checks | junk, max_size=3),
    seconds=records("total work") | junk,
    operations=records("ok fail info by_function") | junk,
    faults=records("injected verified") | junk,
)
events = records(
    "key value result error targets description applied",
    process=st.sampled_from([1, 2, "nemesis", "harness"]) | junk,
    type=st.sampled_from(["invoke", "ok", "fail", "info"]) | junk,
    f=st.sampled_from(["inject", "heal", "note", "read"]) | junk,
    time=times,
    number=st.integers(0, 2) | junk,
    roles=records("n1") | junk,
    evidence=records("effective detail measurements") | junk,
)
statuses = records(
    "leader role term commit_index", time=times, replica=st.sampled_from(["n1", "n2"]) | junk, state=junk
)


@pytest.mark.long
@settings(max_examples=25, deadline=None, suppress_health_check=list(HealthCheck), print_blob=True)
@given(results=results, history=st.lists(events, max_size=10), sampled=st.lists(statuses | junk, max_size=4))
def test_nonsense_never_keeps_a_report_from_being_written(
    tmp_path: Path, results: Any, history: list[Any], sampled: list[Any]
) -> None:
    (tmp_path / "results.json").write_text(json.dumps(results), "utf-8")
    (tmp_path / "history.jsonl").write_text("".join(json.dumps(event) + "\n" for event in history), "utf-8")
    (tmp_path / "statuses.jsonl").write_text("".join(json.dumps(status) + "\n" for status in sampled), "utf-8")
    page = read_page(tmp_path)
    assert not [attributes for tag, attributes in page.elements if tag == "img"]
