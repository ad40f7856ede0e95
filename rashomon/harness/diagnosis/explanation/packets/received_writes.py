"""Compares standbys by the writes that have reached them, for the fault `promote`, if they serve no reads."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from rashomon.checking.history.events import HistoryWriter
from rashomon.checking.history.tracers import written_tracer
from rashomon.faults.cluster import CLIENT
from rashomon.harness.clusters.recording import FinishRecording
from rashomon.harness.clusters.value_encodings import ENCODINGS
from rashomon.harness.diagnosis.explanation.packets.search import SegmentIndex
from rashomon.harness.diagnosis.explanation.packets.segments import read_segments

_NEWEST_WRITES = 64
_OLDER_WRITES = slice(_NEWEST_WRITES, None, 16)
"""A sample of the older writes. An isolated primary may have acknowledged thousands that no standby has."""


def count_received_writes(finish: FinishRecording, history: HistoryWriter, standbys: Sequence[str]) -> Counter[str]:
    """Count the recent acknowledged writes that each standby has received. Empty if the traffic shows none."""
    acknowledged = (event for event in reversed(history.recent()) if event["type"] == "ok")
    tracers = list(filter(None, (written_tracer(event["f"], event.get("value")) for event in acknowledged)))
    index = SegmentIndex(
        [
            segment
            for segment in read_segments(replace(finish(), began_ns=history.began_ns))
            if segment.stream.target in standbys and segment.stream.source != CLIENT and segment.arrival_ns is not None
        ]
    )
    received: Counter[str] = Counter()
    for tracer in tracers[:_NEWEST_WRITES] + tracers[_OLDER_WRITES]:
        received.update({sighting.target for sighting in index.find(tracer, ENCODINGS, -math.inf, math.inf)})
    return received
