"""The models that are checked by their own rules: their findings, their final reads, and how `check` chooses them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions, Limits
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.eventual_counter import sums
from rashomon.checking.checkers.models.eventual_set import Stability, stability_of_run
from rashomon.checking.checkers.result import CheckResult, Omission
from rashomon.checking.history.events import FINAL_READS, HARNESS, Event
from rashomon.checking.history.formats import open_history, write_history
from rashomon.checking.history.formats.text import SECOND
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import run_checkers
from rashomon.harness.report.parse_results import parse_results
from tests.support.snapshots import message_matches

Step = tuple[int, str, Any, Any]
"""A process, which uses the replica with the same number, a function, a value and a result."""
TIMEOUT = object()
"""The result of a step whose outcome is unknown."""


def events_of(steps: list[Step], final: list[Step] | None = None) -> list[Event]:
    """Return the history of a run in which the steps happen one after the other, at one event per second."""
    events: list[Event] = []
    for step in [*steps, *([None, *final] if final else [])]:
        if step is None:
            events.append({"type": "info", "process": HARNESS, "f": "note", "value": FINAL_READS})
            continue
        process, f, value, result = step
        event = {"process": process, "f": f, "value": value, "replica": f"n{process}"}
        events += [{"type": "invoke", **event}]
        events += [{"type": "info", **event} if result is TIMEOUT else {"type": "ok", **event, "result": result}]
    return [{"index": index, "time": index * SECOND, **event} for index, event in enumerate(events)]


def check_run(name: str, steps: list[Step], final: list[Step] | None = None, **options: Any) -> CheckResult:
    (result,) = run_checkers([CHECKERS[name]()], events_of(steps, final), CheckOptions(**options))
    return result


def add(process: int, value: Any, result: Any = None) -> Step:
    return process, "add", value, result


def read(process: int, result: Any) -> Step:
    return process, "read", None, result


def test_a_missing_element_names_the_node_and_the_add(tmp_path: Path) -> None:
    result = check_run("eventual-set", [add(0, 157)], [read(1, []), read(2, None), read(0, [157])])
    (finding,) = result.findings
    assert finding.sentence == snapshot("""\
n1 still lacks the element 157 in its final read.
p0's add of 157 (n0) was acknowledged at 1.000 s.
p1's final read (n1) began at 3.000 s, and did not contain 157.
2 of 3 nodes lack it: n1 and n2.\
""")
    assert [operation["index"] for operation in finding.operations] == [0, 3]
    assert finding.omission == Omission(node="n1", read=3, update=0, value=157, origin="n0")
    assert parse_results(tmp_path, {"checks": [result.as_json()]}).findings == [finding]


def test_only_maelstrom_programs_get_the_remark_and_only_if_maelstrom_would_pass() -> None:
    def last_line(final: list[Step], is_maelstrom_program: bool) -> str:
        result = check_run("eventual-set", [add(0, 7)], final, is_maelstrom_program=is_maelstrom_program)
        return result.findings[0].sentence.splitlines()[-1]

    assert last_line([read(1, []), read(0, [7])], True) == snapshot(
        "The violation is real, but Maelstrom would let this pass: it counts an element as lost only if the very last read lacks it, whichever node that read goes to."
    )
    assert "Maelstrom" not in last_line([read(1, []), read(0, [7])], False)
    assert "Maelstrom" not in last_line([read(0, [7]), read(1, [])], True)


def test_unexpected_elements_are_explained() -> None:
    result = check_run("eventual-set", [read(0, [2]), add(0, 1), add(0, 2), read(0, ["1"])], [read(0, [1, 2])])
    assert [finding.anomaly for finding in result.findings] == ["value from the future", "phantom element"]
    assert [(finding.anomaly, finding.sentence) for finding in result.findings] == snapshot(
        [
            (
                "value from the future",
                """\
A read returned the element 2 before any client had begun to add it.
p0 saw 2 (n0) by 1.000 s.
p0's add of 2 (n0) began at 4.000 s.\
""",
            ),
            (
                "phantom element",
                """\
A read returned the element "1", which no client added.
p0 saw "1" (n0) by 7.000 s.
p0 added 1, which is a different JSON value.\
""",
            ),
        ]
    )


def test_an_unacknowledged_element_is_required_once_it_was_read() -> None:
    final = [read(0, [7]), read(1, [])]
    result = check_run("eventual-set", [add(2, 7, TIMEOUT)], [*final, read(2, [])])
    assert result.verdict == "unknown"
    assert result.sentence == snapshot(
        "the final reads differ, but only in updates that had not been acknowledged and may still be on their way: wait longer before the final reads"
    )
    result = check_run("eventual-set", [add(2, 7, TIMEOUT), read(0, [7])], final)
    assert result.findings[0].anomaly == "lost element"
    assert result.findings[0].sentence == snapshot("""\
n1 still lacks the element 7 in its final read.
p2 tried to add 7 (n2) at 0.000 s, with unknown outcome.
p0 saw 7 (n0) by 3.000 s, so it had been added.
p1's final read (n1) began at 7.000 s, and did not contain 7.\
""")


@pytest.mark.parametrize(("name", "right"), [("eventual-set", [7]), ("eventual-counter", 7)])
def test_every_node_needs_a_successful_final_read(name: str, right: Any) -> None:
    assert check_run(name, [add(1, 7)], [read(0, right), read(1, right)]).verdict == "valid"
    for final in ([read(0, right)], [read(0, right), read(1, TIMEOUT)]):
        result = check_run(name, [add(1, 7)], final)
        assert (result.verdict, result.sentence) == snapshot(
            (
                "unknown",
                "n1 has no successful final read, so it is unknown whether all nodes have converged: check that every node still responds at the end of the test",
            )
        )
    assert check_run(name, [add(0, 7), read(0, right)]).verdict == "unknown"  # the run ended before its final reads


def test_stable_latencies_count_from_the_acknowledgment_to_the_last_stale_read() -> None:
    steps = [add(0, 1), read(1, []), read(1, []), add(0, 2), add(2, 3, TIMEOUT), add(0, 4)]
    final = [read(0, [1, 2, 4]), read(1, [1, 2])]
    expected = Stability(2, 1, 1, 1, {0: 0.0, 0.5: 3000.0, 0.95: 3000.0, 0.99: 3000.0, 1: 3000.0})
    assert Stability.from_statistics(check_run("eventual-set", steps, final).statistics) == expected
    assert stability_of_run(events_of(steps, final)) == expected
    assert stability_of_run(events_of([read(0, 5)])) is None


def test_wrong_sums_are_explained() -> None:
    steps = [add(0, 4), add(3, -2, TIMEOUT), read(1, 3), add(0, 10)]
    result = check_run("eventual-counter", steps, [read(0, 14), read(1, 4), read(2, 13)], is_maelstrom_program=True)
    assert [result.sentence, *(finding.sentence for finding in result.findings)] == snapshot(
        [
            "2 of 3 final reads had a wrong sum, and 1 of 4 reads returned a sum that no adds explain",
            """\
The final read of n1 is too low: 4.
p1's final read (n1) began at 11.000 s.
By then, 2 adds with the sum 14 had been acknowledged.
With 1 add of unknown outcome, the sum can be between 12 and 14.
The other nodes ended with 14 (n0) and 13 (n2).\
""",
            """\
The final read of n2 is impossible: 13.
p2's final read (n2) began at 13.000 s.
By then, 2 adds with the sum 14 had been acknowledged.
With 1 add of unknown outcome, the sum can be between 12 and 14, but not 13.
The other nodes ended with 14 (n0) and 4 (n1).\
""",
            """\
A read returned 3, which is not the sum of any of the adds.
p1 read 3 (n1) by 5.000 s.
By then, 2 adds had begun and not failed, so the sum could be between -2 and 4, but not 3.
The violation is real, but Maelstrom would let this pass: it checks only the final reads of a counter.\
""",
        ]
    )
    assert result.findings[0].omission == Omission(node="n1", read=11)


def test_a_counter_that_only_grows_keeps_an_unacknowledged_add_that_was_read() -> None:
    result = check_run("eventual-counter", [add(1, 2, TIMEOUT), read(0, 2)], [read(0, 0)])
    assert result.findings[0].anomaly == "counter too low"
    assert result.findings[0].sentence == snapshot("""\
The final read of n0 is too low: 0.
p0 read 2 (n0) by 3.000 s, and no add is negative.
p0's final read (n0) began at 5.000 s.\
""")


def unknown_adds(deltas: list[int], total: int) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = [{"f": "add", "value": delta, "call": 0} for delta in deltas]
    return [*rows, {"f": "read", "result": total, "call": 1, "return": 2, "final": True}]


@pytest.mark.long
def test_thousands_of_unknown_adds_are_checked_exactly() -> None:
    deltas = [-10, 4, 6] * 700
    verdicts = [check(unknown_adds(deltas, total), "eventual-counter").verdict for total in (-6996, -6998, 11, 7002)]
    assert verdicts == ["valid", "violation", "violation", "violation"]


def test_too_many_different_sums_are_unknown_unless_the_bounds_decide(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sums, "MAX_RANGES", 100)
    deltas = [3**power for power in range(40)]
    verdicts = [check(unknown_adds(deltas, total), "eventual-counter").verdict for total in (5, -1, 3**40)]
    assert verdicts == ["unknown", "violation", "violation"]


def test_ids_are_compared_as_json() -> None:
    def generated(*ids: Any) -> CheckResult:
        return check_run("unique-ids", [(0, "generate", None, value) for value in ids], is_maelstrom_program=True)

    assert generated(1, True, "1", [1], {"1": 1}, None, 0, False).verdict == "valid"
    assert generated(1, 1.0).findings[0].sentence == snapshot("""\
The ID 1 was generated twice.
p0 received 1 (n0) at 1.000 s.
p0 received 1.0 (n0) at 3.000 s.
JSON has only one type of number, so these IDs are equal.
The violation is real, but Maelstrom would let this pass: it treats an integer and the equal floating-point number as different IDs.\
""")
    assert "Maelstrom" not in generated({"a": 1, "b": 2}, {"b": 2, "a": 1}).findings[0].sentence


def test_the_total_of_a_bank_is_that_of_most_reads_unless_it_is_given() -> None:
    steps = [
        (0, "transfer", {"from": 0, "to": 1, "amount": 7}, None),
        read(0, [5, 4]),
        read(0, [-2, 12]),
        read(0, [-2, 12]),
    ]
    result = check(events_of(steps))
    assert [finding.sentence for finding in result.findings] == snapshot(
        [
            """\
A read saw a total of 9 in the accounts instead of 10.
p0 read [5, 4] (n0) by 3.000 s, a total of 9.
p0 read [-2, 12] (n0) by 5.000 s, a total of 10. Transfers cannot change that total.\
"""
        ]
    )
    assert result.statistics["negative balances"] == 2
    assert "2 reads saw a negative balance" in result.sentence
    assert check(events_of(steps), initial=9).statistics["wrong totals"] == 2
    assert check_run("bank", steps).sentence == result.sentence
    assert check(events_of([steps[0], *steps[2:], read(0, [None, 10])])).findings[0].anomaly == "missing balance"


@pytest.mark.parametrize("checker", ["linearizable", "sequential", "consistency"])
def test_a_rule_model_is_never_searched_for_an_order(checker: str) -> None:
    result = check_run(checker, [(0, "echo", 1, 2)], model=MODELS["echo"]())
    assert result.verdict == "unknown"
    assert result.sentence == snapshot(
        "the model echo has its own rules instead of a sequential specification: remove this checker"
    )
    with pytest.raises(BadInput, check=message_matches(snapshot("remove --consistency"))):
        check(events_of([(0, "echo", 1, 2)]), consistency="sequential")


def test_a_canceled_check_is_unknown() -> None:
    result = check(events_of([add(0, 1)], [read(0, [])]), "eventual-set", limits=Limits(cancelled=lambda: True))
    assert result.verdict == "unknown"


def maelstrom_file(file: Path, f: str, results: tuple[str, str, str], mark: str = "", pause: int = 10) -> Path:
    """Write a history like Maelstrom's: an update of 7, a read, a pause, and a read by each of two clients."""
    first, *last = results
    lines = [(0, "invoke", f, "7", ""), (0, "ok", f, "7", "")]
    lines += [(":nemesis", "info", "start-partition", '[:isolated {"n0" #{"n1"}}]', "")]
    lines += [(1, "invoke", "read", "nil", ""), (1, "ok", "read", first, "")]
    lines += [(":nemesis", "info", "stop-partition", ":network-healed", "")]
    lines += [(process, "invoke", "read", "nil", mark) for process in (0, 1)]
    lines += [(process, "ok", "read", result, mark) for process, result in enumerate(last)]
    with file.open("w") as out:
        for index, (process, kind, function, value, final) in enumerate(lines):
            time = index * 1000 + (index > 5) * pause * SECOND
            entries = f":index {index}, :time {time}, :type :{kind}, :process {process}, :f :{function}, :value {value}"
            print(
                f"{process}\t:{kind}\t:{function}\t{value}" if file.suffix == ".txt" else f"{{{entries}{final}}}",
                file=out,
            )
    return file


FINAL = ", :final? true"
SERVICES = [
    ("broadcast", "eventual-set", "nil", "[7]"),
    ("add", "eventual-set", "#{}", "#{7}"),
    ("add", "eventual-counter", "0", "7"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("f", "model", "stale", "right"), SERVICES)
@pytest.mark.parametrize(("name", "mark"), [("history.edn", FINAL), ("history.edn", ""), ("history.txt", "")])
def test_maelstrom_files_are_checked_by_their_final_reads(
    tmp_path: Path, name: str, mark: str, f: str, model: str, stale: str, right: str
) -> None:
    file = maelstrom_file(tmp_path / name, f, (stale, right, right), mark)
    alone = check(file)
    if f == "broadcast" or mark:
        assert (alone.checker, alone.verdict) == (model, "valid")
    else:
        assert alone.verdict == "unknown"
        assert f"--model {model}" in alone.sentence
    (tmp_path / "node-logs").mkdir()
    assert (check(file).checker, check(file).verdict) == (model, "valid")
    result = check(maelstrom_file(file, f, (stale, stale, right), mark))
    assert (result.checker, result.verdict) == (model, "violation")
    assert ("Maelstrom would" in result.findings[0].sentence) == (model == "eventual-set")


def test_unmarked_reads_without_a_pause_prove_no_violation(tmp_path: Path) -> None:
    file = tmp_path / "history.edn"
    assert check(maelstrom_file(file, "broadcast", ("[]", "[7]", "[7]"), pause=0)).verdict == "valid"
    result = check(maelstrom_file(file, "broadcast", ("[]", "[7]", "[]"), pause=0))
    assert (result.verdict, result.sentence) == snapshot(
        (
            "unknown",
            "the last reads miss updates, but the nodes may not have had time to converge: end the test with a pause of at least 5 s and a read on every node, or mark the final reads with `final?`",
        )
    )
    assert check(maelstrom_file(file, "broadcast", ("[]", "[7]", "[]"), FINAL, pause=0)).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(("name", "mark"), [("history.edn", FINAL), ("history.edn", ""), ("history.txt", "")])
def test_a_correct_broadcast_is_not_accused_wherever_its_file_ends(tmp_path: Path, name: str, mark: str) -> None:
    file = maelstrom_file(tmp_path / name, "broadcast", ("[]", "[7]", "[7]"), mark)
    lines = file.read_text().splitlines(keepends=True)
    for count in range(1, len(lines)):
        file.write_text("".join(lines[:count]))
        assert check(file).verdict == "unknown", count


def test_the_history_of_a_run_stays_linearizable_by_default() -> None:
    result = check(events_of([add(0, 7), read(0, 0)], [read(0, 7)]))
    assert (result.checker, result.verdict) == ("linearizable", "violation")
    assert result.statistics["warning"] == snapshot(
        "the last reads are all correct: use --model eventual-counter if stale reads are allowed"
    )


def test_the_whole_response_to_an_echo_is_unwrapped(tmp_path: Path) -> None:
    file = tmp_path / "history.txt"
    for echoed, verdict in (('"hi"', "valid"), ('"ho"', "violation"), ("nil", "violation")):
        file.write_text(
            f'0\t:invoke\t:echo\t"hi"\n0\t:ok\t:echo\t{{:echo {echoed}, :type "echo_ok", :in_reply_to 1}}\n'
        )
        assert check(file).verdict == verdict


@pytest.mark.slow
def test_final_marks_are_read_from_tables_and_survive_conversion(tmp_path: Path) -> None:
    table = tmp_path / "history.csv"
    table.write_text("f,value,result,call,return,final?\nadd,7,,0,1,\nread,,0,2,3,TRUE\n")
    files = [table, tmp_path / "history.edn", tmp_path / "history.jsonl"]
    for file in files[1:]:
        write_history(open_history(table).events_to_convert(), file, file.suffix[1:])
    assert {(result.checker, result.verdict) for result in map(check, files)} == {("eventual-counter", "violation")}
    table.write_text(table.read_text().replace("TRUE", "soon"))
    with pytest.raises(BadInput, check=message_matches(snapshot("history.csv:3: the field `final` is"))):
        check(table)


@pytest.mark.parametrize(
    ("totals", "blamed"),
    [
        ([10, 10, 8, 8, 8], [8, 8, 8]),
        ([10, 10, 9, 8, 8, 8], [9, 8, 8, 8]),
        ([7, 10, 10], [7]),
        ([7, 7, 10, 10, 7, 10, 10], [7, 7, 7]),
    ],
)
def test_a_bank_blames_the_reads_after_a_lasting_change(totals: list[int], blamed: list[int]) -> None:
    steps = [(0, "transfer", {"from": 0, "to": 1, "amount": 1}, None), *(read(0, [total - 1, 1]) for total in totals)]
    sentences = [finding.sentence for finding in check(events_of(steps)).findings]
    assert [int(sentence.split()[6]) for sentence in sentences] == blamed


@pytest.mark.parametrize("model", ["set", "eventual-set"])
def test_an_element_that_is_read_twice_is_mentioned(model: str) -> None:
    steps = [(0, "add", [1], None), (0, "add", 2, None)]
    assert "the element [1] more than once" in check(events_of([*steps, read(0, [2, [1], [1]])]), model).sentence
    assert "more than once" not in check(events_of([*steps, read(0, [2, [1]])]), model).sentence
