"""Worker processes start on demand, are reused, and stay in contact with their callers."""

from __future__ import annotations

import os
import signal
from contextlib import closing
from functools import partial

import pytest
from pebble import ProcessExpired

from rashomon.common.errors import BadInput
from rashomon.search.executor import Caller, RemoteCallFailed
from rashomon.search.worker_processes import WorkerProcesses

pytestmark = pytest.mark.long


@pytest.fixture
def workers():
    with closing(WorkerProcesses()) as workers:
        yield workers


def report_process(caller):
    caller.report(os.getpid())
    return os.getpid()


def ask_for_each_stop(caller):
    seen = []
    for name, event in caller.stop_events.items():
        seen.append(caller.stop_requests())
        caller.report(name)
        assert event.wait(60)
    return seen


def fail(error, caller):
    raise error


def die(caller):
    os.kill(os.getpid(), signal.SIGKILL)


def test_only_overlapping_calls_start_another_process(workers):
    inner = []
    first = workers.call(report_process, Caller(print))
    outer = workers.call(report_process, Caller(lambda _: workers.call(report_process, Caller(inner.append))))
    assert first == outer != inner[0]
    workers.close()
    for process in (first, *inner):
        with pytest.raises(ProcessLookupError):
            os.kill(process, 0)


def test_requests_to_stop_reach_only_their_own_call(workers):
    def call():
        caller = Caller(lambda name: caller.stop_events[name].set())
        return workers.call(ask_for_each_stop, caller)

    assert call() == call() == [set(), {"interrupt"}]


def test_failures_reach_the_caller_and_a_dead_process_is_replaced(workers):
    with pytest.raises(BadInput, match="wrong"):
        workers.call(partial(fail, BadInput("wrong")), Caller(print))
    with pytest.raises(RemoteCallFailed, match=r"(?s)Traceback.*KeyError"):
        workers.call(partial(fail, KeyError()), Caller(print))
    with pytest.raises(ProcessExpired):
        workers.call(die, Caller(print))
    assert workers.call(report_process, Caller(print))
