"""Runs programs that speak Maelstrom's protocol as the replicas of a simulated cluster.

A program reads messages from its standard input and writes messages to its standard output, one JSON object per line. The
simulator's network carries these messages, so faults, triggers and traces work as they do for built-in protocols.

Each module imports only modules that are listed below it.

    run           `ProgramSimulation`: creates the nodes that faults act on, runs the phases, and counts the messages
    planned_run   executes a failover plan, whose requests and faults follow the elections
    clients       turns operations into requests, and matches the responses
    router        sends each message over the link to its destination: a node, a service or a client
    node          hosts one program: its incarnations, its input and output, and its limits
    hosting       owns the event loop, the processes and the directories, for each clock
    clock_choice  chooses between virtual and real time
    transcript    everything that the programs print, and the first difference between two runs
    node_log      a node's standard error
    messages      parses and writes the lines of the protocol
    mistakes      the sentences for a program that breaks the protocol or a limit

Design decisions:

**The determinism of a program is checked, never assumed.** A program can read files and CPU state that the tracer does
not control. Its trace is therefore recorded during the run, and a run with a finding is executed again and compared
(`simulation/runs/programs.py`). A finding that does not repeat is kept, because its history really happened, but is not called
replayable.
"""
