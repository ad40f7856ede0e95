"""The simulator runs protocols in one thread, on virtual time and a virtual network. A run repeats exactly from its
seed.

    from rashomon.simulation.simulator.run import simulate

    result = simulate(spec)             # the RunSpec alone determines what happens
    result.events                       # the history, as in history.jsonl
    result.invariant_violations         # violations inside the cluster, which clients may not notice

Each module imports only modules that are listed below it.

    run             `simulate`; for a protocol, also checks liveness after the faults are healed
    servers/        hosts the servers of a system description as the replicas, with sockets and files
    programs/       hosts programs that speak Maelstrom's protocol as the replicas, in place of a protocol
    simulation      the course of every run: setup, phases, and result
    recording       the history of a run
    triggers        injects a fault when a replica sends, receives or persists something
    runtime         resumes the tasks of the clients and the nemesis on virtual time
    cluster         creates a protocol's replicas; faults kill, pause and measure them through it
    base_cluster    the part of a cluster that protocols and programs share
    replica         hosts one protocol: mailbox, timers, syncs, and the effects of a crash
    isolated_copy   asks a copy of a replica how it would respond if it were cut off
    world           the parts that all replicas share: event loop, network, trace, and the invariant monitor
    network         delays, reorders, duplicates and loses messages
    disk, clock     a replica's journal, with partial writes; its clock, with offset and drift
    event_loop      virtual time and the queue of events

A message can be lost in these places:

    packet loss                             `VirtualNetwork._delivery` decides, and `_send_named` drops the message
    the link is cut or overloaded           `VirtualNetwork._queued_delay`, when the message is sent
    the link is cut while it is in flight   `VirtualNetwork._arrive` and `_arrive_named`
    the receiver is down, or its mailbox    `SimulatedReplica.receive_message`
      is full
    a replica is killed                     `SimulatedReplica.kill` discards its mailbox and the output that waits for a sync

Design decisions:

**A run measures which events are rare while it executes.** Triggers and delays prefer messages and records that their
replica has seldom seen lately (`simulation/simulator/rare_events.py`). A separate trial run would double the cost, and
would not show the recovery that the first fault starts. The counts belong to one run, so a run remains a function of its
seed.
"""
