"""A user-space network. This process forwards every packet between the members of a cluster (replicas, clients,
harness).

    n1  [eth0]---+                        each member has its own network namespace, with a TUN device that ends here
    n2  [eth0]---+--- this process
    client [eth0]+

A system under test needs no proxy settings, and cannot bypass this process by advertising its address. The kernel needs
neither netem nor nftables. An unprivileged user can run it, in which case the namespaces belong to a user namespace.

Each rule applies to a directed link, which covers all TCP connections that the link's source has opened to its target.
UDP packets belong to the link from their sender to their receiver.

This file runs as a script, imports only the standard library and its neighbors, and exits when its standard input is
closed. Its arguments are:

    {"n1": "10.77.0.1", ...}    the address of each member
    stay                        keep running after standard input is closed
    forwarder=5                 the descriptor of a socket to `forward.py`, if the replicas run elsewhere

When the network is up, the process prints `{"namespaces": {"n1": 7}}`, which means that `/proc/<pid>/fd/7` is the
namespace of n1. Each input line is then a request, and gets a response line with the same `id`:

    {"id": 1, "rules": {"n1->n2": {"requests": ...}}}         replace all rules; `requests` and `responses` have the fields
                                                              of `Condition` and `PacketFaults`, and `losses` has the
                                                              share of lost responses by mode; `late` has that of held requests
    {"id": 2, "ping": ["n1", "n2", 0.5]}                      connect from n1 to n2, and wait up to 0.5 s for an echo
    {"id": 3, "probe": ["n1", "n2", 100, 0.2, false]}         send 100 probe messages, which may be delayed by 0.2 s
    {"id": 4, "counts": true}                                 count the affected packets by link and effect, and the
                                                              client's data packets by destination
    {"id": 5, "socket": "client"}                             open a TCP socket in the namespace of `client`; instead of a
                                                              response line, the socket and the id (8 bytes) are sent over
                                                              standard input, which must be a Unix socket
    {"id": 6, "watch": {...}}, "exchanges" or "release"       list exchanges, and hold some back (`ExchangeWatch`)
    {"id": 7, "details": true}                                list the whole statements, and the omitted polls
    {"id": 8, "follow": true}                                 from now on, read all connections, also between watches
    {"id": 9, "refusals": true}                               list the links with new refused connections, while watching
    {"id": 10, "record": true}                                from now on, keep the latest packets (`packet_log.py`)
    {"id": 11, "save": "/tmp/packets"}                        write these packets to a new file
    {"id": 12, "used": true}                                  list the links with packets since the last such request
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import heapq
import itertools
import json
import os
import random
import select
import socket
import struct
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

if TYPE_CHECKING or __package__:
    from rashomon.harness.clusters.executables import exchanges, late_requests, packet_log
else:
    sys.path.append(str(Path(__file__).parent))
    import exchanges
    import late_requests
    import packet_log

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
MTU = 65_000
"""The MTU of the virtual devices. It is large because the cost of forwarding is per packet."""
ECHO_PORT = packet_log.ECHO_PORT
_ECHO = struct.pack("!H", ECHO_PORT)
_CLIENT = "client"
_PING = b"p" * 60
_PROBE_SECONDS = 0.2  # extra time for a probe message on a busy machine

_TCP, _UDP = packet_log.TCP, packet_log.UDP
_FIN, _SYN, _RST, _ACK = packet_log.FIN, packet_log.SYN, packet_log.RST, packet_log.ACK
_PASSED = packet_log.SENT | packet_log.DELIVERED
_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
_SIOCSIFFLAGS, _SIOCSIFADDR, _SIOCSIFNETMASK, _SIOCSIFMTU = 0x8914, 0x8916, 0x891C, 0x8922
_IFF_UP = 0x1
_BATCH = 64  # maximum packets read from one member before serving the next member
_MAX_EVENTS = 40  # the default makes each poll allocate 12 kB
_MAX_CONNECTIONS = 500_000
_MAX_BACKLOG_SECONDS = 1.0  # queue limit of a bandwidth-limited link; further packets are dropped

Address = bytes
LinkAddresses = tuple[Address, Address]
"""The addresses of a link's source and target."""
Rule = dict[str, Any]


class PacketForwarder:
    """Forwards packets between the network members, and applies each link's rule to them."""

    mtu = MTU

    def __init__(self, addresses: dict[str, str], forwarder: int | None = None) -> None:
        self.forwarder = None if forwarder is None else socket.socket(fileno=forwarder)
        self.names = {socket.inet_aton(address): name for name, address in addresses.items()}
        self.addresses = {name: address for address, name in self.names.items()}
        self.read_packet: Callable[[int, int], bytes] = os.read
        self.write_packet: Callable[[int, bytes], int] = os.write
        """The functions that read and write a device. A subclass replaces them to translate addresses."""
        self.epoll = select.epoll()
        self.handlers: dict[int, Callable[[], object]] = {}
        """The function to call for each file descriptor when it becomes readable or writable."""
        self.namespaces: dict[str, int] = {}
        self.devices: dict[Address, int] = {}
        self.client_device: int | None = None
        self.rules: dict[LinkAddresses, Rule] = {}
        self.upstreams: dict[bytes, Address] = {}
        """The member behind each proxy, by the proxy's address and port."""
        self.relayed_links: set[LinkAddresses] = set()
        """The links from those proxies to their members."""
        self.free_at: dict[tuple[Address, Address, bool], float] = {}
        """For each direction of a bandwidth-limited link, the time at which all its queued packets will have been sent.
        The key is `(source, target, is_response)`.
        """
        self.opened: dict[bytes, None] = {}
        """The known TCP connections, oldest first. A key holds both addresses and both ports, with the connecting side
        first.
        """
        self.counts: Counter[str] = Counter()
        """The number of affected packets by link and effect, such as `n1->n2 lost`. Pings and probe messages are not
        counted.
        """
        self.used_links: set[LinkAddresses] = set()
        self.requests: Counter[Address] = Counter()
        """The number of data packets that the client has sent to each address. This is an upper bound on the number of
        requests.
        """
        self.refusals: set[LinkAddresses] = set()
        """The links whose target has refused a connection."""
        self.is_measurement = False
        """Whether the packet being forwarded belongs to a ping or a probe."""
        self.probe_ports: set[bytes] = set()
        self.pings: dict[tuple[str, int], bool] = {}
        """For the source address of each ping in progress, whether its request has arrived."""
        self.reset_requests: Counter[LinkAddresses] = Counter()
        self.timers: list[tuple[float, int, Callable[[], None]]] = []
        self.numbers = itertools.count()
        self.log: packet_log.PacketLog | None = None
        self.tracker = exchanges.ExchangeTracker(self.deliver, self.reset_both_ends, self.call_at, self.counts)
        self.late = late_requests.LateRequests(self.deliver, self.reset_sender, self.call_at, self.counts)

    # Setup

    def create(self) -> None:
        """Create a network namespace with one device for each member. This process remains in the last namespace."""
        for address, name in self.names.items():
            self.create_namespace(name, address)
        if self.forwarder:
            # `forward.py` never writes to this socket, so the socket becomes readable only when that process has
            # exited.
            self.watch(self.forwarder.fileno(), lambda: os._exit(1))

    def create_namespace(self, name: str, address: Address) -> None:
        _unshare(CLONE_NEWNET)
        self.namespaces[name] = os.open("/proc/self/ns/net", os.O_RDONLY)
        device = self.devices[address] = open_device(socket.inet_ntoa(address), mtu=self.mtu)
        if name == _CLIENT:
            self.client_device = device
        self.watch(device, partial(self.forward_from, device))
        listener = socket.create_server(("0.0.0.0", ECHO_PORT), backlog=256)
        listener.setblocking(False)
        self.watch(listener.fileno(), partial(self.echo, listener))

    def watch(self, descriptor: int, handler: Callable[[], object], events: int = 0) -> None:
        self.handlers[descriptor] = handler
        self.epoll.register(descriptor, events or select.EPOLLIN)  # not a default value, since macOS lacks the name

    def unwatch(self, descriptor: int) -> None:
        del self.handlers[descriptor]
        self.epoll.unregister(descriptor)

    # Packets

    def forward_from(self, device: int) -> bool:
        """Forward one packet, and return whether there was one. Looking for a second packet would mostly be in vain."""
        try:
            packet = self.read_packet(device, 65_536)
        except BlockingIOError:
            return False
        source, destination = packet[12:16], packet[16:20]
        target = self.devices.get(destination)
        if target is None or packet[0] >> 4 != 4:
            return True  # IPv6, or an unknown address
        self.used_links.add((source, destination))
        start = (packet[0] & 15) * 4
        if device == self.client_device and self.is_request(packet, start):
            self.requests[destination] += 1
        if packet[9] == _TCP and packet[start + 13] & (_SYN | _ACK) == _SYN:
            self.open_connection(packet[12:20], packet[start : start + 4])
            if self.forwarder:
                self.open_port(destination, packet[start + 2 : start + 4], self.forwarder)
        has_rule = self.rules and ((source, destination) in self.rules or (destination, source) in self.rules)
        is_followed = self.tracker.recorder or self.tracker.follows_always or self.late.packets_by_connection
        is_examined = has_rule or self.upstreams or is_followed
        if self.log:
            self.log.add(time.monotonic_ns(), packet_log.SENT if is_examined else _PASSED, packet)
        if is_examined:
            self.forward_by_rules(packet, start, target)
            return True
        try:  # noqa: SIM105 (`suppress` is slow)
            self.write_packet(target, packet)
        except OSError:  # as in `self.write`
            pass
        return True

    def forward_waiting_packets(self) -> None:
        for device in self.devices.values():
            for _ in range(_BATCH):
                if not self.forward_from(device):
                    break

    def is_request(self, packet: bytes, start: int) -> bool:
        """Return whether a packet from the client may contain a request, that is, it carries data and is not a ping or
        a probe.
        """
        port = packet[start + 2 : start + 4]
        if packet[9] == _TCP:
            return port != _ECHO and _has_data(packet, start)
        return packet[9] == _UDP and port not in self.probe_ports

    def open_connection(self, addresses: bytes, ports: bytes) -> None:
        self.opened.pop(_reversed(addresses, ports), None)
        self.opened[addresses + ports] = None
        if len(self.opened) > _MAX_CONNECTIONS:
            del self.opened[next(iter(self.opened))]

    def open_port(self, target: Address, port: bytes, forwarder: socket.socket) -> None:
        """Listen on a port of a replica that runs elsewhere, and pass the listening socket to `forward.py`."""
        name, number = self.names[target], int.from_bytes(port)
        set_namespace(self.namespaces[name])
        # This fails, and nothing is sent, if the port is already open.
        with suppress(OSError), socket.create_server(("0.0.0.0", number), backlog=256) as listener:
            socket.send_fds(forwarder, [f"{name} {number}".encode()], [listener.fileno()])

    def forward_by_rules(self, packet: bytes, start: int, target: int) -> None:
        addresses, ports = packet[12:20], packet[start : start + 4]
        is_response = _reversed(addresses, ports) in self.opened
        link = (addresses[4:], addresses[:4]) if is_response else (addresses[:4], addresses[4:])
        if is_response and packet[9] == _TCP and packet[start + 13] & _RST and not any(packet[start + 4 : start + 8]):
            self.refusals.add(link)  # a closed port answers with the sequence number 0 (RFC 9293, section 3.10.7.1)
        if link in self.relayed_links and link not in self.rules:  # the connection to the proxy stands for both
            self.write(target, packet)
            return
        if upstream := self.upstreams.get(link[1] + (ports[:2] if is_response else ports[2:])):
            self.used_links.add((link[0], upstream))
            link = max((link[0], upstream), link, key=self.severity)
        rule = self.rules.get(link)
        is_probe = packet[9] == _UDP and ports[2:] in self.probe_ports
        self.is_measurement = is_probe or _ECHO in (ports[:2], ports[2:])
        key = _reversed(addresses, ports) if is_response else addresses + ports
        if packet[9] == _TCP and self.withholds(key, link, is_response, packet):
            return
        if rule is None:
            self.write(target, packet)
            return
        rule = rule["responses" if is_response else "requests"]
        if not is_probe and not self.apply_mode(packet, start, link, is_response, rule):
            return
        due = 0.0 if is_probe else self.apply_delays(packet, start, link, is_response, rule)
        if due is None or (due := self.apply_packet_faults(packet, target, link, due, rule)) is None:
            return
        if due:
            self.count(link, "delayed")
            self.call_at(due, lambda: self.write(target, packet))
        else:
            self.write(target, packet)

    def withholds(self, key: bytes, link: LinkAddresses, is_response: bool, packet: bytes) -> bool:
        """Return whether a TCP packet belongs to a message that is held back, or to a lost response."""
        rule = self.rules.get(link)
        losses, late = (rule["losses"], rule["late"]) if rule else ({}, {})
        if self.is_measurement:
            losses = late | losses  # a ping loses its response, but is never held
        elif late or self.late.packets_by_connection:
            is_request = not is_response and bool(exchanges.payload(packet))
            if self.late.withholds(key, self.link_name(link), packet, is_request, late):
                return True
        if not (losses or self.tracker.recorder or self.tracker.follows_always):
            return False
        part: exchanges.Part = "response" if is_response else "request"
        name = self.link_name(link)
        return self.tracker.withholds(key, name, part, packet, losses, is_measurement=self.is_measurement)

    def severity(self, link: LinkAddresses) -> tuple[bool, bool]:
        """Rank the two links of a connection to a proxy: a link that is cut comes first, and then one with another fault."""
        rule = self.rules.get(link)
        modes = {rule["requests"]["mode"], rule["responses"]["mode"]} if rule else set()
        return not modes.isdisjoint(("drop", "refuse")), rule is not None

    def apply_packet_faults(
        self, packet: bytes, target: int, link: LinkAddresses, due: float, rule: Rule
    ) -> float | None:
        """Lose, duplicate or delay a packet at random. `due` and the result are as the result of `apply_delays`."""
        if random.random() < rule["lost"]:
            self.count(link, "lost")
            return None
        late_seconds = float(rule["late_ms"] / 1000)
        if random.random() < rule["late"]:
            due = max(due, time.monotonic()) + random.random() * late_seconds
        if random.random() < rule["duplicated"]:
            self.count(link, "duplicated")
            copy_due = max(due, time.monotonic()) + random.random() * late_seconds
            self.call_at(copy_due, lambda: self.write(target, packet))
        return due

    def apply_mode(self, packet: bytes, start: int, link: LinkAddresses, is_response: bool, rule: Rule) -> bool:
        """Drop a packet, or refuse or reset its connection, if the rule says so. Returns whether the packet passes."""
        mode = rule["mode"]
        if mode == "drop" and rule["streams"] != "both" and _is_acknowledgment(packet, start):
            return True
        if mode == "drop" or (mode in ("refuse", "reset") and packet[9] != _TCP):
            self.count(link, "lost")
            return False
        if mode == "refuse":
            self.count(link, "reset")
            if not packet[start + 13] & _RST:
                self.reset_sender(packet)
            return False
        is_trigger = mode == "reset" and _has_data(packet, start) and (rule["resets_any_data"] or not is_response)
        if is_trigger and random.random() < rule["share"]:
            return self.reset_connection(packet, link, is_response)
        return True

    def apply_delays(
        self, packet: bytes, start: int, link: LinkAddresses, is_response: bool, rule: Rule
    ) -> float | None:
        """Apply the bandwidth limit and then the latency to a packet.

        Returns the time at which to deliver the packet, 0 to deliver it immediately, or None if the queue is full.
        """
        now = time.monotonic()
        due = 0.0
        if rate := rule["rate_bytes_per_second"]:
            free_at = max(self.free_at.get((*link, is_response), 0.0), now)
            if free_at > now + _MAX_BACKLOG_SECONDS:
                self.count(link, "lost")
                return None
            due = self.free_at[(*link, is_response)] = free_at + len(packet) / rate
        # A ping measures one round trip, without the handshake.
        is_handshake = self.is_measurement and packet[9] == _TCP and not _has_data(packet, start)
        if rule["latency_ms"] and not is_handshake:
            due = max(due, now) + rule["latency_ms"] / 1000
        return due

    def reset_connection(self, packet: bytes, link: LinkAddresses, is_response: bool) -> bool:
        """Reset the connection of a packet, and return whether the packet passes. Every second request does, so that half
        of the affected operations take effect.
        """
        self.count(link, "reset")
        if not is_response and not self.is_measurement:
            self.reset_requests[link] += 1
            if self.reset_requests[link] % 2:
                self.reset_sender(packet)
                return True
        self.reset_both_ends(packet)
        return False

    def write(self, device: int, packet: bytes) -> None:
        if self.log:
            self.log.add_delivery(time.monotonic_ns(), packet)
        with suppress(OSError):  # the device's queue is full: the packet is lost, as on any network
            self.write_packet(device, packet)

    def deliver(self, packet: bytes) -> None:
        self.write(self.devices[packet[16:20]], packet)

    def reset_both_ends(self, packet: bytes) -> None:
        self.deliver(_reset(packet, forward=True))
        self.reset_sender(packet)

    def reset_sender(self, packet: bytes) -> None:
        self.deliver(_reset(packet))

    def link_name(self, link: LinkAddresses) -> str:
        return f"{self.names[link[0]]}->{self.names[link[1]]}"

    def call_at(self, due: float, action: Callable[[], None]) -> None:
        heapq.heappush(self.timers, (due, next(self.numbers), action))

    def count(self, link: LinkAddresses, effect: str) -> None:
        if not self.is_measurement:
            self.counts[f"{self.link_name(link)} {effect}"] += 1

    # Pings

    def open_socket(self, member: str, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        """Return a new socket in the namespace of this member."""
        set_namespace(self.namespaces[member])
        return socket.socket(socket.AF_INET, kind)

    def echo(self, listener: socket.socket) -> None:
        """Accept a connection, echo the first data that arrives on it, and close it."""
        try:
            connection, source = listener.accept()
        except OSError:
            return
        connection.setblocking(False)

        def respond() -> None:
            self.unwatch(connection.fileno())
            with suppress(OSError):
                request = connection.recv(4096)
                if request and source in self.pings:
                    self.pings[source] = True
                connection.send(request)
            connection.close()

        self.watch(connection.fileno(), respond)

    def ping(self, done: Callable[..., None], source: str, target: str, timeout_seconds: float) -> None:
        """Connect from `source` to `target` and wait for an echo. Calls `done` with the fields of a `Ping`."""
        began = time.monotonic()
        connection = self.open_socket(source)
        connection.setblocking(False)
        is_over = False

        def finish(outcome: str) -> None:
            nonlocal is_over
            if not is_over:
                is_over = True
                self.unwatch(connection.fileno())
                connection.close()
                done(outcome=outcome, seconds=time.monotonic() - began, request_arrived=self.pings.pop(address, False))

        def proceed() -> None:
            code = connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
            if code:
                finish("refused" if code == errno.ECONNREFUSED else "closed")
                return
            try:
                connection.send(_PING)
            except OSError:
                finish("closed")
                return
            self.handlers[connection.fileno()] = read
            self.epoll.modify(connection.fileno(), select.EPOLLIN)

        def read() -> None:
            try:
                finish("ok" if connection.recv(4096) else "closed")
            except OSError:
                finish("closed")

        connection.connect_ex((socket.inet_ntoa(self.addresses[target]), ECHO_PORT))
        address = connection.getsockname()
        self.pings[address] = False
        self.watch(connection.fileno(), proceed, select.EPOLLOUT)
        self.call_at(began + timeout_seconds, lambda: finish("timeout"))

    def probe(
        self,
        done: Callable[..., None],
        source: str,
        target: str,
        messages: int,
        late_seconds: float,
        as_responses: bool,
    ) -> None:
        """Send one UDP probe message per millisecond from `source` to `target`, and count the lost, duplicated and late
        messages.

        The link's mode does not affect probe messages. A message is late if a later message has overtaken it. With
        `as_responses`, the messages count as responses on the link from `target` to `source`.
        """
        receiver = self.open_socket(target, socket.SOCK_DGRAM)
        receiver.setblocking(False)
        receiver.bind(("0.0.0.0", 0))
        port = receiver.getsockname()[1]
        sender = self.open_socket(source, socket.SOCK_DGRAM)
        sender.connect((socket.inet_ntoa(self.addresses[target]), port))
        arrived: list[int] = []
        self.probe_ports.add(struct.pack("!H", port))
        sender_host, sender_port = sender.getsockname()
        reverse = self.addresses[target] + socket.inet_aton(sender_host) + struct.pack("!HH", port, sender_port)
        if as_responses:
            self.opened[reverse] = None

        def receive() -> None:
            with suppress(BlockingIOError):
                while True:
                    arrived.append(int(receiver.recv(64).removeprefix(packet_log.PROBE_PREFIX)))

        def send(number: int) -> None:
            if number < messages:
                with suppress(OSError):
                    sender.send(packet_log.PROBE_PREFIX + b"%d" % number)
                self.call_at(time.monotonic() + 0.001, lambda: send(number + 1))
            else:
                self.call_at(time.monotonic() + late_seconds + _PROBE_SECONDS, finish)

        def finish() -> None:
            receive()
            self.unwatch(receiver.fileno())
            self.probe_ports.discard(struct.pack("!H", port))
            self.opened.pop(reverse, None)
            receiver.close()
            sender.close()
            first = list(dict.fromkeys(arrived))
            late = sum(number < newest for number, newest in zip(first, itertools.accumulate(first, max), strict=True))
            duplicated = len(arrived) - len(first)
            done(counts={"sent": messages, "lost": messages - len(first), "duplicated": duplicated, "late": late})

        self.watch(receiver.fileno(), receive)
        send(0)

    # Requests

    def serve(self) -> NoReturn:
        """Forward packets and handle requests until standard input is closed."""
        pending = b""

        def read_requests() -> None:
            nonlocal pending
            data = os.read(0, 65_536)
            if not data:
                if "stay" not in sys.argv[2:]:
                    os._exit(0)
                self.unwatch(0)
            *lines, pending = (pending + data).split(b"\n")
            self.forward_waiting_packets()  # a request must not overtake them
            for line in lines:
                self.handle_request(json.loads(line))

        self.watch(0, read_requests)
        print(json.dumps({"namespaces": self.namespaces}), flush=True)
        while True:
            wait_seconds = max(0.0, self.timers[0][0] - time.monotonic()) if self.timers else -1
            for descriptor, _ in self.epoll.poll(wait_seconds, _MAX_EVENTS):
                if handler := self.handlers.get(descriptor):
                    handler()
            while self.timers and self.timers[0][0] <= time.monotonic():
                heapq.heappop(self.timers)[2]()

    def send_socket(self, member: str, number: int) -> None:
        """Create a socket in the network namespace of `member`, and pass it to the harness. The socket stays in that
        namespace, so the harness can use it to connect as `member`.
        """
        with self.open_socket(member) as new_socket, socket.socket(fileno=os.dup(0)) as receiver:
            socket.send_fds(receiver, [struct.pack("!Q", number)], [new_socket.fileno()])

    def save_log(self, path: Path) -> dict[str, Any]:
        """Write the recorded packets to a file, and return the fields of the response."""
        log = self.log or packet_log.PacketLog()
        try:
            with path.open("xb") as file:
                file.writelines(log.blocks())
        except OSError as error:
            return {"error": error.strerror}
        names = {socket.inet_ntoa(address): name for address, name in self.names.items()}
        return {"names": names, "is_complete": log.is_complete}

    def replace_rules(self, rule_by_name: dict[str, Rule]) -> None:
        """Replace all rules. Queues and hanging connections remain as long as the fault that caused them."""
        for source, target, is_response in list(self.free_at):
            stream = "responses" if is_response else "requests"
            rate = self.rules[source, target][stream]["rate_bytes_per_second"]
            new_rule = rule_by_name.get(self.link_name((source, target)))
            if new_rule is None or new_rule[stream]["rate_bytes_per_second"] != rate:
                del self.free_at[source, target, is_response]
        self.rules.clear()
        cut = set()
        for name, rule in rule_by_name.items():
            source_name, _, target_name = name.partition("->")
            self.rules[self.addresses[source_name], self.addresses[target_name]] = rule
            if rule["losses"] or "drop" in (rule["requests"]["mode"], rule["responses"]["mode"]):
                cut.add(name)
        self.late.release([name for name, rule in rule_by_name.items() if rule["late"]])
        if not self.tracker.recorder:
            self.tracker.keep_only(lambda connection: connection.hangs and connection.link in cut)

    def handle_request(self, request: dict[str, Any]) -> None:
        def reply(**content: Any) -> None:
            print(json.dumps({"id": request["id"], **content}), flush=True)

        if "rules" in request:
            self.replace_rules(request["rules"])
            reply()
        elif "ping" in request:
            self.ping(reply, *request["ping"])
        elif "probe" in request:
            self.probe(reply, *request["probe"])
        elif request.keys() & {"follow", "watch", "exchanges", "details", "release"}:
            reply(**self.tracker.respond(request))
        elif "refusals" in request:
            reply(refusals=list(map(self.link_name, self.refusals)))
            self.refusals.clear()
        elif "record" in request:
            self.log = packet_log.PacketLog()
            reply()
        elif "save" in request:
            reply(**self.save_log(Path(request["save"])))
        elif "used" in request:
            reply(used=[[self.names[end] for end in link] for link in self.used_links if link[0] in self.names])
            self.used_links.clear()
        elif "socket" in request:
            self.send_socket(request["socket"], request["id"])
        else:
            requests: Counter[str] = Counter()
            for address, packets in self.requests.items():
                requests[self.names[address]] += packets
            reply(counts=self.counts, requests=requests)


def _reversed(addresses: bytes, ports: bytes) -> bytes:
    return addresses[4:] + addresses[:4] + ports[2:] + ports[:2]


def _has_data(packet: bytes, start: int) -> bool:
    """Return whether a TCP packet carries data. Its TCP header begins at `start`."""
    return len(packet) > start + (packet[start + 12] >> 4) * 4


def _is_acknowledgment(packet: bytes, start: int) -> bool:
    """Return whether a TCP packet only acknowledges or rejects what the other side has sent."""
    if packet[9] != _TCP or _has_data(packet, start):
        return False
    flags = packet[start + 13]
    return bool(flags & (_ACK | _RST)) and not flags & _FIN


def _reset(packet: bytes, forward: bool = False) -> bytes:
    """Return a TCP reset packet (RFC 9293, 3.5.2) addressed to the sender of `packet`. With `forward`, the reset is
    addressed to the receiver instead, and takes the place of `packet`.
    """
    start = (packet[0] & 15) * 4
    addresses = packet[12:20]
    source_port, target_port, sequence, acknowledged = struct.unpack_from("!HHII", packet, start)
    if forward:
        reset = packet_log.tcp_packet(addresses, (source_port, target_port), sequence, acknowledged, _RST, window=0)
    else:
        is_first = bool(packet[start + 13] & _SYN)
        addresses = addresses[4:] + addresses[:4]
        after = sequence + len(exchanges.payload(packet)) + is_first
        ports = target_port, source_port
        reset = packet_log.tcp_packet(addresses, ports, 0 if is_first else acknowledged, after, _RST | _ACK, window=0)
    checksum = _checksum(addresses + struct.pack("!HH", _TCP, 20) + reset[20:])
    return reset[:10] + _checksum(reset[:20]) + reset[12:36] + checksum + reset[38:]


def _checksum(data: bytes) -> bytes:
    """Return the Internet checksum (RFC 1071) of `data`, whose length must be even."""
    return (-int.from_bytes(data) % 0xFFFF).to_bytes(2)  # a one's complement sum is a sum modulo 0xFFFF


# Namespaces and devices

_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, action: str) -> None:
    if result:
        code = ctypes.get_errno()
        raise OSError(code, f"{action}: {os.strerror(code)}")


def _unshare(flags: int) -> None:
    _check(_libc.unshare(flags), "cannot create a namespace")


def set_namespace(descriptor: int) -> None:
    _check(_libc.setns(descriptor, CLONE_NEWNET), "cannot enter a network namespace")


def _become_root_of_own_namespace() -> None:
    """Become root in a new user namespace, which allows an unprivileged user to create network namespaces."""
    user, group = os.geteuid(), os.getegid()
    _unshare(CLONE_NEWUSER)
    for name, text in (("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1")):
        Path(f"/proc/self/{name}").write_text(text, "ascii")


def open_device(address: str, name: bytes = b"eth0", netmask: str = "255.255.255.0", mtu: int = MTU) -> int:
    """Create a TUN device in the current network namespace, and return the descriptor for reading and writing its packets."""
    try:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    except OSError as error:
        raise OSError(error.errno, f"cannot open /dev/net/tun: {error.strerror}") from error
    fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", name, _IFF_TUN | _IFF_NO_PI))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:

        def configure(device: bytes, request: int, layout: str, *values: Any) -> None:
            fcntl.ioctl(control, request, struct.pack(f"16s{layout}", device, *values).ljust(40, b"\0"))

        configure(b"lo", _SIOCSIFFLAGS, "H", _IFF_UP)
        configure(name, _SIOCSIFADDR, "HH4s", socket.AF_INET, 0, socket.inet_aton(address))
        configure(name, _SIOCSIFNETMASK, "HH4s", socket.AF_INET, 0, socket.inet_aton(netmask))
        configure(name, _SIOCSIFMTU, "i", mtu)
        configure(name, _SIOCSIFFLAGS, "H", _IFF_UP)
    return device


def run(network: PacketForwarder) -> NoReturn:
    """Create the network, and serve until standard input ends."""
    try:
        # Root can create network namespaces anyway, and so can the user in the runner container, who has capabilities.
        if os.geteuid() != 0 and _libc.unshare(CLONE_NEWNET) != 0:
            _become_root_of_own_namespace()
        network.create()
    except OSError as error:
        sys.exit(error.strerror or str(error))
    network.serve()


def main() -> None:
    options = dict(option.partition("=")[::2] for option in sys.argv[2:])
    run(PacketForwarder(json.loads(sys.argv[1]), int(options["forwarder"]) if "forwarder" in options else None))


if __name__ == "__main__":
    main()
