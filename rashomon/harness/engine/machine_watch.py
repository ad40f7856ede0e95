"""Records when the machine was too busy to run the harness, so that such a delay does not break a limit under `require`."""

from __future__ import annotations

from rashomon.checking.checkers.run.downtime import Span
from rashomon.checking.checkers.run.machine_delays import delays_event
from rashomon.harness.engine.run_part import ActiveRun, RunPart
from rashomon.harness.engine.runtime import History
from rashomon.harness.workloads.client_process import Task, Wait

_STEP_NS = 10_000_000
_MIN_DELAY_NS = 10_000_000  # shorter delays are normal, because Python switches between threads every 5 ms
_SPANS_PER_EVENT = 100


class MachineWatch(RunPart):
    def before_work(self, run: ActiveRun) -> None:
        run.monitors.start("machine watch", watch_machine(run.history))


def watch_machine(history: History) -> Task[None]:
    """Sleep in short steps until the task is stopped, and record in the history each time that it woke up late."""
    spans: list[Span] = []
    is_stopped = False
    now = history.now()
    while not is_stopped:
        due = now + _STEP_NS
        is_stopped = yield Wait(_STEP_NS / 1e9)
        now = history.now()
        if now - due >= _MIN_DELAY_NS:
            spans.append((due, now))
        if spans and (is_stopped or len(spans) == _SPANS_PER_EVENT):
            history.append(delays_event(spans))
            spans = []
