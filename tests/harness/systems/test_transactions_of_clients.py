"""A transaction of a user's client is recorded as `fail` only if it cannot have taken effect."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.operation_errors import NO_ROLLBACK
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.runs.client_diagnosis import describe_unusable_operation
from rashomon.harness.systems.executables.clients import Session, load_class
from tests.support.snapshots import wording

DATABASE = """
DATA = {}

class Refused(Exception): pass
class Lost(Exception): pass

class Base:
    not_done = (Refused,)
    broken = False

    def connect(self, host, timeout):
        if host == "down": raise ConnectionRefusedError("nobody")
        self.begin()

    def begin(self):
        self.written = {}

    def step(self, f, key, value):
        if self.broken: raise Lost("the connection is broken")
        if value == "refuse": raise Refused("serialization failure")
        if value == "lose":
            self.broken = True
            self.step(f, key, value)
        if value == "mistake": return [][0]
        if f == "append": self.written[key] = [*self.seen(key), value]
        return self.seen(key) if f == "r" else value

    def seen(self, key):
        return self.written.get(key, DATA.get(key, []))

    def commit(self):
        if "refuse commit" in str(self.written): raise Refused("serialization failure")
        DATA.update(self.written)
        self.begin()
        if "lose commit" in str(DATA): raise Lost("no answer to COMMIT")
"""
RIGHT = """
    def transaction(self, steps):
        try:
            done = [[f, key, self.step(f, key, value)] for f, key, value in steps]
        except BaseException:
            self.begin()
            raise
        self.commit()
        return done
"""
FORGETS_ROLLBACK = RIGHT.replace("            self.begin()\n", "")
COMMITS_ALWAYS = RIGHT.replace("            self.begin()\n", "            self.commit()\n")
COMMITS_EACH_STEP = RIGHT.replace("self.step(f, key, value)]", "(self.step(f, key, value), self.commit())[0]]")
TAKES_ALL_AT_ONCE = RIGHT.replace("in steps]", "in list(steps)]")
HIDES_ERRORS = RIGHT.replace("            raise\n", "            return []\n")
RETURNS_NOTHING = RIGHT.replace("return done", "return None")
STOPS_EARLY = RIGHT.replace("in steps]", "in [next(iter(steps))]]")


@pytest.fixture
def session(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Session]:
    (tmp_path / "client.py").write_text(f"{DATABASE}\nclass Client(Base):\n{getattr(request, 'param', RIGHT)}")
    session = Session(load_class(f"{tmp_path / 'client.py'}:Client"), {"isolation": "serializable"})
    assert send_request(session, {"connect": ["n1", 1.0]}) == {"ok": None}
    yield session
    session.close()


def send_request(session: Session, request: dict[str, Any]) -> dict[str, Any]:
    response: dict[str, Any] = json.loads(session.handle(request))
    return response


def transact(session: Session, *values: Any) -> dict[str, Any]:
    """Append the values to x; None reads it."""
    steps = [["r" if value is None else "append", "x", value] for value in values]
    return send_request(session, {"f": "transaction", "key": "", "value": steps})


def test_reads_are_filled_in(session: Session) -> None:
    assert transact(session, None, 1, None) == {"ok": [["r", "x", []], ["append", "x", 1], ["r", "x", [1]]]}
    assert transact(session, None) == {"ok": [["r", "x", [1]]]}, "nothing is left of the trial"


@pytest.mark.parametrize(
    ("values", "outcome"),
    [
        ((1, "refuse"), "fail"),  # listed, and rolled back
        ((1, "lose"), "fail"),  # no COMMIT was sent
        ((1, "refuse commit"), "fail"),  # the class says that COMMIT has done nothing
        ((1, "lose commit"), "info"),
        ((1, "mistake"), "info"),
    ],
)
def test_an_error_is_a_failure_only_if_nothing_can_have_happened(
    session: Session, values: tuple[Any, ...], outcome: str
) -> None:
    transact(session, 0)
    (found,) = transact(session, *values)
    assert found == outcome


def test_after_a_broken_connection_the_next_transaction_has_a_new_one(session: Session) -> None:
    transact(session, 0)
    assert "fail" in transact(session, "lose")
    assert transact(session, None) == {"ok": [["r", "x", [0]]]}
    assert "fail" in transact(session, "lose")
    session.address = ["down", 1.0]
    assert transact(session, 5) == {"fail": snapshot("cannot connect: ConnectionRefusedError: nobody")}


@pytest.mark.parametrize("session", [FORGETS_ROLLBACK, COMMITS_ALWAYS, COMMITS_EACH_STEP], indirect=True)
def test_a_class_that_does_not_roll_back_is_found_out(session: Session) -> None:
    response = transact(session, 1)["info"]
    assert wording(response).startswith(
        snapshot("ValueError (mistake in client.py): `transaction` has kept what it wrote before an error")
    )
    counts = {"by_function": {"transaction": {"ok": 1, "fail": 0, "info": 1}}}
    result = {"operations": counts, "client_errors": [{"f": "transaction", "text": response}]}
    assert describe_unusable_operation(parse_results(Path(), result)) == NO_ROLLBACK, "no run may begin"


@pytest.mark.parametrize("session", [TAKES_ALL_AT_ONCE], indirect=True)
def test_a_class_that_takes_all_steps_at_once_has_no_failures_but_those_it_lists(session: Session) -> None:
    assert "ok" in transact(session, 0)
    assert "info" in transact(session, "lose")
    assert "fail" in transact(session, "refuse")


@pytest.mark.parametrize(
    ("session", "words"),
    [
        (HIDES_ERRORS, "has returned before it had taken all of its steps"),
        (STOPS_EARLY, "has returned before it had taken all of its steps"),
        (RETURNS_NOTHING, "returns the list of its steps with what was read, not None"),
    ],
    indirect=["session"],
)
def test_an_invalid_result_is_a_client_error(session: Session, words: str) -> None:
    transact(session, 0)
    response = transact(session, None, "lose" if words.startswith("has") else 1)["info"]
    assert snapshot("mistake in client.py") in wording(response)
    assert words in response
