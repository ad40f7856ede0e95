"""A user's protocol that misuses its interface gets a message that names the protocol, the bug and the fix."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from rashomon.cli.main import main
from rashomon.common.errors import EXIT_RUN_FAILED, BadInput, RunFailed
from rashomon.harness.campaign.load import load_campaign
from rashomon.node.bugs import all_bugs, with_bugs
from rashomon.node.protocol import Outcome, Protocol
from rashomon.node.protocol_checks import class_problem
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.simulator.run import SimulationResult, simulate
from rashomon.simulation.simulator.world import ProtocolBug
from tests.support.simulations import SingleReplica

Run = Callable[..., SimulationResult]
STATUS = {"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, "digest": ""}
_CLASS_NUMBERS = count()
PREFIX = "a bug in the protocol Mine: "


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Load and simulate a campaign of a protocol `Mine`, which has the given attributes."""

    def run(base: type = SingleReplica, faults: str = "none", **attributes: Any) -> SimulationResult:
        protocol = type("Mine", (base,), {"__module__": __name__, **attributes})
        name = f"Mine{next(_CLASS_NUMBERS)}"  # a class may be cached under its name
        monkeypatch.setattr(sys.modules[__name__], name, protocol, raising=False)
        (tmp_path / "mine.yaml").write_text(
            f"systems: {__name__}:{name}\ncluster: simulated\nreplicas: 3\nduration_seconds: 6\nfaults: {faults}\n"
            "clients: {concurrency: 2, rate_per_second: 2}\nsimulation: {liveness_seconds: 0}\n"
        )
        return simulate(load_campaign(tmp_path / "mine.yaml")[0], trace=True)

    return run


def crashes(result: SimulationResult) -> list[str]:
    return [event["value"] for event in result.events if event["f"] == "died"]


def test_missing_methods_are_rejected_with_their_signatures(run: Run) -> None:
    handlers = {name: getattr(SingleReplica, name) for name in ("recover", "on_request", "on_message")}
    with pytest.raises(BadInput) as error:
        run(Protocol, **handlers)
    assert f"mine.yaml:1: {PREFIX}" in str(error.value)
    assert "`def on_timer(self, name)`, `def status(self)`" in str(error.value)


async def _async_handler(self: Protocol, request: Any) -> None: ...


@pytest.mark.parametrize(
    ("attributes", "fix"),
    [
        ({"on_request": lambda self, client, operation: None}, "write `def on_request(self, request)`"),
        ({"on_request": _async_handler}, "`on_request` is `async`"),
        ({"__init__": lambda self: None}, "write `def __init__(self, io, machine, options)`"),
        ({"status": "normal"}, "hides the method `status`"),
        ({"Options": dict}, "`Options` must be a subclass of rashomon.ProtocolOptions"),
        ({"consistency": None}, "`consistency` must be a string"),
        ({"machines": ["kv"]}, "`machines` must be None or a dict"),
        ({"known_parts": 3}, "`known_parts` must be None or a tuple"),
    ],
)
def test_a_class_that_cannot_run_is_rejected_before_the_run(run: Run, attributes: dict[str, Any], fix: str) -> None:
    with pytest.raises(BadInput) as error:
        run(**attributes)
    assert PREFIX in str(error.value) and fix in str(error.value)


@pytest.mark.slow
def test_built_in_protocols_pass_the_checks() -> None:
    classes = [*PROTOCOLS.values()]
    classes += [with_bugs(protocol if protocol in PROTOCOLS else "raft", [bug]) for protocol, bug, _ in all_bugs()]
    assert not any(map(class_problem, classes))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("attributes", "fix"),
    [
        (
            {"status": lambda self: {"role": "replica"}},
            "lacks leader, term, log_index, commit_index, digest: return all",
        ),
        ({"status": lambda self: None}, "status() returned None: return a dict such as"),
        (
            {"status": lambda self: 1 / 0},
            "status() raised ZeroDivisionError: division by zero (test_protocol_bugs.py, line",
        ),
        ({"status": lambda self: {**STATUS, "details": {"votes": {1}}}}, "is not JSON (it contains {1}, of type set)"),
        ({"status": lambda self: {**STATUS, "members": 3}, "changes_members": True}, "must be a list of replica names"),
        ({"recover": lambda self, records: setattr(self, "status", "normal")}, "('normal') hides the method `status`"),
        ({"recover": lambda self, records: setattr(self, "observations", [1])}, "give your attribute another name"),
        ({"observe": lambda self: ["leader"]}, "'leader' is not an observation"),
        ({"needs_all": classmethod(lambda cls, options: options.missing)}, "raised AttributeError"),
    ],
)
def test_an_unusable_report_ends_the_run(run: Run, attributes: dict[str, Any], fix: str) -> None:
    with pytest.raises(ProtocolBug) as error:
        run(**attributes)
    assert str(error.value).startswith(PREFIX) and fix in str(error.value)


@pytest.mark.slow
def test_a_missing_key_is_reported_once_it_is_needed_even_by_a_fault(run: Run) -> None:
    def status(self: Protocol) -> Any:
        return {"role": "replica", "leader": None, "term": None}

    assert not crashes(run(status=status))
    with pytest.raises(ProtocolBug, match="lacks log_index, commit_index, digest"):
        run(status=status, faults="kill")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("handler", "fix"),
    [
        (lambda io, request: io.reply(request, 5), "io.reply needs a valid Outcome, not 5: use `Outcome.ok(result)`"),
        (lambda io, request: io.reply(request, Outcome("done")), "io.reply needs a valid Outcome"),  # type: ignore[arg-type]
        (lambda io, request: io.reply("p1", Outcome.ok(1)), "needs the Request that on_request received"),
        (lambda io, request: io.reply(request, Outcome.ok({1})), "the outcome passed to io.reply is not JSON"),
        (lambda io, request: io.send(io.id, {}), "passed its own name to io.send"),
        (lambda io, request: io.send("n9", {}), "unknown replica 'n9': use a name from `self.io.peers`"),
        (lambda io, request: io.send(io.peers[0], "ack"), "the message passed to io.send must be a dict"),
        (lambda io, request: io.send(io.peers[0], {"v": [b"x"]}), "it contains b'x', of type bytes"),
        (lambda io, request: io.append({"v": {1}}), "the record passed to io.append is not JSON"),
        (lambda io, request: io.compact([{"v": {1}}]), "the list of records passed to io.compact is not JSON"),
        (lambda io, request: io.set_timer(0.1, "tick"), "io.set_timer needs a name and a finite number of seconds"),
    ],
)
def test_a_wrong_argument_of_io_crashes_the_replica_with_the_fix(run: Run, handler: Any, fix: str) -> None:
    crash = crashes(run(on_request=lambda self, request: handler(self.io, request)))[0]
    assert re.fullmatch(rf"n\d crashed: {PREFIX}.* \(test_protocol_bugs\.py, line \d+\)", crash) and fix in crash


@pytest.mark.slow
def test_a_wrong_signature_of_an_optional_handler_is_reported_when_it_is_called(run: Run) -> None:
    def on_message(self: Protocol, message: Any) -> None: ...

    assert not crashes(run(on_message=on_message, on_timer=lambda self, name: None))
    assert "write `def on_message(self, sender, message)`" in crashes(run(on_message=on_message))[0]


def test_a_constructor_must_call_the_base_class(run: Run) -> None:
    with pytest.raises(
        RunFailed, match=r"did not start: n1 crashed: .* must call `super\(\).__init__\(io, machine, options\)`"
    ):
        run(__init__=lambda self, io, machine, options: None)


@pytest.mark.slow
def test_a_leader_role_that_no_replica_reports_is_named(run: Run) -> None:
    with pytest.raises(RunFailed, match=r"no replica became head .* status\(\) reported only 'replica'"):
        run(leader_role="head")


@pytest.mark.slow
def test_harmless_deviations_keep_working(run: Run) -> None:
    def on_request(self: Protocol, request: Any) -> None:
        self.io.log({1})  # type: ignore[arg-type]
        self.io.reply(request, Outcome.fail(404))  # type: ignore[arg-type]

    result = run(
        Protocol,  # without `name` and `promises`
        on_message=SingleReplica.on_message,
        recover=lambda self, records: None,
        on_timer=lambda self: None,
        on_request=on_request,
        status=lambda self: {**STATUS, "term": (3, 1), "digest": None},
    )
    assert not crashes(result)
    assert {sample["term"] for sample in result.statuses} == {"[3, 1]"}
    assert {event["error"] for event in result.events if event["type"] == "fail"} == {"404"}
    assert f"warning: {PREFIX}status() returned None for 'digest', which must be a string" in result.logs["n1"][1]


class ReportsOnlyItsRole(SingleReplica):
    def status(self) -> Any:
        return {"role": "replica"}


@pytest.mark.long
@pytest.mark.parametrize("command", [["run"], ["explore", "--runs", "3", "--jobs", "1"]])
def test_the_commands_attribute_the_bug_to_the_protocol(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: list[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("mine.yaml").write_text(f"systems: {__name__}:ReportsOnlyItsRole\ncluster: simulated\nfaults: kill\n")
    result = CliRunner().invoke(main, [*command, "mine.yaml"])
    output = " ".join(result.output.split())
    assert result.exit_code == EXIT_RUN_FAILED
    assert "a bug in the protocol ReportsOnlyItsRole: the result of status() lacks leader" in output
    assert "a bug in the harness" not in output and "ProtocolBug" not in output
