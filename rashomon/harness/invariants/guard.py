"""Prevents a bug in a user's invariants from being reported as a bug in the protocol or in Rashomon."""

from __future__ import annotations

import traceback
from collections.abc import Collection, Iterator, Set
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from rashomon.harness.invariants.declaration import InvariantsBug
from rashomon.harness.invariants.invariants import Invariants, InvariantsContext, RequestId
from rashomon.node.protocol import Message, Outcome, Request


class GuardedInvariants(Invariants):
    """Forwards every call to a user's invariants. Stores their first exception in `bug`, and then stops forwarding.

    The exception is not raised immediately, because the simulator would blame the handler or the fault that is running.
    Objects that the replicas also use are copied, so that the invariants cannot change the run.
    """

    def __init__(self, declared: type[Invariants], context: InvariantsContext) -> None:
        super().__init__(context)
        self.bug: InvariantsBug | None = None
        self._declared = declared
        for method in ("on_start", "on_record", "on_compact", "on_message", "on_wipe"):  # these need no copies
            setattr(self, method, partial(self._forward, method))
        with self._catch_bug("setup"):
            self._guarded = declared(replace(context, on_violation=self._on_violation))

    def on_receive(self, replica: str, sender: str, message: Message, sent_at: float) -> None:
        self._forward("on_receive", replica, sender, deepcopy(message), sent_at)

    def on_request(self, replica: str, request: Request) -> None:
        self._forward("on_request", replica, deepcopy(request))

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        self._forward("on_reply", replica, deepcopy(request), deepcopy(outcome), position)

    def executed(self) -> Collection[RequestId]:
        if self.bug is None:
            with self._catch_bug("executed"):
                return frozenset(self._guarded.executed())
        return ()

    def unavailable_reason(self, survivors: Set[str]) -> str | None:
        if self.bug is None:
            with self._catch_bug("unavailable_reason"):
                return self._guarded.unavailable_reason(survivors)
        return None

    def _forward(self, method: str, *arguments: Any) -> None:
        if self.bug is None:
            with self._catch_bug(method):
                getattr(self._guarded, method)(*arguments)

    def _on_violation(self, *arguments: object) -> None:
        for argument in arguments:
            if not isinstance(argument, str):
                raise TypeError(
                    f"the arguments of violated(invariant, sentence, *replicas) are strings, not {argument!r}"
                )
        self.context.on_violation(*arguments)

    @contextmanager
    def _catch_bug(self, method: str) -> Iterator[None]:
        try:
            yield
        except (Exception, SystemExit) as error:
            raised = " ".join(f"{type(error).__name__}: {error}".split()).removesuffix(":")
            self.bug = InvariantsBug(
                f"a bug in the invariants of {self.context.protocol.__name__}: {self._declared.__name__}.{method} raised "
                f"{raised}{self._location(error)}; fix the invariants, and report violations only with `self.violated`"
            )

    def _location(self, error: BaseException) -> str:
        """Return the location of the innermost traceback frame in the user's code, such as ` (copies.py, line 12)`, or ""."""
        modules = {base.__module__ for base in self._declared.__mro__ if not is_builtin(base)}
        for frame, line in reversed(list(traceback.walk_tb(error.__traceback__))):
            if frame.f_globals.get("__name__") in modules:
                return f" ({Path(frame.f_code.co_filename).name}, line {line})"
        return ""


def is_builtin(invariants: type) -> bool:
    """Return whether an invariants class is defined in this package. Returns False for a user's subclass of a built-in
    class.
    """
    return invariants.__module__.startswith(f"{__package__}.")
