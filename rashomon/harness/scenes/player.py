"""Sends the steps of concurrent transactions in a given order.

A step that has not returned in time counts as waiting. The other transactions continue, and its own later steps queue up
behind it.
"""

from __future__ import annotations

import time
from collections import defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from rashomon.harness.scenes.session import CLIENT_SECONDS, COMMIT, Step, SteppedSession
from rashomon.node.protocol import Outcome

_MIN_COMMIT_SECONDS = 0.1
"""A commit rarely waits for a lock, but often for a disk or a replica."""
_POLL_SECONDS = 0.002


class SceneTurn(NamedTuple):
    """Consecutive steps of one session."""

    session: int
    steps: Sequence[Step]


class TransactionFailed(Exception):
    """Raised if a transaction fails although no other transaction was in its way."""


class Performance:
    """One execution of a scene. The constructor plays it, and raises `OSError` if the client process has exited.

    Each session runs one transaction. `probe` is called before a step counts as
    waiting. If it takes as long as a request does on the busy machine, a step that is merely slow finishes meanwhile.
    """

    def __init__(
        self,
        sessions: Mapping[int, SteppedSession],
        turns: Sequence[SceneTurn],
        patience_seconds: float,
        probe: Callable[[], object] = object,
    ) -> None:
        self.sent: list[int] = []
        """The indexes of the turns in the order in which they were sent. A failed transaction sends no further turn."""
        self.waited: set[int] = set()
        """The indexes of the turns that have waited."""
        self.was_slow = False
        """Whether a step that seemed to wait was merely slow, since it finished although no other transaction had ended."""
        self.outcomes: dict[int, Outcome] = {}
        self._sessions = sessions
        self._turns = turns
        self._patience_seconds = patience_seconds
        self._probe = probe
        self._queues: dict[int, deque[int]] = defaultdict(deque)
        self._pending: dict[int, int] = {}
        self._ended_when_waiting: dict[int, int] = {}
        """For each waiting transaction, the number of transactions that had ended when it was last found to wait."""
        for index, turn in enumerate(turns):
            self._queues[turn.session].append(index)
            self._advance()
        deadline = time.monotonic() + 2 * CLIENT_SECONDS
        while self._pending and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)
            self._advance()
        self.outcomes |= dict.fromkeys(self._pending, Outcome.info("the transaction has not ended"))

    def _advance(self) -> None:
        """Send queued steps until the queues are empty or every remaining transaction waits."""
        ended = -1
        while ended < len(self.outcomes):  # a transaction that ends may release others
            ended = len(self.outcomes)
            for session, queue in self._queues.items():
                while self._is_free(session) and queue:
                    index = self._pending[session] = queue.popleft()
                    self._sessions[session].send(self._turns[index].steps)
                    self.sent.append(index)

    def _is_free(self, number: int) -> bool:
        """Return whether a transaction can take its next step."""
        if number not in self._pending:
            return number not in self.outcomes
        session = self._sessions[number]
        index = self._pending[number]
        is_still_held = self._ended_when_waiting.pop(number, None) == len(self.outcomes)
        if not is_still_held:
            is_commit = self._turns[index].steps == [COMMIT]
            seconds = max(self._patience_seconds, _MIN_COMMIT_SECONDS if is_commit else 0.0)
            if not session.wait(seconds):
                self._probe()
        if not session.wait(0.0):
            self._ended_when_waiting[number] = len(self.outcomes)
            self.waited.add(index)
            return False
        del self._pending[number]
        if session.outcome is None:
            self.was_slow |= is_still_held
            return True
        self.outcomes[number] = session.outcome
        return False


def run_alone(session: SteppedSession, steps: Sequence[Step], seconds: float = CLIENT_SECONDS) -> Any:
    """Execute a transaction that nothing should block, and return its result. Raises `TransactionFailed` or `OSError`."""
    session.send([*steps, COMMIT])
    session.wait(seconds)
    outcome = session.outcome or Outcome.info(f"`transaction` takes longer than {seconds:g} s")
    if outcome.type != "ok":
        raise TransactionFailed(outcome.error)
    return outcome.result
