"""One direction of a proxied connection. Data is read from a source, passes through the toxics, and is written to a
sink.

Without toxics, data is written as it arrives. With toxics, it waits in a queue. The stream asks the toxics' effects
when the first chunk is due, and sets a single timer. Whenever the toxics change, data arrives or the sink becomes
writable, `pump` recomputes which data may pass.

The queue is bounded. While the queue or the sink is full, the stream stops reading from the source, which makes the
sender wait.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Literal

from rashomon.faults.proxy.toxics import NEVER, Chunk, Effect, StreamName, Toxic

BUFFER_BYTES = 256 * 1024
"""The queue size above which reading pauses, until the queue has drained to half this size. A single read may exceed it."""

_STEPS_PER_TURN = 64
"""The maximum number of pieces that one stream forwards before it yields to other streams."""

_FullBuffer = Literal["queue", "sink"]


@dataclass
class ByteCounters:
    """The byte counts for one direction, summed over all connections of a proxy."""

    passed_bytes: int = 0
    """The number of bytes that were forwarded to the receiving socket."""
    dropped_bytes: int = 0
    """The number of bytes that were read but discarded, either by a toxic or because the receiving socket was closed."""


class Stream:
    """Forwards one direction of a connection. Calls `on_end` when the stream ends, and `on_reset` when a toxic resets it."""

    def __init__(
        self,
        name: StreamName,
        counters: ByteCounters,
        make_effect: Callable[[Toxic, float], Effect],
        on_end: Callable[[], None],
        on_reset: Callable[[], None],
    ) -> None:
        self.name = name
        self.queued_bytes = 0
        self.ended = False
        """Whether the stream has stopped forwarding, because it reached the end of its data or the sink closed."""
        self._loop = asyncio.get_running_loop()
        self._counters = counters
        self._make_effect = make_effect
        self._on_end = on_end
        self._on_reset = on_reset
        self._source: asyncio.Transport | None = None
        self._sink: asyncio.Transport | None = None
        self._sink_full = False
        self._queue: deque[Chunk] = deque()
        self._source_ended_at: float | None = None
        self._effects: list[Effect] = []
        self._active: list[Effect] = []
        self._timer: asyncio.TimerHandle | None = None
        self._full: set[_FullBuffer] = set()
        """The buffers that are currently full. The stream reads from its source only while this set is empty."""

    # --- the two ends -------------------------------------------------------------------------------------------------

    def attach_source(self, transport: asyncio.Transport) -> None:
        self._source = transport
        if self._full:
            transport.pause_reading()

    def attach_sink(self, transport: asyncio.Transport) -> None:
        """Set the transport to write to, and forward any data that was queued while there was none."""
        self._sink = transport
        self.pump()

    def receive(self, data: bytes) -> None:
        """Take data from the source."""
        if self.ended:
            self._counters.dropped_bytes += len(data)
            return
        if not self._active and not self._queue and self._sink is not None and not self._sink_full:
            self._write(data)
            return
        self._queue.append(Chunk(data, self._loop.time()))
        self.queued_bytes += len(data)
        if self.queued_bytes > BUFFER_BYTES:
            self._pause_source("queue")
        if len(self._queue) == 1 or self._drops_data:
            self.pump()  # otherwise the timer of the first chunk is set already

    def receive_end(self) -> None:
        """Record that the source has sent its last data. Further calls do nothing."""
        if self._source_ended_at is None and not self.ended:
            self._source_ended_at = self._loop.time()
            self.pump()

    def on_sink_full(self) -> None:
        self._sink_full = True
        if not self.ended:
            self._pause_source("sink")

    def on_sink_ready(self) -> None:
        self._sink_full = False
        self._resume_source("sink")
        self.pump()

    # --- toxics -------------------------------------------------------------------------------------------------------

    def set_toxics(self, toxics: Iterable[Toxic], updated: Toxic | None = None) -> None:
        """Apply the proxy's toxics. Existing toxics keep their state, except `updated`, whose effect restarts."""
        if self.ended:
            return
        now = self._loop.time()
        present = {effect.toxic: effect for effect in self._effects}
        wanted = [toxic for toxic in toxics if toxic.stream == self.name]
        self._effects = [present.pop(toxic) if toxic in present else self._make_effect(toxic, now) for toxic in wanted]
        for effect in self._effects:
            if effect.toxic is updated:
                effect.restart(now)
        self._active = [effect for effect in self._effects if effect.active]
        if any(effect.active and effect.ends_when_removed for effect in present.values()):
            self.drop_rest_and_close()
        else:
            self.pump()

    @property
    def _drops_data(self) -> bool:
        return any(effect.drops_data for effect in self._active)

    # --- the pump -----------------------------------------------------------------------------------------------------

    def pump(self) -> None:
        """Forward all queued data that is due, and set the timer for the next piece."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._sink is None:
            return
        now = self._loop.time()
        next_step = now
        for _ in range(_STEPS_PER_TURN):
            if self.ended or self._sink_full:
                return
            next_step = self._step(now)
            if next_step > now:
                break
        if next_step != NEVER:
            self._timer = self._loop.call_at(next_step, self.pump)

    def _step(self, now: float) -> float:
        """Forward or drop one piece of data. Returns the time of the next step, or `NEVER` if the stream must wait for
        a change.
        """
        if self._drops_data:
            return self._drop_or_end(now)
        if self._queue:
            return self._step_data(now, self._queue[0])
        if self._source_ended_at is not None:
            return self._step_end(now, self._source_ended_at)
        return NEVER

    def _drop_or_end(self, now: float) -> float:
        if self._queue:
            self._drop_queue()
            for effect in self._active:
                effect.dropped(now)
        deadline = min(effect.deadline for effect in self._active)
        if self._source_ended_at is not None or deadline <= now:
            self.drop_rest_and_close()
        return deadline

    def _step_data(self, now: float, chunk: Chunk) -> float:
        """Pass as much of the first chunk as the toxics allow now."""
        if any(effect.exhausted for effect in self._active):
            self.drop_rest_and_close()
            return NEVER
        size = len(chunk.data)
        for effect in self._active:
            size = effect.portion(size)
        due = chunk.arrived
        resets = False
        for effect in self._active:
            due = effect.due(chunk, size, due)
            resets = resets or effect.resets
        if due > now:
            return due
        if resets:
            self._on_reset()
            return NEVER
        self._pass(chunk, size, due, now)
        if any(effect.exhausted for effect in self._active):
            self.drop_rest_and_close()
        return now

    def _step_end(self, now: float, ready: float) -> float:
        due = ready
        for effect in self._active:
            due = effect.due_end(due)
        if due > now:
            return due
        if any(effect.resets for effect in self._active):
            self._on_reset()
        else:
            self.drop_rest_and_close()
        return NEVER

    def _pass(self, chunk: Chunk, size: int, due: float, now: float) -> None:
        piece = chunk.data[:size]
        if size == len(chunk.data):
            self._queue.popleft()
        else:
            chunk.data = chunk.data[size:]
        self.queued_bytes -= size
        if self.queued_bytes < BUFFER_BYTES // 2:
            self._resume_source("queue")
        for effect in self._active:
            effect.passed(size, due, now)
        self._write(piece)

    def _write(self, data: bytes | memoryview) -> None:
        assert self._sink is not None
        if self._sink.is_closing():
            self._counters.dropped_bytes += len(data)
            return
        self._counters.passed_bytes += len(data)
        self._sink.write(data)

    # --- the end ------------------------------------------------------------------------------------------------------

    def drop_rest_and_close(self) -> None:
        """Drop what is still queued, and close the sink once the written data are sent."""
        if self.ended:
            return
        self.stop()
        if self._sink is not None:
            self._sink.close()
        self._on_end()

    def stop(self) -> None:
        """Drop all data from now on, without closing the sink."""
        self.ended = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._drop_queue()
        self._effects = []
        self._active = []
        for buffer in tuple(self._full):
            self._resume_source(buffer)

    def _drop_queue(self) -> None:
        self._counters.dropped_bytes += self.queued_bytes
        self._queue.clear()
        self.queued_bytes = 0
        self._resume_source("queue")

    # --- back-pressure ------------------------------------------------------------------------------------------------

    def _pause_source(self, buffer: _FullBuffer) -> None:
        self._full.add(buffer)
        if self._source is not None:
            self._source.pause_reading()

    def _resume_source(self, buffer: _FullBuffer) -> None:
        if buffer not in self._full:
            return
        self._full.discard(buffer)
        if not self._full and self._source is not None and not self._source.is_closing():
            self._source.resume_reading()
