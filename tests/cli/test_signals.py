"""A second signal stops a command at once, whenever it arrives."""

from __future__ import annotations

import signal

import pytest

from rashomon.cli.options import interruptible


def test_a_signal_during_the_handler_does_not_set_the_event_again(monkeypatch):
    """`Event.set` holds a lock that is not reentrant, so a nested call would block forever."""
    calls = []
    with interruptible() as interrupt:

        def set_slowly(set_event=interrupt.set):
            calls.append("set")
            if len(calls) == 1:
                signal.raise_signal(signal.SIGINT)
            set_event()

        monkeypatch.setattr(interrupt, "set", set_slowly)
        with pytest.raises(KeyboardInterrupt, match="twice"):
            signal.raise_signal(signal.SIGTERM)
    assert calls == ["set"] and interrupt.is_set()
