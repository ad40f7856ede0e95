"""The path of a value tells the causes of a finding apart, and states only what the traffic shows."""

import base64
import json
import struct
import zlib

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.operations import pair_events
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.log_lines import LogLine
from rashomon.harness.report.page import report_page
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.report.proof_logs import lines_of_proof, with_exceptions_on_one_line
from rashomon.harness.report.run_directory import RunDirectory
from tests.support.recorded_traffic import ScriptedCluster

OLD, NEW = 1_000_020, 1_000_025


def scrambled(body):
    return bytes(byte ^ 0xD5 for byte in json.dumps(body).encode())


@pytest.fixture
def run():
    run = ScriptedCluster()
    run.replicated_write(700, OLD)
    return run


def cut_off_reader(run, **delivery):
    run.fault("partition", 2000, 5000, "n3")
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.append(3002, "n1", "n3", NEW, **delivery)
    run.read(3100, "n3", OLD)


@pytest.mark.slow
def test_a_reader_that_was_cut_off(run):
    cut_off_reader(run, arrival=5200)
    assert run.lines() == snapshot(
        [
            "n3 answered from its own copy while it was cut off",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. n3 received 1000025 only at 5.200 s, after partition #1.",
            "n3 returned 1000020 at 3.110 s, and heard from no other replica during that read.",
        ]
    )


def test_an_acknowledgment_before_replication(run):
    run.fault("partition", 2000, 5000, "n1")
    run.write(2100, "n1", NEW)
    run.append(2102, "n1", "n2", NEW, is_lost=True)
    run.leaders.append((3000, "n2"))
    run.read(3600, "n2", OLD)
    assert run.lines() == snapshot(
        [
            "n1 acknowledged the write before any other replica had it",
            'n1 acknowledged the write of 1000025 at 2.110 s: 200 {"ok": true}',
            "n2 never received 1000025: n1 sent it once, at 2.102 s, and the partition dropped it.",
            "n2 had become the leader by 3.000 s.",
            "n2 returned 1000020 at 3.610 s, and heard from no other replica during that read.",
        ]
    )


def test_data_that_never_left_a_buffer_is_not_said_to_be_unsent(run):
    run.fault("partition", 2000, 5000, "n1")
    run.write(2100, "n1", NEW)
    run.read(3600, "n2", OLD)
    assert run.lines()[2] == snapshot("n2 never received 1000025: it was written during partition #1.")


@pytest.mark.slow
def test_a_reader_that_had_the_value(run):
    run.replicated_write(3000, NEW)
    run.fault("partition", 3050, 5000, "n3")
    run.read(3100, "n3", OLD)
    assert run.lines() == snapshot(
        [
            "n3 had already received the write, but answered from an older state",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. n3 received 1000025 from n1 at 3.002 s, but did not return it in the read.",
            "n3 returned 1000020 at 3.110 s, and heard from no other replica during that read.",
        ]
    )


def test_a_read_of_a_newer_value_has_not_missed_the_older_one(run):
    run.replicated_write(2000, NEW + 1)
    run.write(3000, "n1", NEW)
    run.read(3100, "n2", NEW + 1)
    run.read(3200, "n2", NEW)
    history = run.history()
    operations = pair_events(history).operations
    proof = [operation.as_json() for operation in operations if operation.call_ns >= 2_000_000_000]
    reversal = Finding("linearizable", "order reversed", "", operations=proof)
    (finding,) = with_facts([CheckResult("linearizable", "violation", "", [reversal])])[0].findings
    by_index = {operation.index: operation for operation in operations}
    missed = WrittenValues(operations, history).missed_write(finding, by_index)
    assert (missed.write.value, missed.observer.result) == (NEW, NEW + 1)


@pytest.mark.slow
def test_replicas_that_restarted(run):
    run.replicated_write(3000, NEW)
    run.fault("kill", 3500, 4000, "n1", "n2", "n3")
    run.read(5000, "n1", OLD)
    assert run.lines() == snapshot(
        [
            "n1 had received the write, restarted, and then lacked it",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s and n3 at 3.002 s. n1 received 1000025 from a client at 3.000 s, and was killed at 3.500 s.",
            "n2 and n3 were killed by 3.500 s.",
            "n1 returned 1000020 at 5.010 s, and heard from no other replica during that read.",
        ]
    )


def elect_n3_without_the_write(run):
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.fault("partition", 2000, 3200, "n3")
    run.message(3900, "n2", "n3", {"vote": True}, "/vote")
    run.leaders.append((4000, "n3"))
    run.read(5000, "n3", OLD)


@pytest.mark.slow
def test_a_leader_without_a_write_that_a_majority_had(run):
    elect_n3_without_the_write(run)
    assert run.lines() == snapshot(
        [
            "n3 took over without the write, although a majority had received it",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. n3 never received 1000025: it was written during partition #1.",
            "n3 had become the leader by 4.000 s.",
            "n3 returned 1000020 at 5.010 s, and heard from no other replica during that read.",
        ]
    )


@pytest.mark.slow
def test_an_expected_value_of_a_cas_is_no_copy_of_the_write(run):
    elect_n3_without_the_write(run)
    run.operation(4800, 6000, "n2", "cas", "k0.0", [NEW, 2_000_001], type="info")
    run.message(4802, "n2", "n3", {"key": "k0.0", "old": NEW, "new": 2_000_001}, "/forward")
    assert run.lines() == snapshot(
        [
            "n3 took over without the write, although a majority had received it",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. n3 saw 1000025 only in a forwarded request or a response, first at 4.802 s.",
            "n3 had become the leader by 4.000 s.",
            "n3 returned 1000020 at 5.010 s, and heard from no other replica during that read.",
        ]
    )


@pytest.mark.slow
def test_an_older_value_that_arrived_later(run):
    run.replicated_write(3000, NEW)
    run.append(3500, "n2", "n3", OLD, path="/hint")
    run.read(4000, "n3", OLD)
    assert run.lines() == snapshot(
        [
            "an older value reached n3 after the newer one",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. n3 received 1000025 from n1 at 3.002 s, but did not return it in the read.",
            "The older value 1000020 reached n3 again from n2 at 3.500 s.",
            "n3 returned 1000020 at 4.010 s, and heard from no other replica during that read.",
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize("attempts", [None, 2])
def test_a_request_that_was_forwarded_twice(attempts):
    run = ScriptedCluster()
    run.write(2000, "n2", OLD, end=3000, attempts=attempts)
    for at in (2002, 2900):
        run.message(at, "n2", "n1", {"key": "k0.0", "value": OLD}, "/forward")
        run.append(at + 1, "n1", "n3", OLD)
    run.read(2100, "n1", OLD)
    run.replicated_write(2500, NEW)
    run.read(3500, "n1", OLD)
    if attempts:
        assert "twice" not in " ".join(run.lines()), "the harness has sent it twice"
    else:
        assert run.lines() == snapshot(
            [
                "n2 forwarded one request twice",
                'n1 acknowledged the write of 1000025 at 2.510 s: 200 {"ok": true}',
                "1000025 reached n2 at 2.502 s and n3 at 2.502 s. n1 received 1000025 from a client at 2.500 s, but did not return it in the read.",
                "n2 got the write of 1000020 once, and forwarded it twice: it reached n1 at 2.002 s, and n1 at 2.900 s.",
                "n1 returned 1000020 at 3.510 s, and heard from no other replica during that read.",
            ]
        )


@pytest.mark.slow
def test_a_forwarded_write_is_no_copy(run):
    run.write(2100, "n2", NEW)
    run.message(2102, "n2", "n1", {"key": "k0.0", "value": NEW}, "/forward", response={"stored": NEW})
    run.fault("kill", 2120, 9000, "n1")
    run.leaders.append((3000, "n3"))
    run.read(3600, "n3", OLD)
    assert run.lines() == snapshot(
        [
            "n1 acknowledged the write before any other replica had it",
            'n2 forwarded the write of 1000025 to n1, and acknowledged it at 2.110 s: 200 {"ok": true}',
            "n3 never received 1000025.",
            "n1 was killed at 2.120 s. n3 had become the leader by 3.000 s.",
            "n3 returned 1000020 at 3.610 s, and heard from no other replica during that read.",
        ]
    )


@pytest.mark.slow
def test_a_forwarded_read_shows_the_state_of_the_leader(run):
    run.replicated_write(3000, NEW)
    run.read(4000, "n3", OLD)
    run.message(4002, "n3", "n1", {"key": "k0.0"}, "/read", response={"value": OLD})
    assert run.lines() == snapshot(
        [
            "n1 had already received the write, but answered from an older state",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s and n3 at 3.002 s. n1 received 1000025 from a client at 3.000 s, but did not return it in the read.",
            "n3 returned 1000020 at 4.010 s, after it had sent the key to n1.",
        ]
    )


@pytest.mark.slow
def test_a_paused_replica_has_not_read_what_its_kernel_accepted(run):
    run.fault("pause", 2000, 4000, "n3")
    run.replicated_write(3000, NEW)
    run.read(3995, "n3", OLD)
    assert run.lines() == snapshot(
        [
            "n3 answered from its own copy after it was paused",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. n3 received 1000025 from n1 at 3.002 s, but did not return it in the read.",
            "n3 was paused when the write arrived (pause #1), and may not have read it.",
            "n3 returned 1000020 at 4.005 s, and heard from n1 during that read.",
        ]
    )


@pytest.mark.slow
def test_a_snapshot_may_hide_the_value(run):
    cut_off_reader(run, is_lost=True)
    run.message(3050, "n2", "n3", scrambled({"k0.0": NEW, "padding": "x" * 200}), "/snapshot")
    assert run.lines()[:3] == snapshot(
        [
            "",
            'n1 acknowledged the write of 1000025 at 3.010 s: 200 {"ok": true}',
            "1000025 reached n2 at 3.002 s. 1000025 was not seen to reach n3, but a message such as a snapshot may have hidden it.",
        ]
    )


@pytest.mark.slow
def test_a_client_that_follows_a_redirection(run):
    run.replicated_write(3000, NEW)
    run.operation(4000, 4010, "n3", "read", "k0.0", None, result=OLD)
    run.message(4003, "client", "n1", {}, "/get/k0.0", response={"value": OLD})
    assert run.lines()[-1].startswith("n1 returned 1000020")


@pytest.mark.slow
def test_an_element_of_a_set():
    run = ScriptedCluster()
    for event in run.events:
        event["f"] = "add"
    run.fault("partition", 2000, 5000, "n3")
    run.message(3001, "client", "n1", {"value": NEW}, "/add/s")
    run.operation(3000, 3010, "n1", "add", "s", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.message(3101, "client", "n3", {}, "/get/s")
    run.operation(3100, 3110, "n3", "read", "s", None, result=[])
    assert run.lines(model="set") == snapshot(
        [
            "n3 answered from its own copy while it was cut off",
            'n1 acknowledged the add of 1000025 at 3.010 s: 200 {"success": true}',
            "1000025 reached n2 at 3.002 s. n3 never received 1000025: it was written during partition #1.",
            "n3 returned a result without it at 3.110 s, and heard from no other replica during that read.",
        ]
    )


def in_binary(layout):
    return lambda body: b"\x07" + struct.pack(layout, body["entries"][0]["value"]) if "entries" in body else body


@pytest.mark.slow
@pytest.mark.parametrize(
    "encode",
    [
        in_binary("<q"),
        in_binary(">i"),
        in_binary("<d"),
        lambda body: struct.pack("<3H", 0x8001, *divmod(body.get("entries", [{}])[0].get("value", 0), 10_000)),
        lambda body: zlib.compress(json.dumps(body).encode()),
        lambda body: base64.b64encode(json.dumps(body).encode()),
    ],
)
def test_values_are_found_in_other_encodings(encode):
    run = ScriptedCluster(encode)
    run.replicated_write(700, OLD)
    cut_off_reader(run, arrival=5200)
    assert run.lines()[2] == "1000025 reached n2 at 3.002 s. n3 received 1000025 only at 5.200 s, after partition #1."


@pytest.mark.slow
def test_encrypted_traffic_gets_one_line():
    run = ScriptedCluster(scrambled)
    run.replicated_write(700, OLD)
    cut_off_reader(run, arrival=5200)
    assert run.lines() == snapshot(
        [
            "",
            "The value cannot be followed: written values are not visible between the replicas, which may encrypt, compress or delay them.",
        ]
    )


@pytest.mark.slow
def test_the_part_of_a_finding_was_dropped(run):
    cut_off_reader(run, arrival=5200)
    for at in range(6000, 6200):
        run.message(at, "n1", "n2", {"padding": "x" * 500}, "/heartbeat")
    assert run.lines(max_bytes=64_000)[1].startswith(
        "The value cannot be followed: only the end of a long run's traffic is kept"
    )


SECRET = "violet-walrus"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/append", {"password": SECRET, "value": NEW}),
        ("/append", {"password": "abc", "pin": 73519264, "value": NEW}),
        ("/append", {"from": "violet walrus", "value": NEW}),
        ("/append", [SECRET, NEW, SECRET]),
        ("/append", {"pass": "abc/kQ9{a2&Zp", "cluster_key": "replication", "value": NEW}),
        ("/append", {"tokens": {"violet_walrus_91": 1}, "value": NEW}),
        ("/append?password=Xy7/abc/a2Zp", {"value": NEW}),
        ("/append", f"\x0cXy7/abc;a2Zp\x07{NEW}".encode()),
        ("/append", f"*2\r\n$4\r\nAUTH\r\n$11\r\nreplication\r\n$7\r\n{NEW}".encode()),
        ("/append", {"value": f"{SECRET}#{NEW}"}),
        ("/append", {"cmd": json.dumps({"auth": SECRET, "value": NEW})}),
        (f"/append?token={SECRET}", {"value": NEW}),
        (f"/{SECRET}/append/{NEW}", {}),
        ("/append", f"AUTH abc\r\nSET k0.0 {NEW}\r\nAUTH {SECRET}".encode()),
        ("/append", f"\x0d{SECRET}\x07{NEW}\x0d{SECRET}".encode()),
        *(("/append", f"{SECRET} {' ' * gap}{NEW}{' ' * gap} {SECRET}".encode()) for gap in (30, 35, 70, 75)),
    ],
)
def test_a_password_is_not_stored(run, path, body):
    run.write(3000, "n1", NEW)
    run.message(3002, "n1", "n3", body, path, response={"session": SECRET})
    run.read(3100, "n3", OLD)
    (result,) = run.checks()
    (message,) = result.findings[0].explanation.messages
    assert str(NEW) in str(message.body)
    assert not any(
        part in json.dumps(result.as_json()) for part in ("iolet", "alrus", "abc", "a2", "replication", "73519264")
    )


def test_the_report_shows_the_path_as_text(run, tmp_path):
    elect_n3_without_the_write(run)
    run.message(3003, "n1", "n2", f"<b> \x1b[2J {NEW} <i>".encode())
    run.fault("kill", 4200, 4300, "n2")
    run.events.sort(key=lambda event: event["time"])
    checks = run.checks()
    (message, *_) = checks[0].findings[0].explanation.messages
    assert message.body == snapshot(
        {
            "text": '{"term": 1, "entries": [{"op": "set", "key": "k0.0", "value": 1000025}]}',
            "request": "POST /append",
            "response": '200 {"success": true}',
        }
    )
    message.body["text"] += "<script>"
    stored = json.loads(json.dumps({"verdict": "violation", "checks": [result.as_json() for result in checks]}))
    directory = RunDirectory(tmp_path, parse_results(tmp_path, stored), events=run.history(), statuses=run.statuses())
    page, result = report_page(directory)
    assert result.headline == snapshot(
        "Stale read: n3 took over without the write, although a majority had received it"
    )
    for text in (
        "POST /append",
        "&lt;script&gt;",
        "n3 has become leader",
        "n2 is killed",
        "s write: 200 {&#34;ok&#34;: true}",
    ):
        assert text in page


@pytest.mark.slow
def test_the_log_lines_of_a_proof_concern_its_key(run):
    run.replicated_write(3000, NEW)
    run.read(3100, "n3", OLD)
    of_key = ["PUT /kv/k1.2 200", "GET /kv/k1.2 200", "GET /kv/k1.2 200 again", "copied test_k1.2, k1.25"]
    of_other_keys = ["PUT /kv/k1.25 500", "a rare line about k11.2", f"k1.25 is at offset {NEW}"]
    without_key = [f"{word} happened" for word in ("one", "two", "three", "four", "five")]
    lines = [LogLine(3_050_000_000, "n1", text) for text in (*of_other_keys, *of_key, *without_key)]
    shown = lines_of_proof(lines, run.explanation(), 3 * 10**9, 3_110_000_000, ["k1.2"], ["k1.25", "k11.2"])
    assert [line.text for line in shown if line.text not in without_key] == of_key
    assert len(shown) == len(of_key) + 4


def test_log_lines_have_names_and_exceptions_their_place(run):
    run.replicated_write(3000, NEW)
    run.read(3100, "n3", OLD)
    texts = {
        "n1": [
            "Traceback (most recent call last):",
            'File "/app/store.py", line 88, in replicate',
            "send(peer)",
            'File "/usr/lib/python3.11/socket.py", line 5, in send',
            "TimeoutError: 10.0.0.3:8000",
        ],
        "n2": ["panic: index out of range", "goroutine 7 [running]:", "main.apply(0x1)", "/src/kv/log.go:41 +0x1d"],
        "n3": [
            "java.lang.IllegalStateException: no leader",
            "at kv.Node.read(Node.java:12)",
            "heartbeat 1",
            "heartbeat 2",
        ],
    }
    lines = [LogLine(3_050_000_000, replica, text) for replica in texts for text in texts[replica]]
    lines += [LogLine(9 * 10**9, "n3", f"applied {NEW}"), LogLine(9 * 10**9, "n3", f"applied {NEW}1")]
    shown = lines_of_proof(with_exceptions_on_one_line(lines), run.explanation(), 3 * 10**9, 3_110_000_000, [], [])
    assert [line.text for line in shown] == snapshot(
        [
            "TimeoutError: 10.0.0.3:8000 (n3) (at /app/store.py:88)",
            "panic: index out of range (at /src/kv/log.go:41)",
            "java.lang.IllegalStateException: no leader (at Node.java:12)",
            "heartbeat 1",
            "applied 1000025",
        ]
    )


@pytest.mark.slow
def test_a_leader_that_resumes_has_not_taken_over(run):
    run.fault("pause", 1200, 3900, "n1")
    run.fault("partition", 1200, 5000, "n1")
    run.write(3000, "n2", NEW)
    run.append(3002, "n2", "n3", NEW)
    run.read(4100, "n1", OLD)
    statuses = run.statuses()
    for status in statuses:
        if status["replica"] == "n1" and 1.2e9 < status["time"] < 3.9e9:
            status.update(state="paused", role=None, leader=None)
        elif status["replica"] == "n2" and status["time"] > 2e9:
            status.update(role="leader", leader="n2")
    run.statuses = lambda: statuses
    assert run.lines()[0] == snapshot("n1 answered from its own copy after it was paused")


@pytest.mark.slow
def test_a_logged_cas_is_no_older_write(run):
    run.replicated_write(3000, NEW)
    run.operation(3400, 3410, "n2", "cas", "k0.0", [OLD, 2_000_001], result=False)
    run.message(3403, "n1", "n3", {"entries": [{"op": "cas", "key": "k0.0", "value": [OLD, 2_000_001]}]})
    run.read(4000, "n3", OLD)
    assert run.lines()[0] == "n3 had already received the write, but answered from an older state"


@pytest.mark.slow
def test_a_restart_is_not_blamed_if_the_value_survived_it(run):
    run.replicated_write(3000, NEW)
    run.fault("kill", 3500, 3600, "n3")
    run.read(3700, "n3", NEW)
    run.read(8000, "n3", OLD)
    assert run.lines()[0] == "n3 had the write, and went back to an older state"


@pytest.mark.slow
def test_a_request_to_the_wrong_replica_is_no_copy(run):
    run.write(2100, "n3", NEW)
    for at, target in ((2102, "n2"), (2104, "n1")):
        run.message(at, "n3", target, {"key": "k0.0", "value": NEW}, "/forward")
    run.fault("kill", 2120, 9000, "n1")
    run.leaders.append((3000, "n2"))
    run.read(3600, "n2", OLD)
    assert run.lines()[0] == "n1 acknowledged the write before any other replica had it"


@pytest.mark.slow
def test_a_write_that_arrives_during_the_read(run):
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.append(3105, "n1", "n3", NEW)
    run.read(3100, "n3", OLD)
    assert run.lines()[0] == snapshot("the write reached n3 only during the read")


def test_a_value_without_a_tracer_gets_one_line(run):
    run.write(3000, "n1", "")
    run.read(3100, "n3", OLD)
    assert run.lines() == snapshot(
        [
            "",
            "The value cannot be followed: the proof has no missed write whose value can be recognized in the traffic.",
        ]
    )


@pytest.mark.slow
def test_a_cas_that_was_rejected_because_of_its_own_first_attempt(run):
    run.operation(2000, 2300, "n2", "cas", "k0.0", [OLD, NEW], result=False)
    run.message(2001, "client", "n2", {"value": [OLD, NEW]}, "/cas/k0.0")
    for at in (2002, 2200):
        run.message(at, "n2", "n1", {"key": "k0.0", "value": [OLD, NEW]}, "/forward")
    run.read(2100, "n1", NEW)
    assert run.lines() == snapshot(
        [
            "n2 forwarded one request twice",
            "n2 got the cas of 1000025 once, and forwarded it twice: it reached n1 at 2.002 s, and n1 at 2.200 s.",
        ]
    )


@pytest.mark.slow
def test_a_backlog_with_both_values():
    run = ScriptedCluster()
    run.fault("partition", 1500, 4000, "n3")
    for at, value in ((2000, OLD), (3000, NEW)):
        run.write(at, "n1", value)
        run.append(at + 2, "n1", "n2", value)
    run.message(4100, "n1", "n3", {"entries": [{"key": "k0.0", "value": value} for value in (OLD, NEW)]})
    run.read(5000, "n3", OLD)
    assert run.lines()[0] == snapshot("n3 kept an older value when it caught up")


@pytest.mark.slow
def test_all_replicas_with_the_write_have_restarted(run):
    run.fault("partition", 2000, 4000, "n3")
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.fault("kill", 3500, 3900, "n1", "n2")
    run.message(5003, "n1", "n3", {"term": 2}, "/heartbeat")
    run.final_reads(5000, "n3", OLD)
    assert run.lines()[0] == snapshot("n1 and n2 had received the write and restarted, and it never reached n3")


@pytest.mark.slow
def test_a_forwarded_operation_does_not_show_that_the_follower_had_applied_the_write(run):
    run.replicated_write(3000, NEW)
    run.read(3700, "n3", NEW)
    run.message(3702, "n3", "n1", {}, "/get/k0.0", response={"value": NEW})
    run.read(8000, "n3", OLD)
    assert run.lines()[0] == "n3 had already received the write, but answered from an older state"


@pytest.mark.slow
def test_a_deposed_leader_has_not_taken_over(run):
    run.leaders.append((2500, "n2"))
    run.deposed_until["n1"] = 4500
    run.replicated_write(3500, NEW, leader="n2")
    run.read(8000, "n1", OLD)
    assert run.lines()[0] == "n1 received the write as a former leader, and still lacked it"


@pytest.mark.slow
def test_the_expected_value_of_a_rejected_cas_is_no_copy_of_the_write(run):
    run.write(3000, "n1", NEW)
    run.append(3002, "n1", "n2", NEW)
    run.leaders.append((4000, "n3"))
    run.deposed_until["n1"] = 5500
    run.message(5001, "client", "n1", {"old": NEW, "value": 2_000_001}, "/cas/k0.0")
    run.operation(5000, 5010, "n1", "cas", "k0.0", [NEW, 2_000_001], result=False)
    run.message(5002, "n1", "n3", {"key": "k0.0", "old": NEW, "value": 2_000_001}, "/forward")
    assert run.lines()[0] == "n3 took over without the write, although a majority had received it"


def test_a_resent_cas_that_was_rejected_after_it_had_taken_effect(run):
    run.operation(3000, 3500, "n1", "cas", "k0.0", [OLD, NEW], result=False, attempts=2)
    run.read(3200, "n1", NEW)
    assert run.lines()[0] == "a client resent one request"


@pytest.mark.slow
def test_the_reader_is_not_blamed_if_it_may_have_forwarded_the_read_under_an_encoded_key(run):
    run.write(3000, "n1", NEW, key="k1.0")
    run.append(3002, "n1", "n2", NEW, key="6b312e30")
    run.read(4000, "n2", None, key="k1.0")
    run.message(4002, "n2", "n3", {}, "/get/6b312e30", response={"value": None})
    assert (run.lines()[0], "n2 received" in run.lines()[2]) == ("", True)
