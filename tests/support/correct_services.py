"""Generates correct HTTP services with ordinary habits, with descriptions that do not always allow for these habits."""

from __future__ import annotations

import json
import random
import shutil
import threading
from dataclasses import dataclass
from pathlib import Path

import yaml

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import run_quietly

HABITS = {
    "page": lambda rng: (
        rng.choice((1, 7, 10, 20, 24, 25, 50, 100, rng.randrange(100, 220))),
        rng.choice(("oldest", "newest", "by title")),
    ),
    "standby": lambda rng: rng.choice((307, 421, 503)),  # the status with which every replica but n1 refuses
    "redirect": lambda rng: rng.choice((303, 307, 308)),  # 303 follows a create, and the others add a slash
    "gzip": lambda rng: True,
    "interim": lambda rng: rng.choice((100, 102, 103)),
    "host": lambda rng: True,
    "login": lambda rng: True,
    "slow": lambda rng: rng.choice((0.02, 0.1, 0.3)),  # the seconds that the only thread needs for a request
    "delay": lambda rng: rng.choice((0.3, 1.5)),  # the seconds until a new record is listed
}


@dataclass(frozen=True)
class Service:
    habits: dict
    is_described_well: bool
    """Whether the description has the headers, paths and statuses that the habits need."""
    replicas: int = 1
    faults: dict | str = "none"
    concurrency: int = 4

    @property
    def causes(self):
        """The phrases of which the reason for an `unknown` must have one. Without any, the run must be `valid`."""
        habits, causes = self.habits, []
        if not self.is_described_well:
            causes += ["status 400: .*host is not allowed"] * ("host" in habits)
            causes += ["status 401: .*log in first"] * ("login" in habits)
            causes += [f"status {habits.get('redirect')}"] * ("redirect" in habits)
        causes += ["may return only a page"] * ("page" in habits)
        if habits.get("slow", 0) >= 0.1:  # a short `lose-response` can be over before the first response
            causes += ["overloaded", "timed out", "no fault took effect"]
        return causes


def generate_service(seed):
    rng = random.Random(seed)
    names = {[*HABITS][seed % len(HABITS)], *rng.sample([*HABITS], rng.choice((0, 1, 2)))}
    habits = {name: HABITS[name](rng) for name in sorted(names)}
    fault = rng.choice(("kill", "pause", "lose-response", None))
    when = {"at_seconds": [rng.choice((0, 0.5, 1.5))], "for_seconds": 0.5, "target": "all"}
    replicas = rng.choice((2, 3) if "standby" in habits else (1, 1, 2))
    return Service(habits, rng.random() < 0.6, replicas, {fault: when} if fault else "none", rng.choice((3, 6, 10)))


def write_campaign(service, directory, **keys):
    """Write the service, its description and a campaign with these additional keys. Return the path of the campaign."""
    habits, is_well = service.habits, service.is_described_well
    path = "/tickets/" if is_well and habits.get("redirect", 303) != 303 else "/tickets"
    create = {"request": f"POST {path}", "body": {"title": "{value}"}, "headers": {"Idempotency-Key": "{request_id}"}}
    http = {
        "port": 8000,
        "operations": {"create": create, "list": {"request": f"GET {path}", "result": "tickets.*.title"}},
    }
    description = {"setup": "true", "run": "exec $PYTHON -IS $HERE/service.py $HERE/habits.json", "http": http}
    if is_well:
        http["headers"] = {"Host": "tickets.test", "Authorization": "Bearer let-me-in"}
        create["results"] = {303: None}
    if is_well and "standby" in habits:
        description["leader_role"], http["not_done"] = "primary", [habits["standby"]]
        http["operations"]["role"] = {"request": "GET /role", "result": "role"}
    campaign = {
        "systems": "tickets.yaml",
        "workloads": "records",
        "replicas": service.replicas,
        "duration_seconds": 3,
        "recovery_seconds": 4,
        "minimum_operations": 10,
        "clients": {"concurrency": service.concurrency, "rate_per_second": 40, "timeout_seconds": 1, "resend": True},
        "faults": service.faults,
    }
    shutil.copy(Path(__file__).with_name("correct_service.py"), directory / "service.py")
    (directory / "habits.json").write_text(json.dumps(habits))
    (directory / "tickets.yaml").write_text(yaml.safe_dump(description))
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign | keys))
    return directory / "campaign.yaml"


def run_service(service, directory, **keys):
    """Test the service without the client check, and return the result of the run."""
    (spec,) = load_campaign(write_campaign(service, directory, **keys))
    result, _ = run_quietly(spec, directory / "results", threading.Event())
    assert not isinstance(result, Exception), result
    return result
