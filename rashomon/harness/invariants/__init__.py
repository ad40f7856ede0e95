"""Checks the invariants of a protocol against what its replicas write, send and reply.

invariants.py          `Invariants`, the public base class; it is the manual of the API
raft.py, paxos.py, ... the invariants of each built-in protocol, in a file with the protocol's name
declaration.py         finds the class that a protocol declares in `invariants_class`
monitor.py             passes the replicas' actions to the declared class, catches its errors, and checks every protocol
observations.py        compares what simulated replicas report about themselves, and collects all violations
recorded_actions.py    replays the action logs of real replicas through the monitor
"""
