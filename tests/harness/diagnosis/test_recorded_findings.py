"""Which findings are explained with the recorded traffic, in which order, and why a value may not be followed."""

from dataclasses import replace

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult, Finding, MessageExplanation, Omission
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.checking.history.operations import pair_events
from rashomon.harness.diagnosis.explanation.findings import explain_with_recording
from rashomon.harness.diagnosis.explanation.recorded_findings import RecordedCluster, RecordingExplainer
from tests.support.packet_runs import KEY, NEW, OLD, OTHER, PacketRun, ms
from tests.support.recorded_traffic import ADDRESSES, REPLICAS
from tests.support.write_paths import MissedRun

BOTH = ("n2", "n3")


def cluster_of(run, replicas=REPLICAS, is_plain=True, **recording):
    parts = dict.fromkeys(replicas, "server")
    return RecordedCluster(replace(run.wire.recording(), **recording), "", run.statuses(), parts, is_plain)


def finding_of(run, anomaly="stale read", update_at=1000, checker="linearizable"):
    """Return the finding that the operation at 5000 ms has missed an update."""
    by_time = {operation.call_ns: operation for operation in pair_events(run.history()).operations}
    update, read = by_time[ms(update_at)], by_time[ms(5000)]
    proof = [{"index": operation.index, "result": operation.result} for operation in (update, read)]
    return Finding(checker, anomaly, "", operations=proof, omission=Omission.of(update, read))


def explained(run, cluster=None, **options):
    return RecordingExplainer(cluster or cluster_of(run), run.history()).explain(finding_of(run, **options))


def reason(run, **options):
    return explained(run, cluster_of(run, **options)).summary.removeprefix("The value cannot be followed: ")


def test_an_explanation_has_the_values_the_addresses_and_the_responses_to_the_clients():
    run = MissedRun()
    run.exchange(1001, "client", "n1", b"set 1000025", b"+OK")
    run.send(5001, "client", "n3", b"encrypted")
    explanation = explained(run)
    assert (explanation.values, explanation.responses) == (["1000025", "1000020"], ["n1 to p1's write: +OK"])
    assert explanation.addresses == {address: name for name, address in ADDRESSES.items()}


@pytest.mark.parametrize(
    ("checker", "kind"),
    [("linearizable", "too few copies"), ("staleness", "not received"), ("conditions", "not received")],
)
def test_an_early_acknowledgment_is_no_cause_if_the_checker_allows_lag(checker, kind):
    assert explained(MissedRun(), checker=checker).cause_kind == kind


@pytest.mark.parametrize(("sent_at", "senders"), [(1500, "no other replica"), (3000, "n2")])
def test_a_replica_that_stays_behind_is_said_to_have_received_data_after_the_healing_or_not(sent_at, senders):
    run = MissedRun()
    run.fault("partition", 900, 2000, "n3")
    run.send(sent_at, "n2", "n3", b"beat")
    *_, read = explained(run, anomaly="replica behind", checker="conditions").facts
    assert read.endswith(f" Since the last healing at 2.000 s, n3 had received data from {senders}.")
    assert "healing" not in explained(run).facts[-1]


def test_nothing_is_said_about_the_healing_of_a_fault_that_outlasts_the_read():
    run = MissedRun()
    run.fault("partition", 900, 6000, "n3")
    assert "healing" not in explained(run, anomaly="replica behind", checker="conditions").facts[-1]


# ---- Values that cannot be followed


def test_without_a_recording_the_reason_is_given():
    cluster = RecordedCluster(None, "it was turned off", [], {})
    assert explained(MissedRun(), cluster) == snapshot(
        MessageExplanation(
            summary="The value cannot be followed: the traffic between the replicas was not recorded, because it was turned off.",
            messages=[],
            lines=[],
        )
    )


@pytest.mark.parametrize("first_packet_at", [1000, 20_000])
def test_a_write_before_the_kept_traffic(first_packet_at):
    run = MissedRun()
    run.wire.entries.clear()
    run.send(first_packet_at, "n1", "n2", b"beat")
    since = "1.000 s" if first_packet_at == 1000 else "9.500 s"
    assert reason(run, is_complete=False) == (
        f"only the end of a long run's traffic is kept, here from {since} on. Try a shorter run, or a lower rate."
    )


@pytest.mark.parametrize(("at", "replica"), [(1001, "n1"), (5001, "n3")])
def test_the_replicas_of_both_operations_must_be_known(at, replica):
    run = MissedRun()
    run.send(at, "client", replica, b"encrypted")
    assert reason(run) == "the traffic does not show which replicas served the write and the read."


def test_with_few_samples_the_value_itself_must_be_visible():
    assert reason(MissedRun(copies=["n2"]), is_plain=False) == ""
    assert reason(MissedRun(), is_plain=False) == snapshot(
        "the run has too few writes without a fault to show how values look in the traffic."
    )


def test_only_a_single_server_needs_no_traffic():
    run = MissedRun("n1")
    run.wire.entries.clear()
    assert reason(run, is_plain=False, replicas=["n1"]) == ""
    assert reason(run, is_plain=False) == snapshot("no data passed between the replicas through Rashomon's network.")
    run.send(1002, "n1", "n2", b"encrypted")
    assert reason(run, is_plain=False, replicas=["n1"]) != ""


def test_a_run_without_any_tracer_gets_no_explanation():
    run = PacketRun()
    run.operation(1000, 1010, "n1", "write", KEY, 5)
    run.operation(5000, 5010, "n3", "read", KEY, None)
    assert explained(run) is None


def with_delete(result=OLD):
    run = MissedRun(result=result)
    run.operation(2000, 2010, "n1", "delete", KEY, None)
    return run


def test_a_missed_delete_is_explained_by_the_deleted_value():
    explanation = explained(with_delete(), update_at=2000)
    assert (explanation.values, len(explanation.addresses)) == (["1000020"], len(ADDRESSES))


def test_a_deleted_value_that_nobody_wrote_cannot_be_followed():
    assert explained(with_delete(OTHER), update_at=2000).summary == snapshot(
        "The value cannot be followed: the recorded traffic does not have the write of the deleted value."
    )


# ---- Repeated writes


def forwarded_twice(result):
    run = MissedRun(writer="n2", result=result)
    for at in (1002, 1004):
        run.copy(at, "n2", "n1")
    return run


@pytest.mark.parametrize(
    "anomaly",
    ["appended twice", "created twice", "dequeued twice", "value from nowhere", "failed write seen", "no such place"],
)
def test_an_anomaly_that_a_repeated_request_can_cause_is_explained(anomaly):
    run = forwarded_twice([NEW, NEW])
    check = CheckResult("c", "violation", "", [finding_of(run, anomaly)])
    explanation = explain_with_recording([check], run.history(), cluster_of(run))[0].findings[0].explanation
    assert (explanation.cause, explanation.values) == ("n2 forwarded one request twice", ["1000025"])


def test_such_an_anomaly_has_no_other_explanation():
    assert explained(forwarded_twice([NEW]), anomaly="appended twice") is None


# ---- Losses


@pytest.mark.slow
def test_a_loss_is_explained_by_the_last_read_if_the_write_still_existed_after_the_read_of_the_proof():
    run = MissedRun(copies=BOTH)
    run.shows(6000, "n1")
    run.shows(7000, "n2", OLD)
    run.shows(8000, "n1", OLD)
    assert explained(run, anomaly="lost write").facts[-1].startswith("n1 returned 1000020 at 8.010 s")
    assert explained(run).facts[-1].startswith("n3 returned 1000020 at 5.010 s")


def test_a_loss_is_explained_by_the_read_of_its_proof_if_that_shows_a_cause():
    run = MissedRun(copies=BOTH)
    run.shows(4000, "n1")
    run.shows(8000, "n1", OLD)
    assert explained(run, anomaly="lost write").cause == "n3 had already received the write, but did not keep it"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("last_reader", "shown"), [("n2", "n2 returned 1000020 at 8.010 s"), ("n3", "n3 returned 1000020 at 5.010 s")]
)
def test_a_later_read_explains_a_loss_only_if_it_shows_a_cause(last_reader, shown):
    run = MissedRun(copies=["n2"])
    run.shows(8000, last_reader, OLD)
    explanation = explained(run, anomaly="lost write")
    assert explanation.facts[-1].startswith(shown)
    assert explanation.cause == (
        "n2 had already received the write, but did not keep it" if last_reader == "n2" else ""
    )


# ---- The choice and the order of findings


def ordered(monkeypatch, findings, explanation_by_key=(), checker="c", verdict="violation"):
    """Return the findings of a check, if the traffic gives them these explanations."""
    explanations = dict(explanation_by_key)
    unfollowed = MessageExplanation("not followed", [], [])
    monkeypatch.setattr(RecordingExplainer, "explain", lambda _, finding: explanations.get(finding.key, unfollowed))
    cluster = RecordedCluster(None, "", [], {})
    return explain_with_recording([CheckResult(checker, verdict, "", findings)], [], cluster)[0].findings


def about(key, anomaly="stale read", operations=1, **fields):
    return Finding("c", anomaly, "", key, [{}] * operations, **fields)


@pytest.mark.parametrize(
    ("finding", "options", "expected"),
    [
        (about("a", operations=12), {}, True),
        (about("a", operations=13), {}, False),
        (about("a", operations=0), {}, False),
        (about("a", "write skew"), {}, False),
        (about("a"), {"verdict": "unknown"}, False),
        (about("a"), {"checker": REQUIREMENTS}, False),
    ],
)
def test_only_short_proofs_of_violations_about_a_value_are_explained(monkeypatch, finding, options, expected):
    assert (ordered(monkeypatch, [finding], **options)[0].explanation is not None) == expected


def test_ten_findings_are_explained_and_the_anomalies_take_turns(monkeypatch):
    findings = [*(about(str(number), "lost write") for number in range(12)), about("stale")]
    keys = [finding.key for finding in ordered(monkeypatch, findings) if finding.explanation]
    assert keys == [*map(str, range(9)), "stale"]


def test_the_most_frequent_cause_comes_first_and_then_the_better_explained(monkeypatch):
    def path(cause="", kind=""):
        return MessageExplanation("", [], [], cause, ["a fact"], cause_kind=kind)

    explanations = {
        "no cause": path(),
        "no kind": path("a cause"),
        "rare": path("a cause", "election"),
        "frequent 1": path("a cause", "restart"),
        "frequent 2": path("a cause", "restart"),
    }
    findings = [*map(about, ["not followed", *explanations]), about("mixed up", "value from nowhere", other_key="k")]
    assert [finding.key for finding in ordered(monkeypatch, findings, explanations)] == [
        *("mixed up", "frequent 1", "frequent 2", "rare", "no kind", "no cause", "not followed")
    ]


def test_a_loss_and_a_finding_of_another_kind_keep_their_places(monkeypatch):
    findings = [about("skew", "write skew"), about("lost", "lost write"), about("stale")]
    explanations = {"stale": MessageExplanation("", [], [], "a cause")}
    assert [finding.key for finding in ordered(monkeypatch, findings, explanations)] == ["skew", "lost", "stale"]
