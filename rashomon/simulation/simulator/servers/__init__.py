"""Runs the unmodified servers of a system description, and its unmodified client, in virtual time.

Each replica has a simulated machine, and so have the clients and the harness's status requests. All programs on these machines
run under the tracer of `simulation/virtual_time/`. The simulator's network carries their TCP segments, so partitions,
latency and traces work as they do for built-in protocols. The life cycle of replicas and scripts is that of a real cluster
(`clusters/`), which runs here on the simulator's clock.

Each module imports only modules that are listed below it.

    run          `simulate_servers`: the setup, the phases and the result
    cluster      the replicas, as faults see them
    statuses     polls the replicas' roles
    clients      the process that runs the user's client class
    host         starts, kills and pauses the programs of replicas, and runs scripts
    disks        the faults of a replica's disk, and the loss of its unsynced writes
    machine      one machine, which runs its programs when their sockets or timers are due
    environment  the variables and private directories of a machine
    tcp, udp     connections and datagrams
    stack        the addresses, ports and routes of a machine
"""
