"""The parts that read the logs in which built-in replicas record their actions."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.run.invariants import BROKEN_INVARIANT, INVARIANTS_KEPT
from rashomon.checking.history.events import harness_event
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.trace import MAX_STEPS, Step
from rashomon.common.fault_catalog import fault_traits
from rashomon.common.files import write_atomically
from rashomon.harness.invariants.recorded_actions import action_lines, check_recorded_actions
from rashomon.harness.report.trace_file import SENT_MESSAGES_FILE
from rashomon.harness.runs.real_part import RealRunPart
from rashomon.node.bugs import with_bugs
from rashomon.node.protocols import PROTOCOLS


class _ActionLogReader(RealRunPart):
    def before_start(self) -> None:
        if self.spec.cluster_kind.runs_on_this_machine:
            self.system.enable_action_log()

    def _saved_logs(self) -> dict[str, Path] | None:
        """Return the action log of each replica, or None if one is missing."""
        logs = self.started.record.directory / "logs"
        files = {replica: logs / f"{replica}.acts.jsonl" for replica in self.spec.replica_names}
        return files if all(path.exists() for path in files.values()) else None


class InvariantCheck(_ActionLogReader):
    def after_stop(self) -> None:
        """Check the replicas' action logs against the protocol's invariants, and append the result to the history.

        Nothing is checked if a log is missing, or if the run has a fault that loses data and the protocol cannot change
        its members.
        """
        if (files := self._saved_logs()) is None:
            return
        history = self.started.history
        faults = {planned.fault for planned in self.spec.planned_faults}
        if self.spec.interactive:
            faults |= {injection.fault for injection in find_injections(history.recorded())}
        wipes = any(fault_traits(name).loses_data for name in faults)
        damages = any(fault_traits(name).damages_files for name in faults)
        if damages or (wipes and not PROTOCOLS[self.spec.system.name].changes_members):
            self.started.record.note(
                "the invariants were not checked, because a fault that loses data can violate them"
            )
            return
        protocol = with_bugs(self.spec.system.name, self.spec.system.bugs)
        invariants = check_recorded_actions(self.spec, protocol, files, self.started.stopped_ns)
        for broken in invariants.violations:
            event = harness_event(BROKEN_INVARIANT, broken.sentence)
            at = max(0, broken.time_ns - history.began_ns)
            history.append({**event, "invariant": broken.invariant, "replicas": list(broken.replicas), "at": at})
        if not invariants.violations:
            kept = invariants.summary(self.spec.system.name)
            history.append(harness_event(INVARIANTS_KEPT, kept))


class SentMessages(_ActionLogReader):
    def after_stop(self) -> None:
        """Write `messages.jsonl`, unless an action log is missing or incomplete, or there are too many messages.

        A scenario's story shows these messages. The file has the `send`, `state` and `log` steps of a trace (see
        `rashomon.checking.history.trace`), with times on the history's clock. Real replicas record neither their
        background messages, nor whether a message arrived.
        """
        if (files := self._saved_logs()) is None:
            return
        began_ns = self.started.history.began_ns
        steps: list[Step] = []
        for replica, path in files.items():
            for time_ns, _, line in action_lines(replica, path):
                if "end" in line or len(steps) > MAX_STEPS:
                    return
                steps += ({"time": time_ns - began_ns, "replica": replica, **step} for step in _steps_of_action(line))
        steps.sort(key=lambda step: step["time"])
        text = "".join(f"{json.dumps(step)}\n" for step in steps)
        write_atomically(self.started.record.directory / SENT_MESSAGES_FILE, text)


def _steps_of_action(line: dict[str, Any]) -> Iterator[Step]:
    if "state" in line:
        yield {"what": "state", **line["state"]}
    if "log" in line:
        yield {"what": "log", "text": line["log"]}
    for kind, peer, message, _ in line.get("acts", ()):
        if kind == "send":
            yield {"what": "send", "peer": peer, "key": "", "message": message}
