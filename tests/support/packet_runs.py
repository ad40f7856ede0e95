"""Small recordings for the tests of single rules about packets. Times are in milliseconds."""

from __future__ import annotations

from dataclasses import replace

from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.operations import pair_events
from rashomon.harness.diagnosis.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.diagnosis.explanation.packets.segments import ByteStream
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.diagnosis.fault_timeline import read_roles
from rashomon.harness.diagnosis.timeline import Timeline
from tests.support.recorded_traffic import MILLISECOND, REPLICAS, ScriptedCluster

OLD, NEW, OTHER = 1_000_020, 1_000_025, 2_000_001
KEY = "k0.0"


def ms(milliseconds):
    return round(milliseconds * MILLISECOND)


def streams(source="n1", target="n2"):
    """Return the two directions of a connection that is already reassembled."""
    there, back = ByteStream(source, target), ByteStream(target, source)
    there.reverse, back.reverse = back, there
    return there, back


def operation_at(recorded, at):
    (operation,) = [operation for operation in recorded.values.operations if operation.call_ns == ms(at)]
    return operation


class PacketRun(ScriptedCluster):
    """A scripted run that begins without any write."""

    def __init__(self, samples=0, **options):
        super().__init__(samples=samples, **options)

    def send(self, at, source, target, data, **options):
        self.wire.connect(source, target)[0].send(ms(at), data, **options)

    def exchange(self, at, source, target, request, response, response_at=None):
        """Send a request and its response on a new connection, and return its two directions."""
        there, back = self.wire.connect(source, target)
        there.send(ms(at), request)
        back.send(ms(at + 1 if response_at is None else response_at), response)
        return there, back

    def recorded(self, is_plain=False, parts=None, **recording):
        history = self.history()
        paired, faults = pair_events(history), find_injections(history)
        return RecordedRun(
            replace(self.wire.recording(), **recording),
            WrittenValues([*paired.operations, *paired.failed], history),
            Timeline(read_roles(self.statuses(), ms(10_000), faults), faults),
            faults,
            parts or dict.fromkeys(REPLICAS, "server"),
            is_plain,
        )
