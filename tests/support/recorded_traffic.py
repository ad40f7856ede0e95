"""Builds recordings: TCP connections packet by packet, and scripted runs of three replicas that speak HTTP."""

from __future__ import annotations

import json
import socket
from dataclasses import replace

from rashomon.checking.checkers.check import check
from rashomon.checking.history.crash_files import CrashFiles, FileValues, ReplicaValues
from rashomon.checking.history.tracers import tracers_by_index
from rashomon.harness.clusters.executables.packet_log import ACK, DELIVERED, SENT, PacketLog, tcp_packet
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.diagnosis.explanation.findings import explain_with_recording
from rashomon.harness.diagnosis.explanation.recorded_findings import RecordedCluster
from rashomon.harness.diagnosis.facts import with_facts

PASSED = SENT | DELIVERED
REPLICAS = ("n1", "n2", "n3")
ADDRESSES = {name: f"10.0.0.{number}" for number, name in enumerate([*REPLICAS, "n4", "n5", "client"], 1)}
MILLISECOND = 1_000_000


class Wire:
    """Collects packets in any order of time."""

    def __init__(self):
        self.entries = []
        self._ports = iter(range(10_000, 65_000))

    def connect(self, source, target, first_sequence=1):
        """Return the two directions of a new connection."""
        port = next(self._ports)
        there = Direction(self, source, target, (port, 8000), first_sequence)
        back = Direction(self, target, source, (8000, port), 77)
        there.peer, back.peer = back, there
        return there, back

    def recording(self, max_bytes=1 << 30):
        log = PacketLog(max_bytes)
        for entry in sorted(self.entries, key=lambda entry: entry[0]):
            log.add(*entry)
        names = {address: name for name, address in ADDRESSES.items()}
        return RecordedTraffic(b"".join(log.blocks()), names, log.is_complete)


class Direction:
    def __init__(self, wire, source, target, ports, first_sequence):
        self._wire = wire
        self._addresses = socket.inet_aton(ADDRESSES[source]) + socket.inet_aton(ADDRESSES[target])
        self._ports = ports
        self._first = first_sequence
        self.size = 0
        self.received = 0

    def packet(self, time_ns, event, position, data=b"", flags=ACK):
        acknowledged = self.peer._first + self.received
        packet = tcp_packet(self._addresses, self._ports, self._first + position, acknowledged, flags, data)
        self._wire.entries.append((time_ns, event, packet))

    def acknowledge(self, time_ns, position):
        """Acknowledge the data of the other direction."""
        self.received = position
        self.packet(time_ns, SENT, self.size)

    def send(self, time_ns, data, arrival_ns=None, cut=0, is_lost=False):
        """Send data, in two segments if there is a `cut`. Data that arrives later is retransmitted."""
        for part in filter(None, (data[:cut], data[cut:])):
            if is_lost or arrival_ns is not None:
                self.packet(time_ns, SENT, self.size, part)
            if not is_lost:
                self.packet(arrival_ns or time_ns, PASSED, self.size, part)
                self.peer.acknowledge(arrival_ns or time_ns, self.size + len(part))
            self.size += len(part)


def http_request(path, body):
    text = body if isinstance(body, bytes) else json.dumps(body).encode()
    return b"POST %b HTTP/1.1\r\nContent-Length: %d\r\n\r\n%b" % (path.encode(), len(text), text)


def http_response(body):
    text = json.dumps(body).encode()
    return b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(text), text)


class ScriptedCluster:
    """A run in which n1 leads, and has replicated ten writes to the others by 1 s. Times are in milliseconds."""

    def __init__(self, encode=lambda body: body, samples=10):
        self.wire = Wire()
        self.events = []
        self.leaders = [(0, "n1")]
        self.deposed_until = {}
        """The time until which each former leader still claims to lead."""
        self._encode = encode
        self._processes = iter(range(1000))
        self._faults = iter(range(1, 100))
        for number in range(samples):
            self.replicated_write(100 + 50 * number, 9_000_001 + number, key="k9.0")

    def message(self, at, source, target, body, path="/append", arrival=None, is_lost=False, response=None):
        there, back = self.wire.connect(source, target)
        data = http_request(path, self._encode(body) if source != "client" else body)
        there.send(at * MILLISECOND, data, arrival and arrival * MILLISECOND, is_lost=is_lost)
        if not is_lost:
            back.send(round((arrival or at) * MILLISECOND + 200_000), http_response(response or {"success": True}))

    def append(self, at, source, target, value, key="k0.0", **options):
        body = {"term": 1, "entries": [{"op": "set", "key": key, "value": value}]}
        self.message(at, source, target, body, **options)

    def replicated_write(self, at, value, key="k0.0", leader="n1"):
        self.write(at, leader, value, key)
        for follower in REPLICAS:
            if follower != leader:
                self.append(at + 2, leader, follower, value, key)

    def write(self, at, replica, value, key="k0.0", end=None, **fields):
        self.message(at + 1, "client", replica, {"value": value}, f"/kv/{key}", response={"ok": True})
        self.operation(at, end or at + 10, replica, "write", key, value, **fields)

    def read(self, at, replica, result, key="k0.0"):
        self.message(at + 1, "client", replica, {}, f"/get/{key}", response={"value": result})
        self.operation(at, at + 10, replica, "read", key, None, result=result)

    def final_reads(self, at, replica, result):
        """Read often enough to prove that a newer value is lost."""
        for number in range(6):
            self.read(at + 300 * number, replica, result)

    def operation(self, at, end, replica, f, key, value, **fields):
        event = {"process": next(self._processes), "f": f, "key": key, "value": value, "replica": replica}
        self.events.append({**event, "type": "invoke", "time": at * MILLISECOND})
        self.events.append({**event, "type": "ok", "time": end * MILLISECOND, **fields})

    def fault(self, name, first, last, *targets):
        others = [other for other in REPLICAS if other not in targets] if name == "partition" else []
        links = [f"{a}->{b}" for target in targets for other in others for a, b in ((target, other), (other, target))]
        event = {"process": "nemesis", "fault": name, "number": next(self._faults)}
        effect = {
            "targets": [*targets],
            "links": links,
            "evidence": {"effective": True},
            "description": " ".join(targets),
        }
        for f, at in (("inject", first), ("heal", last)):
            self.events.append({**event, "f": f, "type": "invoke", "time": at * MILLISECOND})
            self.events.append({**event, **effect, "f": f, "type": "ok", "time": at * MILLISECOND})

    def record_files(self, files_by_replica, is_complete=True):
        """Add files to the last fault. Each has the values that it held, and those that were discarded."""
        index_by_value = {event.get("value"): event["index"] for event in self.history() if event["type"] == "invoke"}

        def file(name, *values):
            return FileValues(
                name, name.endswith(".log"), *(frozenset(map(index_by_value.get, part)) for part in values)
            )

        replicas = {
            replica: ReplicaValues([file(name, *values) for name, values in files.items()], is_complete, True)
            for replica, files in files_by_replica.items()
        }
        searched = frozenset(tracers_by_index(self.history()))
        self.events[-3]["crash_files"] = CrashFiles(searched, replicas).to_json()

    def history(self):
        return [{"index": index, **event} for index, event in enumerate(sorted(self.events, key=lambda e: e["time"]))]

    def statuses(self):
        samples = []
        for at in range(0, 10_000, 500) if self.leaders else ():
            leader = [name for since, name in self.leaders if since <= at][-1]
            for replica in REPLICAS:
                known = replica if at < self.deposed_until.get(replica, 0) else leader
                role = "leader" if replica == known else "follower"
                samples.append(
                    {"time": at * MILLISECOND, "replica": replica, "state": "up", "role": role, "leader": known}
                )
        return samples

    def checks(self, model="register", max_bytes=1 << 30, anomaly=None, routers=()):
        history = self.history()
        result = check(history, model)
        if anomaly:
            result = replace(result, findings=[replace(finding, anomaly=anomaly) for finding in result.findings])
        self.message(20_000, "n1", "n2", {"term": 1}, "/heartbeat", is_lost=True)  # the recording outlasts the proof
        cluster = RecordedCluster(
            self.wire.recording(max_bytes), "", self.statuses(), dict.fromkeys(REPLICAS, "server"), routers=routers
        )
        return explain_with_recording(with_facts([result]), history, cluster)

    def explanation(self, **options):
        return self.checks(**options)[0].findings[0].explanation

    def lines(self, **options):
        explanation = self.explanation(**options)
        return [explanation.cause, *explanation.sentences]
