"""A lone client at the end of a run gets a response, unless the protocol relies on the requests of other clients."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import Outcome, Protocol, Request
from rashomon.checking.checkers.run.liveness import NO_PROGRESS
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.simulator.run import simulate
from tests.support.snapshots import wording
from tests.support.specs import spec_of

SEEDS = range(1, 9)


class SendsWithTheNextRequest(Protocol):
    """Replies to a request once the next replica knows of it. A lost message is resent only with the next request."""

    name = "sends-with-the-next-request"
    promises = "answers, as long as there are many clients"
    progresses_with = "all"

    def recover(self, records: Sequence[dict[str, Any]]) -> None:
        self.waiting: dict[str, Request] = {}
        self.next_replica = self.io.peers[0]

    def on_request(self, request: Request) -> None:
        is_new = request.client not in self.waiting
        self.waiting[request.client] = request
        if is_new:
            self.send()

    def send(self) -> None:
        self.io.send(self.next_replica, {"type": "requests", "clients": list(self.waiting)})

    def on_message(self, sender: str, message: dict[str, Any]) -> None:
        if message["type"] == "requests":
            self.io.send(sender, {**message, "type": "known"})
        else:
            for client in message["clients"]:
                if client in self.waiting:
                    self.io.reply(self.waiting.pop(client), Outcome.info("done, somehow"))

    def on_timer(self, name: str) -> None:
        """This protocol has no timers."""

    def status(self) -> Any:
        progress = {"log_index": 0, "commit_index": 0, "digest": self.machine.digest()}
        return {"role": "replica", "leader": None, "term": None, **progress}


class SendsAgain(SendsWithTheNextRequest):
    name = "sends-again"
    promises = "answers"

    def recover(self, records: Sequence[dict[str, Any]]) -> None:
        super().recover(records)
        self.on_timer("send")

    def on_timer(self, name: str) -> None:
        self.io.set_timer("send", 0.1)
        if self.waiting:
            self.send()


def spec_with(protocol: type[Protocol], seed: int) -> RunSpec:
    return spec_of(
        cluster="simulated",
        system={"name": f"{__name__}:{protocol.__name__}"},
        seed=seed,
        scenario={"operations": []},
        simulation={"last_requests": True, "liveness_seconds": 6},
    )


def test_a_message_that_is_resent_only_with_the_next_request_is_detected() -> None:
    spec = spec_with(SendsWithTheNextRequest, SEEDS[0])
    simulated = simulate(spec)
    assert simulated.stalled is not None
    assert wording(simulated.stalled.sentence).startswith(snapshot("a lone client got no response from n"))
    assert snapshot("twice; messages between replicas were lost only in the first 0.") in wording(
        simulated.stalled.sentence
    )
    findings, _ = check_run(spec, simulated)
    assert [finding.kind.anomaly for finding in findings] == [NO_PROGRESS]


@pytest.mark.parametrize("seed", SEEDS)
def test_a_protocol_that_retransmits_is_not_reported(seed: int) -> None:
    simulated = simulate(spec_with(SendsAgain, seed))
    assert simulated.stalled is None
    assert simulated.coverage["lost"], "nothing was lost, so nothing had to be sent again"


def test_a_protocol_that_may_execute_retries_again_is_not_tested() -> None:
    for attempts in (1, 2):
        case = spec_of(cluster="simulated", clients={"attempts": attempts})
        assert {generate_run(case, seed).simulation.last_requests for seed in SEEDS} == {attempts > 1}
