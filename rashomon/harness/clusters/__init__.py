"""Real clusters: a host runs the replicas as processes or containers, and a network connects them.

`kinds.py` lists the hosts and networks of each kind of cluster. `recording.py` holds the recorded traffic, which
`clusters/executables/wire.py`, `simulation/simulator/servers/tcp.py` and `node/message_log.py` write.
`clusters/executables/outside_rules.py` decides which connections may leave a Compose project, and
`clusters/hosts/docker/outside_access.py` finds the other ways out: sockets, mounts and host networks.

Design decisions:

**The harness starts and restarts the containers of a Compose project.** Docker's restart policies would hide crashes
and race with faults, so `clusters/supervisor.py` applies them and `depends_on`. A container that is not a replica has a
name that works wherever a replica's name does (`faults/services.py`), but is not in `cluster.replicas`, so clients and
majorities ignore it.

**Connections that leave a Compose project are checked packet by packet.** A server's address can be in any file, and
even HTTP can change data. The holder of each service's network, including that of a job, therefore routes such packets through
`clusters/executables/outside_guard.py`, which lets only `outside_hosts` pass. A blocked connection can cause any
anomaly, so its run is not checked at all. Independently, triggers and restores first prove that the server runs in its
container, because an allowed host must not be restored either.

**Local clusters use network namespaces where the machine allows it.** A program then needs no configuration for
proxies, and faults can affect single packets. Compose projects use the same packet forwarder. Proxies are the fallback,
and also link the containers of the built-in protocols.
"""
