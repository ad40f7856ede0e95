"""Real clusters: a host runs the replicas as processes or containers, and a network connects them.

Design decisions:

**The harness starts and restarts the containers of a Compose project.** Docker's restart policies would hide crashes
and race with faults, so `clusters/supervisor.py` applies them and `depends_on`. A container that is not a replica has a
name that works wherever a replica's name does (`faults/services.py`), but is not in `cluster.replicas`, so clients and
majorities ignore it.

**Connections that leave a Compose project are checked packet by packet.** A database's address can be in any file, and
on any port. The holder of each service's network, including that of a job, therefore routes such packets through
`clusters/executables/outside_guard.py`, which also reads a client's first message. A blocked connection can cause any
anomaly, so its run is not checked at all. Independently, triggers and restores first prove that the server runs in its
container, because an allowed host must not be restored either.
"""
