"""An overloaded client process is never a finding about the system."""

from __future__ import annotations

import socket
from contextlib import ExitStack, suppress

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.linearizable.checker import Linearizable
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.checking.checkers.run.conditions import Circumstances, decide
from rashomon.checking.checkers.run.liveness import STALLED, Liveness, observation
from rashomon.checking.checkers.run.requirements.checker import Requirements
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.require import RequireSpec
from rashomon.common.files import short_socket_path
from rashomon.harness.campaign.checks import run_checkers
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.systems.external_client import ExternalClient
from tests.checking.checkers.test_requirements import call, history_of, ns, steady
from tests.support.snapshots import wording

REFUSED = "cannot connect: ConnectionRefusedError: [Errno 111] Connection refused"
NO_RESOURCES = "cannot connect: BlockingIOError: [Errno 11] Resource temporarily unavailable"
OVERLOADS = [
    NO_RESOURCES,
    "cannot connect: OSError: [Errno 24] Too many open files",
    "NotDone: cannot connect: OSError: [Errno 99] Cannot assign requested address",
]
STALL = [{**observation(STALLED, "no operation succeeded"), "time": ns(20)}]


def verdict_of(checker, *parts, **options):
    settings = CheckOptions(model=MODELS["register"](), **options)
    return decide(run_checkers([checker, ClientErrors()], history_of(parts), settings), Circumstances())


def failures(rare_error):
    """Operations that succeed, and then mostly fail because of the system."""
    return [*steady(0, 5), *steady(5, 15, "fail", error=REFUSED), *steady(15, 16, "fail", error=rare_error)]


@pytest.mark.parametrize("error", OVERLOADS)
def test_a_stall_is_unknown_even_if_the_overload_is_not_the_most_common_error(error):
    verdict = verdict_of(Liveness(), failures(error), STALL)
    assert verdict.verdict == "unknown"
    assert snapshot("the client process was overloaded and could not send 10 operations") in wording(verdict.reason)


@pytest.mark.parametrize("error", [REFUSED, "RuntimeError: status 500: Too many open files"])
def test_a_stall_without_overload_is_a_violation(error):
    assert verdict_of(Liveness(), failures(error), STALL).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(("error", "verdict"), [(NO_RESOURCES, "unknown"), (REFUSED, "violation")])
def test_overload_breaks_no_limit(error, verdict):
    assert verdict_of(Requirements(), failures(error), require=RequireSpec(success_rate=0.9)).verdict == verdict


@pytest.mark.slow
def test_overload_does_not_excuse_a_wrong_value():
    wrong_read = call(17, 18, f="read", result=7)
    assert verdict_of(Linearizable(), failures(NO_RESOURCES), wrong_read).verdict == "violation"


def test_a_full_backlog_is_not_a_refusal_by_the_replica(tmp_path):
    with ExitStack() as stack, short_socket_path(tmp_path / "client.sock") as path:
        listener = stack.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(path)
        listener.listen(0)
        with suppress(OSError):
            for _ in range(1000):
                waiting = stack.enter_context(socket.socket(socket.AF_UNIX))
                waiting.setblocking(False)
                waiting.connect(path)
        connections = Connections(lambda: ExternalClient(tmp_path / "client.sock"), {"n1": "n1"}, 0.1)
        outcome = connections.send("n1", {"f": "read", "key": "x", "value": None}, RequestId("c", 1))
    error = OperationError.parse(outcome.error)
    assert outcome.type == "fail"
    assert error.is_client_overload or error.process_ended  # macOS refuses the connection instead
