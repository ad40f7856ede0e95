"""Drives the phases of a run: clients, the nemesis and final reads. The same code serves real and simulated clusters.

The path of an operation:

1. A workload, such as `workloads/register.py`, generates the operation from the seed, the client and a sequence number.
2. `workloads/client_process.py` records an `invoke` event, chooses a replica, and yields a request to send the
   operation.
3. The runtime delivers the request. For a real cluster, `engine/runtime.py` calls the system's client:
   `systems/builtin_replicas.py` for built-in replicas, or `systems/external_client.py` for a user's class, which runs in
   a separate process. For a simulated cluster, `simulation/simulator/runtime.py` schedules the request on the event
   loop.
4. A built-in replica receives the request in `node/app.py`, and `node/runtime.py` calls the protocol. The reply is held
   back until the journal is synced. `simulation/simulator/replica.py` gives the same guarantee.
5. The client process retries if that is safe, and records the outcome: `ok`, `fail` (the operation certainly had no
   effect) or `info` (unknown, as after a timeout).

The path of a fault:

1. `faults/schedule.py` chooses the next fault and its time from the seed. A fault can instead wait for a trigger event:
   a log line or a file change (`engine/watched_triggers.py`), a crash point (`engine/point_triggers.py`), or a step of
   a protocol (`simulation/simulator/triggers.py`).
2. `engine/nemesis.py` has `engine/injector.py` call the fault's `inject`. The fault claims a state for links, replicas,
   disks or clocks (`faults/claims.py`).
3. The cluster combines the claims on each target. A stronger link fault wins only for the data that it affects, and a
   kill outranks a pause. In `clusters/cluster.py`, the host kills and pauses replicas, and the network cuts links. For
   a power loss, `clusters/power.py` discards the writes that were not synced, with the undo log of
   `call_server/`. `simulation/simulator/cluster.py` is the simulated counterpart.
4. The fault's `verify` measures the effect, and the injector records this evidence in the history. Healing is verified
   too.

A fault that is injected by hand skips the schedule: `engine/live_cluster.py` calls the same injector on request. For
`rashomon fault`, it runs in a background process (`engine/controller.py`), because claims and child processes must
outlive a single command. `rashomon.cluster` uses it within an ordinary run, whose working phase executes a program's
requests (`engine/interactive.py`).
"""
