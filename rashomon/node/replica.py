"""The life cycle of a real replica: it is provisioned, restarts from its journal after a kill, and can be provisioned
again.

Two files in the replica's directory hold its state. `provision.json` says which protocol the replica runs, and how many
times it has started since it was provisioned (its incarnation). `journal` holds the protocol's durable records.

Provisioning removes `provision.json` first and writes it last. A kill in between therefore leaves an unprovisioned
replica, and never a replica that runs without its journal.
"""

from __future__ import annotations

import importlib
import json
import logging
import re
import sys
import threading
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Any, NamedTuple

from pydantic import BaseModel, ConfigDict, Field, StringConstraints, ValidationError

from rashomon.node.action_log import ActionLog
from rashomon.node.bugs import with_bugs
from rashomon.node.clock import SkewableClock
from rashomon.node.durable import remove_file, replace_file
from rashomon.node.journal import Journal
from rashomon.node.links import PingResult, Sender, check_address, ping
from rashomon.node.machine import Machine
from rashomon.node.machines import MACHINES
from rashomon.node.message_log import MessageLog
from rashomon.node.protocol import Protocol, ProtocolOptions
from rashomon.node.protocol_checks import class_problem
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import UnknownName
from rashomon.node.runtime import Crash, Runtime, crash, rng_for_incarnation

log = logging.getLogger(__name__)

ReplicaName = Annotated[str, StringConstraints(pattern=r"^n[1-9][0-9]{0,3}$")]


class BadProvision(ValueError):
    """A provisioning request has an invalid value."""


class ProvisionCorrupt(Exception):
    """The replica's saved configuration, `provision.json`, cannot be parsed."""


class Provision(BaseModel):
    """The configuration of a replica: its protocol, state machine and peers. This is the body of
    `POST /control/provision`.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)

    run: str = Field(min_length=1)
    protocol: str
    options: dict[str, Any] = Field(default_factory=dict)
    bugs: tuple[str, ...] = Field(default=(), description="the seeded bugs to enable: see rashomon.node.bugs")
    machine: str
    seed: int
    replicas: tuple[ReplicaName, ...] = Field(min_length=1)
    acts: bool = Field(default=False, description="whether the replica writes an action log for checking invariants")
    peers: dict[ReplicaName, str] = Field(default_factory=dict, description="the HTTP address of every other replica")
    parts: dict[ReplicaName, str] = Field(
        default_factory=dict, description="the purpose of each replica that is not a plain server, such as `spare`"
    )
    newcomer: bool = Field(
        default=False, description="whether the replica is new in a running cluster, and waits to be added as a member"
    )


class ResolvedProvision:
    """A validated `Provision`, together with the protocol and machine classes that it names."""

    def __init__(self, id: str, provision: Provision) -> None:
        """Validate the provision for the replica `id`. Raises `BadProvision` if it is invalid."""
        others = sorted(set(provision.replicas) - {id})
        if id not in provision.replicas:
            raise BadProvision(f"{id} is not among the replicas {_join(provision.replicas)}")
        if sorted(provision.peers) != others:
            raise BadProvision(f"the peers of {id} must be {_join(others)}, but are {_join(provision.peers)}")
        try:
            for address in provision.peers.values():
                check_address(address)
            self.protocol: type[Protocol] = _check_class(PROTOCOLS[provision.protocol], Protocol, provision.protocol)
            self.protocol = with_bugs(provision.protocol, provision.bugs)
            if problem := class_problem(self.protocol):
                raise BadProvision(problem)
            self.machine: type[Machine] = _check_class(MACHINES[provision.machine], Machine, provision.machine)
            self.options: ProtocolOptions = self.protocol.Options.model_validate(provision.options)
        except ValidationError as error:
            raise BadProvision(f"options of {provision.protocol}: {first_problem(error)}") from error
        except (UnknownName, ValueError) as error:
            raise BadProvision(str(error)) from error
        if reason := self.protocol.unsupported_reason(self.machine):
            raise BadProvision(reason)
        self.provision = provision


class RunningParts(NamedTuple):
    """The configuration, runtime and state machine of a replica that is running a protocol."""

    provision: Provision
    runtime: Runtime
    machine: Machine


class Replica:
    """A real replica, which starts, stops and resumes its protocol. Thread-safe."""

    def __init__(self, id: str, directory: Path, token: str, crash: Crash = crash) -> None:
        """`token` is the secret that the harness and the cluster's replicas share."""
        self.id = id
        self.token = token
        self.running: RunningParts | None = None
        """The running protocol's runtime and configuration. None until the replica is provisioned, and during
        provisioning.
        """
        self.client_lock = threading.Lock()
        """Held while the replica acts as a client on behalf of a `/kv/KEY` request. See `rashomon.node.kv_service`."""
        self.message_log = MessageLog(directory)
        self._clock = SkewableClock()
        self._crash = crash
        self._provision_file = directory / "provision.json"
        self._journal_file = directory / "journal"
        self._action_log_file = directory / "acts.jsonl"
        self._manual_write_marker = directory / "written-by-hand"
        self._user_code = directory / "code"
        self._began = time.monotonic()
        self._changing = threading.Lock()

    def resume(self) -> None:
        """Restart the protocol from the saved provision and journal. Does nothing if the replica was never provisioned.

        Raises `ProvisionCorrupt` or `JournalCorrupt` for a damaged file, and `BadProvision` if the provision names a
        class that no longer exists.
        """
        with self._changing:
            try:
                saved = self._provision_file.read_bytes()
            except FileNotFoundError:
                return
            try:
                content = json.loads(saved)
                incarnation = int(content["incarnation"]) + 1
                provision = Provision.model_validate(content["provision"])
            except (ValueError, KeyError, TypeError) as error:
                raise ProvisionCorrupt(
                    f"{self._provision_file}: the file is damaged: provision the replica again in an empty directory"
                ) from error
            resolved = ResolvedProvision(self.id, provision)
            self._save(provision, incarnation)
            self._run(resolved, incarnation)

    def provision(self, provision: Provision) -> None:
        """Erase the journal and start the given configuration. If it is invalid, raises `BadProvision` and changes
        nothing.
        """
        self._forget_user_code()
        resolved = ResolvedProvision(self.id, provision)
        with self._changing:
            before = self.running
            self._stop()
            if before is None or before.provision.run != provision.run:
                self._action_log_file.unlink(missing_ok=True)
                self.message_log.remove()
            elif provision.acts:
                action_log = ActionLog(self._action_log_file)
                action_log.note("newcomer" if provision.newcomer else "wiped", True)
                action_log.close()
            remove_file(self._provision_file)
            self._manual_write_marker.unlink(missing_ok=True)
            Journal.create(self._journal_file).close()
            self._save(provision, 1)
            self._clock = SkewableClock()
            self._run(resolved, 1)

    def _forget_user_code(self) -> None:
        """Make the next import read the modules that the harness copies into a container before each run."""
        for name, module in list(sys.modules.items()):
            if (getattr(module, "__file__", None) or "").startswith(f"{self._user_code}/"):
                del sys.modules[name]
        importlib.invalidate_caches()

    def note_manual_operation(self, f: str, outcome: str) -> None:
        """Remember whether a `/kv/KEY` request may have written a value. The harness does not erase such data."""
        if f == "write" and outcome != "fail":
            self._manual_write_marker.touch()

    def set_clock(self, offset_seconds: float, rate: float) -> None:
        """Skew the replica's clock. Raises `ValueError` for a rate that isn't above 0."""
        with self._changing:
            self._clock.set(offset_seconds, rate)
            if self.running is not None:
                if self.running.runtime.action_log is not None:
                    self.running.runtime.action_log.note("clock", [bool(offset_seconds), rate])
                self.running.runtime.wake()

    def ping(self, peer: str, timeout_seconds: float) -> PingResult:
        """Ping a peer over this replica's own link to it. Raises `KeyError` if there is no such peer."""
        peers = self.running.provision.peers if self.running else {}
        return ping(peers[peer], timeout_seconds)

    def stop(self) -> None:
        """Stop the protocol. The next start of the process resumes it."""
        with self._changing:
            self._stop()
            self.message_log.close()

    def status(self) -> dict[str, Any]:
        """Return the body of `GET /status`. Raises `Busy` if a handler is blocking the protocol."""
        running = self.running
        status: dict[str, Any] = dict.fromkeys(
            ("run", "protocol", "machine", "role", "leader", "term", "log_index", "commit_index", "digest", "details")
        )
        host: dict[str, Any] = {
            "uptime_seconds": round(time.monotonic() - self._began, 3),
            "clock": {"offset_seconds": self._clock.offset_seconds, "rate": self._clock.rate},
            "clock_seconds": self._clock.now(),
            "has_manual_writes": self._manual_write_marker.exists(),
        }
        if running is not None:
            provision, runtime, _ = running
            status |= {"run": provision.run, "protocol": provision.protocol, "machine": provision.machine}
            status |= {"details": {}} | runtime.protocol_status()
            host |= runtime.host_status()
        return {"id": self.id, **status, "host": host}

    def _save(self, provision: Provision, incarnation: int) -> None:
        content = {"incarnation": incarnation, "provision": provision.model_dump(mode="json")}
        replace_file(self._provision_file, json.dumps(content, indent=1).encode())

    def _run(self, resolved: ResolvedProvision, incarnation: int) -> None:
        provision = resolved.provision
        journal, records = Journal.open(self._journal_file)
        if journal.truncated_bytes:
            log.warning(
                "truncated the last %d bytes of the journal: a partial write that was never acknowledged",
                journal.truncated_bytes,
            )
        links = {
            peer: Sender(provision.run, self.id, peer, address, self.token, on_send=self.message_log.add_sent)
            for peer, address in provision.peers.items()
        }
        machine = resolved.machine()
        runtime = Runtime(
            self.id,
            resolved.protocol,
            resolved.options,
            machine,
            journal=journal,
            links=links,
            clock=self._clock,
            rng=rng_for_incarnation(provision.seed, self.id, incarnation),
            action_log=ActionLog(self._action_log_file) if provision.acts else None,
            crash=self._crash,
            parts=provision.parts,
            is_newcomer=provision.newcomer,
        )
        runtime.start(records)
        self.running = RunningParts(provision, runtime, machine)
        log.info(
            "runs %s%s with machine %s, run %s, incarnation %d, %d records in its journal",
            provision.protocol,
            f" with bugs {', '.join(provision.bugs)}" if provision.bugs else "",
            provision.machine,
            provision.run,
            incarnation,
            len(records),
        )

    def _stop(self) -> None:
        running, self.running = self.running, None
        if running is not None:
            running.runtime.stop()


def _check_class(candidate: Any, kind: type[Any], name: str) -> Any:
    if not (isinstance(candidate, type) and issubclass(candidate, kind)):
        raise BadProvision(f"{name!r} is not a {kind.__name__.lower()}")
    return candidate


def _join(names: Iterable[str]) -> str:
    return ", ".join(names) or "none"


def first_problem(error: ValidationError) -> str:
    """Format the first error of a pydantic validation, such as `heartbeat: Extra inputs are not permitted`."""
    problem = error.errors(include_url=False, include_context=False, include_input=False)[0]
    location = ".".join(str(part) for part in problem["loc"])
    message = re.sub(r"\s+", " ", problem["msg"])
    return f"{location}: {message}" if location else message
