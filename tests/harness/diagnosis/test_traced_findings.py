"""Which of the explanations from the trace of programs a finding gets. Times are in seconds."""

import pytest

from rashomon.checking.checkers.models.eventual_counter.model import EventualCounter
from rashomon.checking.checkers.models.eventual_set.model import EventualSet
from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.history.operations import FINAL, pair_events
from rashomon.checking.history.trace import DROPPED
from rashomon.harness.diagnosis.explanation.findings import explain_findings
from tests.support.timed_trace import TimedTrace, ns

SILENCE = "n2 answered p1's read from its own state: it received no message in between."
LONG = list(range(10))


class Program(TimedTrace):
    """A proof of two operations on the key `k`: an update at n1 from 1 to 2 s, and a read from 8 to 9 s."""

    def __init__(self, f="write", value=4, result=None, reader="n2", read_type="ok", is_final=False):
        super().__init__()
        update = {"process": 0, "f": f, "key": "k", "value": value, "replica": "n1"}
        read = {"process": 1, "f": "read", "key": "k", "value": None, "replica": reader}
        self.history = [
            {**update, "index": 0, "type": "invoke", "time": ns(1)},
            {**update, "index": 1, "type": "ok", "time": ns(2)},
            {**read, "index": 2, "type": "invoke", "time": ns(8), FINAL: is_final},
            {**read, "index": 3, "type": read_type, "time": ns(9), "result": result},
        ]
        self.step(10, "start", "n3")

    def store(self, at, node, kind, value):
        request, response = ({}, {"value": value}) if kind == "read" else ({"value": value}, {})
        self.call(at, node, "lww-kv", {"type": kind, "key": "k", **request}, {"type": f"{kind}_ok", **response})

    def finding(self, checker="linearizable", is_update_known=True):
        update, read = pair_events(self.history).operations
        proof = [{"index": 0}, {"index": 2, "process": 1, "return": read.return_ns}]
        return Finding(
            checker, "a", "", operations=proof, omission=Omission.of(update if is_update_known else None, read)
        )

    def explain(self, *findings):
        def narrate(finding, messages, faults):
            return [f"{finding.anomaly}: {len(messages)} messages, {len(faults)} faults"]

        steps = sorted(self.steps, key=lambda step: step["time"])
        return explain_findings([CheckResult("c", "violation", "", [*findings])], self.history, steps, narrate)[
            0
        ].findings

    def explanation(self, *arguments):
        return self.explain(self.finding(*arguments))[0].explanation

    def shown(self, *arguments):
        """Return the summary, and the times of the messages."""
        explanation = self.explanation(*arguments)
        return explanation.summary, [message.time / 1e9 for message in explanation.messages]


def test_the_messages_of_both_operations_and_between_their_nodes_are_shown_in_order():
    run = Program()
    run.send(1.5, "n1", "n3", {"values": LONG})
    run.send(3, "n3", "n2", {"key": "k", "value": 4})
    run.send(8.5, "n2", "n3", outcome="lost")
    explanation = run.explanation()
    assert run.shown() == ("", [1.5, 3, 8.5])
    assert (explanation.messages[0].body, explanation.lines) == (
        {"values": ["...", 4, "...", 9]},
        ["a: 3 messages, 0 faults"],
    )


def test_ten_findings_are_explained():
    run = Program()
    findings = run.explain(*(run.finding() for _ in range(11)))
    assert [finding.explanation is not None for finding in findings] == [True] * 10 + [False]


def test_a_proof_with_unknown_operations_is_not_explained():
    assert Program().explain(Finding("c", "a", "", operations=[{"index": 7}]))[0].explanation is None


def test_an_incomplete_trace_still_shows_the_messages_of_the_operations():
    run = Program()
    run.step(1, DROPPED, "")
    run.send(8.5, "n2", "n3")
    summary, times = run.shown()
    assert (summary.startswith("The trace lacks messages"), times) == (True, [8.5])


def test_a_trace_that_ends_during_the_last_operation_is_incomplete():
    run = Program()
    run.steps[-1]["time"] = ns(8.5)
    assert run.shown()[0].startswith("The trace lacks messages")


# ---- A node that answered from its own state


@pytest.mark.parametrize(
    ("target", "arrival", "summary"),
    [("n2", 7, SILENCE), ("n2", 8, ""), ("n2", 9, ""), ("n2", 9.5, SILENCE), ("n3", 8.5, SILENCE)],
)
def test_a_node_answered_from_its_own_state_if_no_message_arrived_during_the_read(target, arrival, summary):
    run = Program()
    run.send(0, "n3", target, arrival=arrival)
    assert run.shown()[0] == summary


@pytest.mark.parametrize(("outcome", "summary"), [("deliver", ""), ("lost", SILENCE)])
def test_silence_is_no_cause_if_the_node_had_been_told_of_the_write(outcome, summary):
    run = Program()
    run.send(3, "n1", "n2", {"key": "k", "value": 4}, outcome=outcome)
    assert run.shown() == (summary, [3])


@pytest.mark.parametrize("options", [{"reader": "n1"}, {"is_final": True}, {"read_type": "info"}])
def test_silence_is_no_cause_at_a_single_node_or_for_a_final_or_unfinished_read(options):
    assert Program(**options).shown()[0] == ""


def test_silence_is_no_cause_if_another_node_has_responded():
    run = Program()
    run.step(9, "deliver", "client", peer="n3", key="reply", message={})
    run.step(9, "reply", "n2", client="p1", outcome={})
    (finding,) = run.explain(run.finding())
    assert (finding.explanation.summary, finding.operations[1]["responder"]) == ("", "n3")


# ---- Services


def test_a_stale_read_from_a_service_explains_any_proof():
    run = Program()
    run.store(1.5, "n1", "write", LONG)
    run.store(8.5, "n2", "read", [])
    assert "although it had acknowledged n1's change to [..., 4, ..., 9]" in run.shown()[0]


@pytest.mark.parametrize(("f", "is_named"), [("append", True), ("write", False)])
def test_an_overwrite_explains_a_proof_unless_the_clients_overwrite(f, is_named):
    run = Program(f)
    run.store(0.5, "n3", "read", [])
    run.store(1.5, "n1", "write", [4])
    run.store(3, "n3", "write", [5])
    assert run.shown()[0].startswith("n3 overwrote") == is_named


def test_the_last_write_with_an_element_was_overwritten():
    run = Program("add", result=[])
    run.store(0.5, "n3", "read", [])
    for at in (1.2, 1.4, 1.6):
        run.store(at, "n1", "write", [4])
    run.store(3, "n3", "write", [])
    summary, times = run.shown(EventualSet.name)
    assert (summary.startswith("n3 overwrote"), times) == (True, [0.5, 0.5, 1.6, 1.6, 3, 3])


@pytest.mark.parametrize(("written", "read", "is_named"), [([4], [], True), ([4], [4, 4], False)])
def test_a_stale_read_explains_a_missing_element_that_was_stored(written, read, is_named):
    run = Program("add", result=[])
    run.store(1.5, "n1", "write", written)
    run.store(8.5, "n2", "read", read)
    assert run.shown(EventualSet.name)[0].startswith("lww-kv returned") == is_named


# ---- Sets and counters

NO_CHAIN = "No message that n1 sent from 1.000 s on reached n2"


@pytest.mark.parametrize(
    ("checker", "value", "result", "beginning"),
    [
        (EventualSet.name, 4, [], "n2 never received 4"),
        (EventualSet.name, "text", [], NO_CHAIN),
        (EventualCounter.name, 4, 0, NO_CHAIN),
        ("linearizable", 4, [], SILENCE),
    ],
)
def test_only_an_integer_in_a_set_is_followed(checker, value, result, beginning):
    assert Program("add", value, result).shown(checker)[0].startswith(beginning)


def test_an_element_that_arrived_during_the_read():
    run = Program("add", result=[])
    run.send(3, "n1", "n2", {"m": 4}, arrival=8.5)
    assert run.shown(EventualSet.name)[0] == "n2 received 4 from n1 at 8.500 s, when the read had already begun."


@pytest.mark.parametrize(
    ("result", "beginning", "times"), [(0, "n2 never received 1 message", [3, 4, 4]), ([], "", [3, 4, 4])]
)
def test_a_sum_is_explained_by_the_messages_that_its_node_never_received(result, beginning, times):
    run = Program("add", result=result)
    run.send(3, "n1", "n2", {"delta": 4}, outcome="lost")
    run.call(4, "n3", "n2", {"delta": 0}, {})
    summary, shown = run.shown(EventualCounter.name, False)
    assert (summary[:27], shown) == (beginning, times)


def test_a_node_that_reads_a_service_in_the_background_had_learned_a_stale_value():
    run = Program("add", result=0)
    run.store(1.5, "n1", "write", LONG)
    run.store(5, "n2", "read", 0)
    assert "n1's change to [..., 4, ..., 9]" in run.shown(EventualCounter.name, False)[0]


def test_earlier_messages_are_left_out_if_the_read_has_sent_its_own():
    run = Program("add", result=0)
    run.send(4, "n3", "n2", {"delta": 0})
    run.call(8.5, "n2", "n3", {}, {})
    assert run.shown(EventualCounter.name, False) == ("", [8.5, 8.5])
