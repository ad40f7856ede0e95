"""The built-in faults work on a cluster that consists of a user-defined host and a user-defined network."""

import signal
import socket
import subprocess
import time
from contextlib import suppress
from random import Random
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread

import pytest

from rashomon.common.fault_catalog import make_fault
from rashomon.faults.cluster import CLEAR, Mode, all_links
from rashomon.faults.context import FaultContext
from rashomon.harness.clusters.cluster import RealCluster, replica_names
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.clusters.process_ids import is_stopped
from rashomon.harness.systems.system import Place
from tests.support.dictionary import Dictionary
from tests.support.ports import free_port
from tests.support.waiting import wait_for

pytestmark = pytest.mark.long


class Programs(Host):
    def __init__(self):
        self.running = {}

    def start(self, place, system):
        self.running[place.replica] = subprocess.Popen(system.command(place))

    def kill(self, replica):
        with suppress(KeyError), self.running.pop(replica) as program:
            program.kill()

    def state(self, replica):
        program = self.running.get(replica)
        return "down" if program is None else "paused" if is_stopped(program.pid) else "up"

    def pause(self, replica):
        self.running[replica].send_signal(signal.SIGSTOP)
        wait_for(lambda: self.state(replica) == "paused")

    def resume(self, replica):
        self.running[replica].send_signal(signal.SIGCONT)

    def close(self):
        for replica in [*self.running]:
            self.kill(replica)


class Relays(ClusterNetwork):
    def __init__(self, replicas):
        self.ports = {replica: free_port() for replica in replicas}
        self.wanted = dict.fromkeys(all_links(replicas), CLEAR)
        self.relays = {link: self.relay(link) for link in self.wanted}

    def relay(self, link):
        """Start a server that carries one request of each connection."""

        class Relay(BaseRequestHandler):
            def handle(handler):
                request, condition = handler.request.recv(4096), self.wanted[link]
                time.sleep(condition.latency_ms / 500)  # there and back
                with suppress(OSError), socket.create_connection(("127.0.0.1", self.ports[link.target]), 5) as replica:
                    replica.sendall(b"" if condition.mode is Mode.DROP else request)
                    while response := replica.recv(4096):
                        handler.request.sendall(response)

        server = ThreadingTCPServer(("127.0.0.1", 0), Relay)
        server.daemon_threads = True
        Thread(target=server.serve_forever, args=(0.01,)).start()
        return server

    def close(self):
        for relay in self.relays.values():
            relay.shutdown()
            relay.server_close()

    def address(self, link):
        return f"127.0.0.1:{self.relays[link].server_address[1]}"

    def place(self, replica, peers):
        return Place(replica, "127.0.0.1", self.ports[replica], 0, peers=peers)

    def apply(self, changes):
        self.wanted.update(changes)

    def conditions(self):
        return dict(self.wanted)


def test_faults_are_injected_verified_and_healed():
    with RealCluster(Programs(), Relays(replica_names(3)), Dictionary(), 3) as cluster:
        context = FaultContext.for_cluster(cluster)
        for number, name in enumerate(["partition", "latency", "kill", "pause"]):
            fault = make_fault(name, {})
            injection = fault.inject(context, number, Random(number))
            assert fault.verify(context, injection).effective, name
            fault.heal(context, injection)
            assert fault.verify_healed(context, injection).effective, name
