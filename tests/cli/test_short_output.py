"""What a case prints by default, in rows of a terminal with 100 columns: at most 5 if it is valid, and 12 with a violation."""

from __future__ import annotations

import re
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.faults import RecordedInjection
from rashomon.cli.main import main
from rashomon.cli.output.terminal import abbreviate_case, console
from rashomon.cli.output.verdict import print_verdict
from rashomon.harness.campaign.case_names import without_shared_parts
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.results import caveats
from tests.harness.runs.test_evidence_summary import fault, operations
from tests.simulation.simulator.programs.support import needs_tracer
from tests.support.programs import program
from tests.support.wired import require_networks

COLUMNS = 100
SIMULATED = "cluster: simulated\nreplicas: 3\nclients: {rate_per_second: 30}\n"
STORE = """
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

values = {}

class Store(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_PUT(self):
        values[self.path] = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.do_GET()

    def do_GET(self):
        text = json.dumps(values.get(self.path)).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

ThreadingHTTPServer.request_queue_size = 100
ThreadingHTTPServer(("0.0.0.0", 8000), Store).serve_forever()
"""
DESCRIPTION = """
run: exec python3 $HERE/store.py
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: ""}
    write: {request: "PUT /{key}", body: "{value}"}
"""


@pytest.fixture(autouse=True)
def terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", str(COLUMNS))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))  # every command first cleans up after killed runs there


def rashomon(*arguments: str) -> str:
    """Return the output of a command, with the same time in the name of every run directory."""
    output = CliRunner().invoke(main, arguments).output
    return re.sub(r"\d{8}T\d{6}", "20250101T120000", re.sub(r"(?m) +$", "", output))


def run(campaign: str, *options: str) -> str:
    Path("mine.yaml").write_text(campaign, "utf-8")
    return rashomon("run", "mine.yaml", *options)


def cases_in(output: str) -> list[str]:
    """Return the text of each case, after checking that it has no more rows than its verdict allows."""
    cases = re.findall(r"(?m)^\S+ \d+/\d+  .*\n(?:.+\n)*?    report: .*\n", output)
    for case in cases:
        rows = sum(-(-len(line) // COLUMNS) for line in case.splitlines())
        assert rows <= (5 if "\n  valid, " in case else 12), case
    return cases


@pytest.mark.long
def test_a_valid_case_of_a_builtin_protocol() -> None:
    output = run(f"{SIMULATED}systems: raft\nduration_seconds: 10\nfaults: {{all: [partition, kill, pause, latency]}}")
    assert len(cases_in(output)) == 1
    assert output == snapshot("""\
mine 1/1  raft, register, all, seed 1  (3 replicas, simulated, 10 s, expect valid)
  valid, as expected: all 381 operations on 40 keys are linearizable
    based on 351 ok operations (76 during faults); 4 faults took effect
    no operation succeeded during 2 of 4 faults, until healing began: kill #2, pause #3
    report: results/mine/20250101T120000-raft-register-all-seed-1/report.html

case                         verdict  ops ok  faults verified
raft, register, all, seed 1  valid    351     4 of 4

raft: Linearizable in 1 run: 351 operations, 76 of them during 4 faults.
                   no fault   network    pause      crash
writes are kept    7 writes   14 writes  13 writes  13 writes
deletes are kept   6 deletes  9 deletes  9 deletes  9 deletes
replicas recover   55 writes  1 fault    1 fault    1 fault
reads are current  31 reads   53 reads   36 reads   36 reads

"writes are kept" and "deletes are kept" under crash: The replicas were never all stopped at once.
"replicas recover" under network, pause and crash: No replica had a write to catch up on.
"reads are current" under pause: No write succeeded during the fault.

All runs of this campaign: results/mine/index.html
In a browser: rashomon serve results
""")


@pytest.mark.long
def test_a_violation_of_a_builtin_protocol_has_its_details_in_the_report_and_behind_verbose() -> None:
    campaign = f"""{SIMULATED}duration_seconds: 4
systems: {{primary-backup: {{replication: async, replication_interval_seconds: 10}}}}
faults: {{kill: {{target: primary, at_seconds: [2.5], for_seconds: 1.5}}}}"""
    output = run(campaign)
    report = Path("results/latest/report.html").read_text("utf-8")
    verbose = run(campaign, "-v")
    assert len(cases_in(output)) == 1
    assert output == snapshot("""\
mine 1/1  primary-backup(replication=async, …), register, kill(target=primary), seed 1  (3 replicas)
  violation (expected: valid): A write was lost: n2 took over without it (15 findings)
    at least 14 acknowledged writes were lost
    lost write: An acknowledged write was lost.
      p1's write of 1000003 (n1) was acknowledged at 0.724 s.
      p11 read null (n2) between 4.981 s and 4.982 s.
      No client ever saw 1000003.
      In the final reads, p109 read null (n2) between 16.976 s and 16.979 s.
    also found: stale read
    report: results/mine/20250101T120000-primary-backup-replication-async-replication_interval_seconds-10-register-kill-t/report.html

case                                          verdict                      ops ok  faults verified
primary-backup(…), register, kill(…), seed 1  violation (expected: valid)  401     1 of 1

primary-backup(replication=async, replication_interval_seconds=10): Not linearizable: a write was
  lost after a crash.
                 crash
writes are kept  lost write
No results for "deletes are kept", "replicas recover" and "reads are current", or under "no fault".
To see more findings, errors, and the commands that replay and shrink a run, add -v.

All runs of this campaign: results/mine/index.html
In a browser: rashomon serve results
""")
    for detail in ("connection", "after kill #1", "of virtual time took", "rashomon replay", "rashomon shrink"):
        assert detail not in output and detail in " ".join(verbose.split()) and detail in report
    assert verbose.count("    lost write: ") > 1


@pytest.mark.long
@needs_tracer
def test_the_cases_of_a_program() -> None:
    line = "maelstrom test -w broadcast --node-count 3 --time-limit 5 --nemesis partition --seed 1 --shrink-seconds 0"
    correct, wrong = (
        rashomon(*line.split(), "--clock", "virtual", "--bin", *program("c/broadcast", *arguments))
        for arguments in ((), ("no-retries",))
    )
    assert cases_in(correct)[0] == snapshot("""\
maelstrom-broadcast 1/1  broadcast(clock=virtual), broadcast, partition, seed 1  (3 replicas)
  valid, as expected: the final reads of all 3 nodes contain every acknowledged element (18 in all)
    based on 32 ok operations (12 during faults); 1 fault took effect; not tested: crashes
    report: results/maelstrom-broadcast/20250101T120000-broadcast-clock-virtual-broadcast-partition-seed-1/report.html
""")
    assert cases_in(wrong)[0] == snapshot("""\
maelstrom-broadcast 1/1  broadcast no-retries(clock=virtual), broadcast, partition, seed 1
  violation (expected: valid): An element was lost (7 findings)
    lost element: n0 still lacks the element 8 in its final read.
      p2's broadcast of 8 (n2) was acknowledged at 1.513 s.
      p6's final read (n0) began at 15.151 s, and did not contain 8.
      2 of 3 nodes lack it: n0 and n1.
      The violation is real, but Maelstrom would let this pass: it counts an element as lost only if
        the very last read lacks it, whichever node that read goes to.
      n0 never received 8: n2 sent it once, at 1.513 s, and the partition dropped it.
    report: results/maelstrom-broadcast/20250101T120000-broadcast-no-retries-clock-virtual-broadcast-partition-seed-1/report.html
""")


@pytest.mark.long
def test_the_cases_of_a_described_system() -> None:
    require_networks()
    Path("store.py").write_text(STORE, "utf-8")
    Path("store.yaml").write_text(DESCRIPTION, "utf-8")
    output = run("""systems: store.yaml
replicas: 1
duration_seconds: 4
recovery_seconds: 5
clients: {rate_per_second: 100}
workloads: {register: {odd_values: 0}}
cases:
  - faults: [none]
  - faults: {kill: {at_seconds: [2], for_seconds: 0.5}}
""")
    valid, violation = cases_in(output)
    assert output.partition(valid)[0].count("\n") == 1 and "failover" not in output and "suspect" not in output
    assert re.sub(r"\d[\d,]*", "N", output.partition(violation)[0]) == snapshot("""\
The client of store works with N replica (N ok operations).
mine N/N  store, register, none, seed N  (N replica, local, N s, expect valid)
  valid, as expected: all N operations on N keys are linearizable
    based on N ok operations; no fault was injected
    report: results/mine/NTN-store-register-none-seed-N/report.html
""")
    # The anomaly and its proof depend on the timing.
    assert re.fullmatch(r"mine 2/2 .*\n  violation \(expected: valid\): .*\n(    .*\n)+", violation)
    assert re.search(r"(?m)^    n1 acknowledged the \w+ of \d+ at ", violation)
    assert violation.count("n1 was killed") + violation.count(", and was killed") == 1


@pytest.mark.long
@pytest.mark.parametrize(
    ("settings", "seconds", "fails_over"),
    [
        ("systems: raft\nreplicas: 3", 2.5, True),
        ("systems: raft\nreplicas: 1", 0.5, False),
        ("systems: quorum\nreplicas: 3\nworkloads: {register: {cas: 0}}", 0.5, False),
        ("systems: raft\nreplicas: 1\nrequire: {failover_seconds: 9}", 0.5, False),
    ],
)
def test_a_failover_time_is_printed_only_after_a_takeover(settings: str, seconds: float, fails_over: bool) -> None:
    target = "target: leader, " if fails_over else ""
    faults = f"faults: {{kill: {{{target}at_seconds: [1], for_seconds: {seconds}}}}}"
    output = run(
        f"cluster: simulated\nduration_seconds: 4\nclients: {{rate_per_second: 50}}\n{faults}\n{settings}", "-v"
    )
    assert "valid, as expected" in output and ("failover" in output) == fails_over
    assert bool(re.search(r"\| [\d.]+ s \|", Path("results/mine/summary.md").read_text("utf-8"))) == fails_over


@pytest.mark.long
def test_the_table_has_one_line_for_each_case() -> None:
    table = rashomon("run", "quickstart", "--cluster", "simulated", "--duration", "4").split("\n\n")[1]
    assert table.splitlines()[:4] == snapshot(
        [
            "case                                               verdict               ops ok  faults verified",
            "1  primary-backup(replication=async, …), kill(…)   violation (expected)  1,722   1 of 1",
            "2  primary-backup(replication=sync), partition(…)  violation (expected)  806     1 of 1",
            "3  multi-paxos, everything                         valid                 1,271   1 of 1",
        ]
    )


def test_names_of_cases_are_abbreviated() -> None:
    name = "partitioned(groups=raft, group_options={'a': 1, 'b': 2}), bank, the next leader decides, seed 1"
    assert [abbreviate_case(name, width) for width in (100, 80, 65, 50)] == snapshot(
        [
            "partitioned(groups=raft, group_options={'a': 1, 'b': 2}), bank, the next leader decides, seed 1",
            "partitioned(groups=raft, …), bank, the next leader decides, seed 1",
            "partitioned(…), bank, the next leader decides, seed 1",
            "partitioned(…), … the next leader decides, seed 1",
        ]
    )
    assert without_shared_parts(["raft(a=1, b=2), set, seed 1", "paxos(c=3, b=2), set, seed 1"]) == [
        "raft(a=1, b=2)",
        "paxos(c=3, b=2)",
    ]


def test_what_weakens_a_verdict_is_printed_by_default(capsys: pytest.CaptureFixture[str]) -> None:
    result = RunResult(Path("run"), verdict="valid", as_expected=True, reason="all is well", silent_replicas=["n3"])
    injections = [
        RecordedInjection(1, "kill", 0, proof="verified", detail="1 of 1 replicas are down"),
        *(RecordedInjection(number, "pause", 0, proof="unverified", detail="n1 was already down") for number in (2, 3)),
        RecordedInjection(4, "packet-loss", 0, proof="ineffective", packets={}),
        RecordedInjection(5, "script", 0, proof="failed", detail="exit code 1"),
        RecordedInjection(6, "restart", 0, proof="ineffective", measurements=[{"was_killed": True}]),
        RecordedInjection(7, "restart", 0, proof="ineffective"),
    ]
    notes = [*(f"n{number} crashed" for number in range(5)), "the final reads leave out 2 of 9 keys"]
    print_verdict(console(), replace(result, injections=injections, notes=[*notes, "2.0 s of virtual time took 0.1 s"]))
    assert capsys.readouterr().out == snapshot("""\
  valid, as expected: all is well
    n3 served no operation after healing
    pause #2, #3 may have had no effect: n1 was already down
    packet-loss #4 had no effect: it hit no packet of the system
    script #5 failed: exit code 1
    restart #6 ended as a kill
    restart #7 had no effect
    note: n0 crashed (and 4 similar notes)
    note: the final reads leave out 2 of 9 keys
""")


@pytest.mark.long
def test_a_long_proof_is_cut_unless_verbose(capsys: pytest.CaptureFixture[str]) -> None:
    Path("report.html").touch()

    def printed(steps: int, notes: int = 0, verbose: bool = False) -> str:
        proof = [f"T{number} must precede T{number + 1}." for number in range(1, steps + 1)]
        proof[1] += " The reason for this step is so long that it continues in a second row of the terminal."
        finding = Finding("isolation", "G2", "\n".join(["The transactions form a cycle.", *proof]))
        checks = [CheckResult("isolation", "violation", "a summary", [finding])]
        remarks = [f"remark {letter}" for letter in "abcdefgh"[:notes]]
        result = RunResult(Path(), verdict="violation", checks=checks, findings_total=1, notes=remarks)
        print_verdict(console(), result, verbose=verbose)
        return capsys.readouterr().out

    assert printed(20, notes=1) == snapshot("""\
  violation (expected: valid): 1 finding
    G2: The transactions form a cycle.
      T1 must precede T2.
      T2 must precede T3. The reason for this step is so long that it continues in a second row of
        the terminal.
      T3 must precede T4.
      T4 must precede T5.
      T5 must precede T6.
      ... (the rest is in the report, and shown with -v)
    note: remark a
    report: report.html
""")
    assert all(f"T{number} must precede" in printed(20, verbose=True) for number in range(1, 21))
    for steps in range(2, 12):
        for notes in range(9):
            output = printed(steps, notes)
            assert output.count("\n") <= 11, output  # the title of the case is the twelfth row
            assert ("the rest is in the report" in output) == (steps + notes > 7), output
            assert "T2 must precede" in output and output.endswith("report: report.html\n")


def test_two_warnings_about_outages_share_a_line(capsys: pytest.CaptureFixture[str]) -> None:
    faults = [event for number in range(1, 6) for event in fault(number, "kill", {"n1": "leader"})]
    warnings = caveats([*operations(1, 16.2, *range(18, 30)), *faults])
    unhealed = "healing kill #2 failed: no space"
    print_verdict(console(), RunResult(Path(), verdict="valid", caveats=[*warnings, unhealed]))
    assert capsys.readouterr().out.splitlines()[1:] == snapshot(
        ["    no operation succeeded during 5 of 5 faults, and once for 15.2 s", "    healing kill #2 failed: no space"]
    )


def test_doubts_about_a_client_that_passed_its_check_need_verbose(capsys: pytest.CaptureFixture[str]) -> None:
    result = RunResult(Path("run"), question="The client passed its check. If you still suspect it: does it retry?")
    for verbose in (False, True):
        print_verdict(console(), result, verbose=verbose)
        assert ("does it retry?" in capsys.readouterr().out) == verbose


@pytest.mark.long
def test_the_demo_has_a_short_report_and_ends_with_its_lesson() -> None:
    output = rashomon("demo")
    report = output.partition("faults verified")[2].partition("\n\n")[2].partition("All runs of this campaign")[0]
    assert " ".join(report.split()).count(": Not linearizable: a write was lost ") == 2
    assert "multi-paxos: Linearizable in 1 run: " in report
    assert len(report.split()) <= 250
    assert output.split("\n\n")[-1].startswith("The lesson: ")


@pytest.mark.long
def test_a_suggested_command_quotes_its_path() -> None:
    output = run(f"{SIMULATED}systems: raft\nduration_seconds: 1", "--results", "my results")
    assert "rashomon serve 'my results'" in output
