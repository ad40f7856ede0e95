"""The experiments teach refusals, but never teach that a bug is normal. The names of fields play no part."""

from __future__ import annotations

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from rashomon.checking.history.response_forms import as_flow_yaml
from rashomon.harness.systems.http.observed import ObservedResponse
from rashomon.init.trials.forms import StoreForms, is_listed, without_zeros
from rashomon.init.trials.responses import FaultResponses, ResponseMeanings
from rashomon.init.trials.sender import Attempt
from rashomon.init.trials.survey import Survey, SurveyWrite
from rashomon.node.protocol import Outcome

HTTP = {"operations": {"write": {}, "read": {}}}
NOT_FOUND = (404, {"detail": "key not found"})


def response(content, replica="n1"):
    status, body = content if isinstance(content, tuple) else (200, content)
    return ObservedResponse(replica, "k5.0", status, body)


def attempt(content, replica="n1"):
    return Attempt(replica, Outcome.ok(None), response(content, replica))


def meanings(acknowledgment="OK", missing=NOT_FOUND, faults=None, **healthy):
    write = SurveyWrite("k5.0", 4711001, 1, attempt(acknowledgment))
    survey = Survey([write], values=[response({"value": 4711001})], missing=[attempt(missing)], **healthy)
    return ResponseMeanings(StoreForms(["4711001"]), HTTP, survey, faults or FaultResponses())


def lists_with(operation, content):
    return [name for name, entries in operation.lists.items() if is_listed(response(content), entries)]


def renamed(body):
    return {name[::-1]: value for name, value in body.items()} if isinstance(body, dict) else body


@pytest.mark.parametrize("rename", [lambda body: body, renamed], ids=["usual names", "other names"])
@pytest.mark.parametrize(
    ("acknowledgment", "other", "is_refusal_when_healthy", "is_refusal_under_fault"),
    [
        ({"committed": True}, {"committed": False, "error": "no leader"}, True, True),
        ({"op": "put", "ok": True}, {"op": "put", "ok": False, "why": "no"}, True, True),
        ({"code": 0}, {"code": 7}, True, True),
        ({"index": 7}, {"index": -1}, True, True),
        ({"error": ""}, {"error": "no leader"}, True, True),
        ({"ok": True}, {"error": "no leader"}, True, True),
        ({"status": "ok"}, {"status": "redirect", "to": "n1"}, True, False),
        ({"status": "ok"}, {"status": "forwarded"}, False, False),
        ("OK", "OK (forwarded to n1)", False, False),
        ({"on": ["oak", "elm"]}, {"on": []}, False, False),
        ({"ok": True}, {"ok": True, "forwarded": True}, False, False),
        ({"ok": True}, {"forwarded": True}, False, False),
        ({"ok": True}, (202, {"ok": True}), False, False),
        ({}, {"via": "proxy"}, False, False),
        ({"ok": True, "message": "replicated"}, {"ok": True, "message": "stored"}, False, False),
        ({"code": 0, "message": "replicated"}, {"code": 0, "message": "stored"}, False, False),
        ({"status": "ok", "local": True}, {"status": "ok", "local": False}, False, False),
        ({"copies": 3}, {"copies": 1}, False, False),
    ],
)
def test_a_refusal_gives_up_what_marks_an_acknowledgment(
    rename, acknowledgment, other, is_refusal_when_healthy, is_refusal_under_fault
):
    other = (other[0], rename(other[1])) if isinstance(other, tuple) else rename(other)
    healthy = meanings(rename(acknowledgment), ineffective_writes=[attempt(other, "n2")])
    faulty = meanings(rename(acknowledgment), faults=FaultResponses({"write": [response(other, "n2")]}))
    assert lists_with(healthy.write, other) == (["refused"] if is_refusal_when_healthy else [])
    assert lists_with(faulty.write, other) == (["refused"] if is_refusal_under_fault else [])


@pytest.mark.parametrize(
    ("content", "situation", "lists"),
    [
        ((404, {"detail": "no leader"}), "failed_reads", ["refused"]),
        ((404, {"detail": "no such bucket"}), "reads_after_restart", []),
        ((404, {"detail": "key not found", "degraded": True}), "failed_reads", []),
        ({"value": None}, "failed_reads", []),
        (NOT_FOUND, "failed_reads", ["missing"]),
        (NOT_FOUND, "reads_after_restart", ["missing"]),
    ],
)
def test_a_response_for_a_lost_key_is_no_refusal(content, situation, lists):
    learned = meanings(faults=FaultResponses(**{situation: [response(content, "n2")]}))
    assert lists_with(learned.read, content) == lists


def test_a_write_that_has_taken_effect_was_not_refused():
    degraded = response({"written": 1, "failed": 2}, "n2")
    faults = FaultResponses({"write": [degraded]}, stored=[degraded])
    assert not meanings({"written": 3, "failed": 0}, faults=faults).write.lists["refused"]
    faults = FaultResponses({"write": [response({"is_leader": False}, "n2")]})
    writes = [SurveyWrite("k5.0", 4711001, 1, attempt({"is_leader": name == "n1"}, name)) for name in ("n1", "n2")]
    survey = Survey(writes, values=[response(4711001)], missing=[attempt(NOT_FOUND)])
    assert not ResponseMeanings(StoreForms(), HTTP, survey, faults).write.lists["refused"]


def test_a_count_of_zero_is_no_known_acknowledgment():
    responses = [response({"acks": count}) for count in (2, 3)]
    entries = [without_zeros(entry, responses) for entry in StoreForms().entries(responses)]
    assert [is_listed(response({"acks": count}), entries) for count in (0, 1)] == [False, True]


def test_a_follower_that_refuses_all_reads_does_not_hide_the_missing_key():
    hint = {"code": "fail", "message": "http://n1:8000"}
    learned = meanings(missing={"code": "fail"}, failed_reads=[attempt(hint, "n2")])
    assert (lists_with(learned.read, {"code": "fail"}), lists_with(learned.read, hint)) == (["missing"], ["refused"])
    assert not learned.problems


def test_an_error_that_a_fault_causes_too_is_no_missing_key():
    learned = meanings(missing=(500, "error"), faults=FaultResponses(failed_reads=[response((500, "error"), "n2")]))
    assert learned.problems and not learned.read.lists["missing"]


def test_the_value_of_a_varying_field_is_ignored_but_not_its_presence():
    def body(number):
        return {"code": 0, "at": number, "by": f"node{number}", "on": f"Thu, {number} Dec 2026 10:00:00 GMT"}

    entries = StoreForms().entries([response(body(number)) for number in (1, 2, 3)])
    assert is_listed(response({**body(9), "on": "Fri, 1 Jan 2027 11:00:00 GMT"}), entries)
    for other in ({**body(9), "code": 1}, {**body(9), "at": -1}, {**body(9), "more": 1}, {"code": 0}):
        assert not is_listed(response(other), entries)


def test_the_name_and_the_number_of_a_replica_vary():
    names = {"n1": "oak", "n2": "elm", "n3": "ash"}
    responses = [response({"code": 0, "name": name, "id": int(replica[1])}, replica) for replica, name in names.items()]
    forms = StoreForms()
    forms.learn_names(responses)
    assert forms.of(responses[0]).like == {"code": 0, "name": "<word>", "id": "<number>"}


def test_the_port_of_a_replica_varies_although_not_every_replica_was_named():
    responses = [response({"code": 5003, "shard": shard, "written_to": 5001 + shard}) for shard in (0, 1)]
    forms = StoreForms()
    forms.learn_ports(responses, [5001, 5002, 5003])
    assert forms.of(responses[0]).like == {"code": 5003, "shard": 0, "written_to": "<number>"}


TEXTS = st.text("ab 19.:-/$*\n\"'é", max_size=150)
BODIES = st.recursive(
    st.none() | st.booleans() | st.integers() | TEXTS | st.sampled_from(["k5.0", "at k5.0: 4711001", "no", "~"]),
    lambda parts: st.lists(parts, max_size=3) | st.dictionaries(st.sampled_from(["a", "n1", "k5.0", "1", ""]), parts),
    max_leaves=5,
)


@pytest.mark.long
@settings(derandomize=True, max_examples=100, deadline=None)
@given(st.lists(BODIES, min_size=1, max_size=4))
def test_every_response_matches_a_form_that_was_written_for_it(bodies):
    responses = list(map(response, bodies))
    patterns = [yaml.safe_load(as_flow_yaml(form.pattern)) for form in StoreForms(["4711001"]).merged(responses)]
    assert all(any(map(observed.matches, patterns)) for observed in responses)


@pytest.mark.parametrize(("write_output", "has_problem"), [("OK", False), ("", True)])
def test_the_silence_of_a_program_that_passes_on_its_input_proves_nothing(write_output, has_problem):
    def output(text):
        return ("exit 0", {"stdout": text, "stderr": ""})

    section = {"operations": {"write": {"input": "PUT {key} {value}"}, "read": {"input": "GET {key}"}}}
    write = SurveyWrite("k5.0", 4711001, 1, attempt(output(write_output)))
    survey = Survey(
        [write], values=[response(output("4711001"))], missing=[attempt(output("none")), attempt(output(""))]
    )
    learned = ResponseMeanings(StoreForms(["4711001"]), section, survey, FaultResponses())
    assert (lists_with(learned.read, output("none")), lists_with(learned.read, output(""))) == (["missing"], [])
    assert bool(learned.problems) == has_problem


@pytest.mark.parametrize(("text", "expected"), [("ERROR the write was dropped", ["refused"]), ("OK (queued)", [])])
def test_a_reply_under_a_fault_is_a_refusal_unless_it_has_the_words_of_a_success(text, expected):
    def reply(text):
        return ("reply", {"stdout": text})

    write = SurveyWrite("k5.0", 4711001, 1, attempt(reply("OK")))
    survey = Survey([write], values=[response(reply("4711001"))], missing=[attempt(reply("none"))])
    faults = FaultResponses(by_change={"write": [response(reply(text))]})
    learned = ResponseMeanings(StoreForms(["4711001"]), {"operations": {"write": {}, "read": {}}}, survey, faults)
    assert lists_with(learned.write, reply(text)) == expected


@pytest.mark.parametrize(("text", "expected"), [("Moved on\nthe cluster is down", ["refused"]), ("OK", [])])
def test_a_success_without_the_line_of_its_redirect_is_no_refusal(text, expected):
    def reply(text):
        return ("reply", {"stdout": text})

    write = SurveyWrite("k5.0", 4711001, 1, attempt(reply("Moved on\nOK")))
    survey = Survey([write], values=[response(reply("4711001"))], missing=[attempt(reply("none"))])
    faults = FaultResponses(by_change={"write": [response(reply(text))]})
    learned = ResponseMeanings(StoreForms(["4711001"]), {"operations": {"write": {}, "read": {}}}, survey, faults)
    assert lists_with(learned.write, reply(text)) == expected


@pytest.mark.parametrize(("failed_read", "is_undecided"), [("Oops: EOF", False), ("Oops: no rows", True)])
def test_the_label_of_a_missing_key_alone_does_not_mark_errors(failed_read, is_undecided):
    faults = FaultResponses({"write": [response("Oops: locked")]}, failed_reads=[response(failed_read)])
    learned = meanings("done", "Oops: no rows", faults)
    assert bool(learned.undecided("write", learned.write)) == is_undecided


@pytest.mark.parametrize(
    ("replica", "text", "is_refusal"),
    [
        ("n1", "Oops: locked", True),
        ("n2", "Oops: forwarded", False),
        ("n1", "Oops: done here", False),
        ("n1", "Note: queued", False),
    ],
)
def test_a_healthy_writer_refuses_with_the_label_of_a_missing_key(replica, text, is_refusal):
    faults = FaultResponses({"write": [response(text, "n3")]})
    learned = meanings("done", "Oops: no rows", faults, ineffective_writes=[attempt(text, replica)])
    assert lists_with(learned.write, text) == (["refused"] if is_refusal else [])


@pytest.mark.parametrize(
    ("acknowledgment", "text", "is_stored", "is_refusal"),
    [
        ("D-d24c2c0f", "ALONE No peers", False, True),
        ("D-d24c2c0f", "ALONE No peers", True, False),
        ("D-d24c2c0f", "ALONE Kept as D-e35d3d1a", False, False),
        ("D-d24c2c0f", "queued for later", False, False),
        ("OK", "ALONE No peers", False, False),
    ],
)
def test_a_labelled_text_in_place_of_a_receipt_is_a_refusal(acknowledgment, text, is_stored, is_refusal):
    faults = FaultResponses({"write": [response(text)]}, stored=[response(text)] if is_stored else [])
    assert lists_with(meanings(acknowledgment, faults=faults).write, text) == (["refused"] if is_refusal else [])
