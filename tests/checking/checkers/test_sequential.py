"""Sequential consistency against brute force, the textbook's examples, and the strongest model.

`RASHOMON_FUZZ=20000` compares so many histories.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon import BadInput, check
from rashomon.checking.checkers import sequential
from rashomon.checking.checkers.checker import CheckOptions, Limits
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.models.user_model import model_by_name
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.sequential import MAX_OPERATIONS, Sequential
from rashomon.checking.history.events import FINAL_READS, HARNESS
from rashomon.checking.history.formats.python import record_from
from rashomon.cli.main import main
from tests.support.every_order import ANY, JsonOperation, Service, hashable, service
from tests.support.mutations import INPUTS, SEED
from tests.support.small_histories import random_history
from tests.support.snapshots import message_contains, wording

MODELS = ("register", "register", "register", "write-once", "counter", "set", "queue", "log", "mailbox", "lock")


def has_interleaving(model: Service, left: Sequence[JsonOperation], states: dict[str, Any]) -> bool:
    """Apply the definition: try every order in which no operation precedes an earlier completed operation of its process."""
    if all(row["type"] != "ok" for row in left):
        return True
    for place, row in enumerate(left):
        if row["type"] == "fail" or any(
            other["process"] == row["process"] and other["type"] == "ok" for other in left[:place]
        ):
            continue
        result = hashable(row.get("result"))
        response, state = model.execute(states.get(row["key"], model.initial), row["f"], model.argument(row), result)
        says_nothing = row["type"] == "info" or (result is None and row["f"] in model.may_be_silent)
        fits = says_nothing or response is ANY or response == result
        if fits and has_interleaving(model, [*left[:place], *left[place + 1 :]], {**states, row["key"]: state}):
            return True
    return False


def generate_history(rng: random.Random, model: str) -> list[JsonOperation]:
    """Up to eight operations on one or two keys, by up to three processes, one after the other."""
    rows: list[JsonOperation] = []
    keys = rng.choice(["x", "xy"])
    for key in keys:
        history, initial = random_history(rng, model, 8 // len(keys))
        while initial is not None or any(
            row.get("result") is False and row["f"] in ("append", "enqueue") for row in history
        ):
            history, initial = random_history(rng, model, 8 // len(keys))
        rows += [{**row, "key": key} for row in history]
    if rng.random() < 0.6:
        rng.shuffle(rows)
    processes = rng.choice([1, 2, 2, 3, 3])
    for number, row in enumerate(rows):
        row.update(process=rng.randrange(processes), call=2 * number, replica=f"n{number}")
        if "return" in row:
            row["return"] = 2 * number + 1
    return rows


def run_check(rows: Sequence[JsonOperation], model: str = "register") -> CheckResult:
    return Sequential().check_validated_record(record_from(rows), model_by_name(model, None), Limits())


def as_unknown(row: JsonOperation) -> JsonOperation:
    return row if row["type"] == "fail" else {**row, "type": "info", "result": None}


@pytest.mark.long
def test_verdicts_and_findings_agree_with_brute_force() -> None:
    print(f"RASHOMON_SEED={SEED}")
    rng, seen = random.Random(SEED), Counter[str]()
    for _ in range(max(600, INPUTS)):
        model = rng.choice(MODELS)
        rows = generate_history(rng, model)
        result = run_check(rows, model)
        assert result.verdict == ("valid" if has_interleaving(service(model), rows, {}) else "violation"), (model, rows)
        seen[result.verdict] += 1
        for finding in result.findings:
            shown = {shown["replica"] for shown in finding.operations}
            alone = [row if row["replica"] in shown else as_unknown(row) for row in rows]
            assert finding.minimal and not has_interleaving(service(model), alone, {}), (model, rows)
    print(dict(seen))
    assert min(seen["valid"], seen["violation"]) > seen.total() / 4


@pytest.mark.long
def test_sequential_implies_causal_and_linearizable_implies_sequential() -> None:
    print(f"RASHOMON_SEED={SEED}")
    rng, seen = random.Random(SEED), Counter[tuple[str, ...]]()
    for _ in range(300):
        words = [f"{rng.randrange(3)} {rng.choice('wrr')} {rng.choice('xy')}" for _ in range(8)]
        written = {key: ["-"] for key in "xy"}
        for number, word in enumerate(words):
            values = written[word[-1]]
            values += [f"v{number}"] if "w" in word else []
            words[number] += f" {values[-1] if 'w' in word else rng.choice(values)}"
        rows = rows_of(", ".join(words))
        strongest = tuple(check(rows, consistency="causal").statistics["strongest"])
        seen[strongest] += 1
        assert (strongest in [("linearizable",), ("sequential",)]) == has_interleaving(service("register"), rows, {}), (
            words
        )
    assert {(), ("sequential",), ("linearizable",)} <= set(seen)


# ---- examples


def rows_of(text: str) -> list[JsonOperation]:
    """`1 w x a, 2 r x -`: process 1 writes a to x, and then process 2 finds nothing there."""
    rows = []
    for number, words in enumerate(text.split(", ")):
        process, f, key, value = words.split()
        fields = (
            {"f": "write", "value": value}
            if f == "w"
            else {"f": "read", "value": None, "result": value.strip("-") or None}
        )
        rows.append(
            {"process": int(process), "key": key, "type": "ok", "call": 2 * number, "return": 2 * number + 1, **fields}
        )
    return rows


CONCURRENT = "1 w x a, 2 w x b, 3 r x b, 4 r x a, 3 r x a, 4 r x b"
CAUSED = "1 w x a, 2 r x a, 2 w x b, 3 r x b, 4 r x a, 3 r x a, 4 r x b"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("history", "strongest"),
    [
        ("1 w x a, 2 r x a", "linearizable"),
        ("1 w x a, 2 r x -, 2 r x a", "sequential"),
        ("2 r x a, 1 w x a", "sequential"),
        ("1 w x a, 2 w x b, 3 r x b, 4 r x b, 3 r x a, 4 r x a", "sequential"),
        ("1 w x a, 2 w y b, 1 r y -, 2 r x -", "causal"),
        # Causal consistency's positive examples: writes that are concurrent may be seen in two orders.
        (CONCURRENT, "causal"),
        ("1 w x a, 2 r x a, 3 r x a, 4 r x a, 2 w x b, 1 w x c, 3 r x c, 4 r x b, 3 r x b, 4 r x c", "causal"),
        # Its negative ones: p2 has read a, so that is a cause of b.
        (CAUSED, None),
        ("1 w x a, 2 r x a, 2 w y b, 3 r y b, 3 r x -", None),
    ],
)
def test_the_strongest_model_of_the_examples(history: str, strongest: str | None) -> None:
    levels = ["linearizable", "sequential", "causal"]
    holding = levels[levels.index(strongest) :] if strongest else []
    for level in levels:
        result = check(rows_of(history), consistency=level, literal=True)
        assert result.statistics["strongest"] == holding[:1]
        assert (result.verdict, bool(result.findings)) == (
            ("valid", False) if level in holding else ("violation", True)
        )


@pytest.mark.slow
def test_a_finding_contains_only_the_operations_that_prove_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sequential, "MAX_STEPS", 5_000)  # too few for all keys at once
    noise = ", ".join(
        f"{number % 3} w k{number % 4} v{number}, {number % 3} r k{number % 4} v{number}" for number in range(30)
    )
    (finding,) = run_check(rows_of(f"{noise}, 1 w x a, 2 w y b, 1 r y -, 2 r x -, {noise.replace('v', 'u')}")).findings
    assert finding.minimal and len(finding.operations) == 4
    assert wording(finding.sentence).startswith(
        snapshot(
            "No order of the operations gives these results and preserves each process's order.\n"
            'p1 wrote "a" in x, then read null in y.\n'
            'p2 wrote "b" in y, then read null in x.'
        )
    )


def test_a_process_keeps_its_order_at_equal_times() -> None:
    write, read = rows_of("1 w x a, 1 r x -")
    assert run_check([write, {**read, "call": write["return"]}]).verdict == "violation"


@pytest.mark.slow
def test_final_reads_are_processes_of_their_own() -> None:
    events: list[Any] = []
    for row in rows_of("1 w x a, 2 r x a, 2 r x -"):
        events += [{**row, "type": "invoke", "result": None, "time": 0}, {**row, "time": 0}]
    note = {"process": HARNESS, "type": "info", "f": "note", "value": FINAL_READS}
    options = CheckOptions(model=Register())
    assert Sequential().check(events, options).verdict == "violation"
    assert Sequential().check([*events[:2], note, *events[2:]], options).verdict == "valid"
    assert Sequential().check(events, CheckOptions()).verdict == "unknown"


# ---- limits


@pytest.mark.slow
def test_beyond_its_limits_the_verdict_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    long = ", ".join(f"5 w z v{number}" for number in range(MAX_OPERATIONS))
    result = check(rows_of(f"{long}, {CONCURRENT}"), consistency="sequential")
    assert (result.verdict, result.statistics["strongest"]) == ("unknown", ["causal"]) and "too many" in result.sentence
    assert check(rows_of(f"{long}, {CAUSED}"), consistency="sequential").verdict == "violation", "it isn't even causal"
    assert check(rows_of(f"{long}, 2 r x a, 1 w x a"), consistency="sequential").verdict == "unknown"
    monkeypatch.setattr(sequential, "MAX_STEPS", 3)
    assert run_check(rows_of(CONCURRENT)).verdict == "unknown"


@pytest.mark.slow
def test_a_finding_says_if_a_limit_was_reached(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sequential, "MAX_STEPS", run_check(rows_of(CAUSED)).statistics["steps"])
    (finding,) = run_check(rows_of(CAUSED)).findings
    assert not finding.minimal and snapshot("The checker reached a limit") in wording(finding.sentence)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("history", "initial"), [(f"{CONCURRENT}, 1 w y a, 1 w y a", None), (f"{CONCURRENT}, 1 r y zero", "zero")]
)
def test_causality_is_not_claimed_where_it_is_not_checked(history: str, initial: Any) -> None:
    result = check(rows_of(history), consistency="causal", initial=initial)
    assert (result.verdict, result.statistics["strongest"]) == ("unknown", [])


def test_bad_input_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(BadInput, check=message_contains(snapshot("did you mean 'sequential'"))):
        check(rows_of(CAUSED), consistency="sequentail")
    with pytest.raises(BadInput, check=message_contains(snapshot("--consistency does not apply to transactions"))):
        check(rows_of(CAUSED), "serializable", consistency="causal")
    done = CliRunner().invoke(main, ["check", str(tmp_path), "--consistency", "causal", "--linearization"])
    assert done.exit_code == 3 and "--linearization cannot be combined with --consistency" in done.output
