"""The clocks that a program sees, as functions of the time of the simulator's event loop.

The program reads its clocks from memory that it shares with the tracer (see `x86_64.VDSO_LISTING`), so a reading costs no stop.
Each reading advances the clock slightly. The program's clock can therefore be some microseconds ahead of the event loop, and
then stays where it is until the loop has caught up.
"""

from __future__ import annotations

from typing import NamedTuple

from rashomon.harness.linux import SECOND
from rashomon.harness.linux.x86_64 import CLOCK_WORDS, MONOTONIC, READING_NS, READINGS, WALL_OFFSET

EPOCH_NS = 1_893_456_000 * SECOND
"""The wall clock at the time 0 of the event loop: 2030-01-01 00:00:00 UTC."""

UPTIME_NS = 1_000 * SECOND
"""The monotonic clock at the time 0 of the event loop. It is not 0, because programs subtract intervals from it."""

NEVER = 1 << 62

# Clock IDs; see clock_gettime(2). Negative IDs name the CPU-time clock of a particular process or thread.
WALL_CLOCK_IDS = frozenset({0, 5, 8, 11})  # CLOCK_REALTIME, _REALTIME_COARSE, _REALTIME_ALARM, _TAI
MONOTONIC_CLOCK_IDS = frozenset({1, 4, 6, 7, 9})  # CLOCK_MONOTONIC, _RAW, _COARSE, CLOCK_BOOTTIME, _BOOTTIME_ALARM
TIME_CLOCK_IDS = WALL_CLOCK_IDS | MONOTONIC_CLOCK_IDS  # the clocks that do not measure CPU time
_CPU_CLOCK_IDS = frozenset({2, 3})  # CLOCK_PROCESS_CPUTIME_ID, CLOCK_THREAD_CPUTIME_ID

_CPU_READING_NS = 50_000
_RATE_SCALE = 10**12  # rates are fixed-point numbers, so that conversions are exact


def is_cpu_clock(clock_id: int) -> bool:
    return clock_id < 0 or clock_id in _CPU_CLOCK_IDS


class ClockDeadline(NamedTuple):
    """A time on one of the program's clocks. A deadline on the wall clock comes sooner or later if that clock is set."""

    ns: int
    on_wall_clock: bool = False


class ProgramClock:
    """The monotonic clock, wall clock and CPU-time clock of a program. All its processes see the same clocks."""

    def __init__(self, now_ns: int, lead_ns: int) -> None:
        """`lead_ns` is a tiny constant that is added to all readings, so that two nodes rarely read the same time."""
        self._lead_ns = lead_ns
        self._words = memoryview(bytearray(8 * len(CLOCK_WORDS))).cast("q")
        self._words[MONOTONIC] = UPTIME_NS + lead_ns + now_ns
        self._words[WALL_OFFSET] = EPOCH_NS - UPTIME_NS
        self._base_loop_ns = 0
        self._base_monotonic_ns = UPTIME_NS + lead_ns
        self._rate = _RATE_SCALE
        self._cpu_readings = 0

    def move_to(self, words: memoryview) -> None:
        """Keep the clocks in the shared memory of the process that runs next. Each exec creates such a region."""
        if words is not self._words:
            words[:] = self._words
            self._words = words

    def make_private(self) -> None:
        """Keep the clocks in the tracer's own memory, so that the shared memory can be released."""
        self._words = memoryview(bytearray(self._words)).cast("q")

    @property
    def monotonic_ns(self) -> int:
        return self._words[MONOTONIC]

    @property
    def wall_ns(self) -> int:
        return self._words[MONOTONIC] + self._words[WALL_OFFSET]

    def read(self, *, wall_clock: bool) -> int:
        """Read a clock on behalf of the program, with the same effect as a reading through the vDSO."""
        now = self._words[MONOTONIC]
        self._words[MONOTONIC] = now + READING_NS
        return now + self._words[WALL_OFFSET] if wall_clock else now

    def read_cpu_time(self) -> int:
        """Read the CPU time. Computing takes no virtual time, so this clock counts only the readings of clocks."""
        self._cpu_readings += 1
        return self._cpu_readings * _CPU_READING_NS + self._words[READINGS] * READING_NS

    def postpone_yield(self) -> None:
        """Restart the count of readings after which the vDSO yields, because the program is not just watching the clock."""
        self._words[READINGS] += -self._words[READINGS] % 256

    def after(self, duration_ns: int) -> ClockDeadline:
        return ClockDeadline(self._words[MONOTONIC] + duration_ns)

    def to_monotonic(self, deadline: ClockDeadline) -> int:
        return deadline.ns - self._words[WALL_OFFSET] if deadline.on_wall_clock else deadline.ns

    def remaining_ns(self, deadline: ClockDeadline) -> int:
        return max(0, self.to_monotonic(deadline) - self._words[MONOTONIC])

    def catch_up(self, loop_ns: int) -> int:
        """Move the clocks forward to a time of the event loop, and return the monotonic time that corresponds to it."""
        monotonic_ns = self._monotonic_at(loop_ns)
        if monotonic_ns > self._words[MONOTONIC]:
            self._words[MONOTONIC] = monotonic_ns
        return monotonic_ns

    def loop_time_of(self, monotonic_ns: int) -> int:
        """Return the first time of the event loop at which the monotonic clock has reached a value."""
        return self._base_loop_ns - (self._base_monotonic_ns - monotonic_ns) * _RATE_SCALE // self._rate

    def set(self, loop_ns: int, offset_seconds: float, rate: float) -> None:
        """Set the wall clock to the true time plus an offset, and change the speed of all clocks."""
        if not rate > 0:
            raise ValueError(f"the rate of a clock must be positive, not {rate}")
        self._base_monotonic_ns = self.catch_up(loop_ns)
        self._base_loop_ns = loop_ns
        self._rate = max(1, round(rate * _RATE_SCALE))
        # Linux cannot set the wall clock to a time before 1970 either.
        wall_ns = min(max(0, EPOCH_NS + self._lead_ns + loop_ns + round(offset_seconds * SECOND)), NEVER)
        self._words[WALL_OFFSET] = wall_ns - self._base_monotonic_ns

    def skip(self, duration_ns: int) -> None:
        """Move the monotonic clock ahead, without changing the wall clock."""
        self._base_monotonic_ns += duration_ns
        self._words[MONOTONIC] += duration_ns
        self._words[WALL_OFFSET] -= duration_ns

    def monotonic_offset_at(self, loop_ns: int) -> int:
        """Return by how much the monotonic clock is ahead of the true time, at a time of the event loop."""
        return self._monotonic_at(loop_ns) - UPTIME_NS - self._lead_ns - loop_ns

    def wall_clock_at(self, loop_ns: int) -> int:
        """Return the wall clock at a time of the event loop, in nanoseconds since `EPOCH_NS`, without the lead."""
        return self._monotonic_at(loop_ns) + self._words[WALL_OFFSET] - EPOCH_NS - self._lead_ns

    def _monotonic_at(self, loop_ns: int) -> int:
        return self._base_monotonic_ns + (loop_ns - self._base_loop_ns) * self._rate // _RATE_SCALE
