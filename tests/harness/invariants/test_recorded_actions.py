"""The actions that real replicas recorded are checked after the run."""

from __future__ import annotations

from pathlib import Path

from rashomon.harness.invariants.recorded_actions import check_recorded_actions
from rashomon.node.action_log import ActionLog
from rashomon.node.protocol import Outcome, Request
from rashomon.node.protocols.quorum import Quorum
from tests.support.specs import spec_of


def test_requests_of_two_replicas_may_have_the_same_token(tmp_path: Path) -> None:
    files = {replica: tmp_path / replica for replica in ("n1", "n2", "n3")}
    logs = [ActionLog(path) for path in files.values()]
    n1, n2, _ = logs

    def read(key: str, token: int) -> Request:
        return Request("p1", token, {"f": "read", "key": key, "value": None}, token)

    def response(log: ActionLog, request: Request, result: object) -> None:
        log.reply(request, Outcome("ok", result), None)
        log.flush()

    for log in logs:
        log.note("start", [])
    for log in (n1, n2):
        log.append({"type": "copy", "key": "x", "copy": [[1, 1], ["x", 5]]})
        log.flush()
    n1.request(read("x", 1))
    response(n1, read("x", 1), 5)
    n1.request(read("x", 2))  # must meet version 1.1 of x
    n2.request(read("y", 2))
    response(n2, read("y", 2), None)
    for log in logs:
        log.close()
    spec = spec_of(system={"name": "quorum"})
    assert check_recorded_actions(spec, Quorum, files, 2**63).violations == []
