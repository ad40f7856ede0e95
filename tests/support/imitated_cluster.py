"""A cluster for the experiments of `init` that needs no processes, and in which waiting takes no time."""

from __future__ import annotations

import json
import math
from contextlib import nullcontext
from dataclasses import dataclass, field
from http.client import HTTPMessage
from pathlib import Path
from types import SimpleNamespace

import yaml

from rashomon.faults import timing
from rashomon.faults.cluster import Link
from rashomon.harness.systems.executables.clients import Session
from rashomon.harness.systems.executables.http_connection import ServiceResponse
from rashomon.harness.systems.executables.http_operations import HttpOperations
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.init.trials import learning, sender
from rashomon.init.trials.labels import read_labelled
from rashomon.init.trials.lines import LabelledLines

SERVERS = ("n1", "n2", "n3")
EXAMPLES = "write: curl -X PUT localhost:8001/kv/{key} -d {value}\nread: curl localhost:8001/kv/{key}\n"


@dataclass
class ImitatedCluster:
    """n1 leads, and n2 succeeds it. Replica i serves clients at port 8000 + i, and administrators at 9000 + i."""

    status: object = None
    """A function of the cluster, a replica and a port, which returns the status and the body for `/status`."""
    failover_seconds: float = math.inf
    start_seconds: float = 0.0
    voting_from: float = 0.0
    """The time before which a kill leads to no failover."""
    restart_seconds: float = 0.0
    visibility_seconds: float = 0.0
    forwards: bool = False
    """Whether followers pass requests on, instead of refusing them."""
    has_heartbeats: bool = False
    monitors: tuple[str, ...] = ()
    late_port_seconds: float = 0.0
    """The time until which n3 listens only on the port of its administrators."""
    now: float = 0.0
    killed_at: float = math.inf
    restarted_at: float = math.inf
    values: dict = field(default_factory=dict)

    @property
    def replicas(self):
        return (*SERVERS, *self.monitors)

    @property
    def leader(self):
        has_voters = self.killed_at >= self.voting_from
        if has_voters and min(self.now, self.restarted_at) >= self.killed_at + self.failover_seconds:
            return "n2"
        return None if self.is_down("n1") else "n1"

    def is_down(self, replica):
        return replica == "n1" and self.killed_at <= self.now < self.restarted_at + self.restart_seconds

    def listening_ports(self, replica):
        number = int(replica[1:])
        return [9003] if replica == "n3" and self.now < self.late_port_seconds else [8000 + number, 9000 + number]

    def sleep(self, seconds):
        self.now += seconds

    def respond(self, replica, port, operation, values):
        if operation["path"] == "/status":
            return self.status(self, replica, port)
        if replica in self.monitors or port > 9000:
            return 400, {"error": "unknown command"}
        if not self.leader or (replica != self.leader and not self.forwards):
            return 503, {"error": "this replica is not the leader"}
        if operation["method"] == "PUT":
            self.values[values["key"]] = values["value"], self.now + self.visibility_seconds
            return 200, {"term": int(self.leader[1:])}
        value, visible_at = self.values.get(values["key"], (None, math.inf))
        return (200, {"value": value}) if self.now >= visible_at else (404, {"term": int(self.leader[1:])})

    def learn(self, directory: Path, monkeypatch, leader_port=None):
        """Return the learned description as plain data, and the lines about it."""
        self._replace_real_parts(monkeypatch)
        ports = [[8000 + number, 9000 + number] for number in range(1, len(self.replicas) + 1)]
        start = yaml.safe_dump({"start": [{"run": "server", "ports": own} for own in ports]})
        (draft := directory / "draft.yaml").write_text(start + "http: {port: 1, operations: {role: {request: GET /}}}")
        text = EXAMPLES + (f"leader: curl localhost:{leader_port or 8001}/status" if self.status else "")
        lines = LabelledLines(read_labelled(text, directory / "examples.txt", "", lambda _: True).usable)
        learned = learning.learn(learning.Lesson(str(draft), lines, ports, True, [], leader_port=leader_port))
        assert not (learned.failure or learned.problems), learned
        (path := directory / "store.yaml").write_text(start + learned.text)
        load_external_system(str(path))
        return yaml.safe_load(learned.text), [" ".join(line.split()) for line in learned.summary]

    def _replace_real_parts(self, monkeypatch):
        cluster = self

        class Operations(HttpOperations):
            def connect(self, host, timeout):
                if cluster.is_down(host) or self.port_of(host) not in cluster.listening_ports(host):
                    raise ConnectionRefusedError
                self._host = host
                self._timeout = timeout
                self._users = {"": None}
                self.sender = SimpleNamespace(
                    secrets=set(), asks_for_login=lambda *_: False, distrust_login=lambda *_: None, save=lambda *_: {}
                )

            def role(self):
                return None

            def port_of(self, host):
                port = self.options["port"]
                return port[int(host[1:]) - 1] if isinstance(port, list) else port

            def _send(self, operation, values):
                status, body = cluster.respond(self._host, self.port_of(self._host), operation, values)
                return ServiceResponse(status, HTTPMessage(), json.dumps(body).encode())

        class Client(ExternalClient):
            def _connect_to_process(self, timeout_seconds):
                self._session = Session(Operations, {"options": {}})

            def _request(self, request):
                return json.loads(self._session.handle(json.loads(json.dumps(request))))

        class Cluster(nullcontext):
            replicas = cluster.replicas
            network = SimpleNamespace(apply=lambda _: None)
            host = SimpleNamespace(listening_ports=cluster.listening_ports)
            deaths = staticmethod(list)

            def __init__(self, kind, count, system):
                super().__init__()
                system.socket_path = Path("unused")

            def begin_run(self, run, seed):
                cluster.sleep(cluster.start_seconds)

            def state(self, replica):
                return "up"

            def kill(self, replica):
                assert replica == "n1"
                cluster.killed_at = cluster.now

            def restart(self, replica):
                cluster.restarted_at = cluster.now

        links = [Link("n2", "n3")] if self.has_heartbeats else []
        monkeypatch.setattr(sender.ExampleSender, "take_used_links", lambda _: links)
        monkeypatch.setattr(sender, "make_cluster", Cluster)
        monkeypatch.setattr(sender, "ExternalClient", Client)
        monkeypatch.setattr(timing, "monotonic", lambda: self.now)
        monkeypatch.setattr(timing, "sleep", self.sleep)
