"""Simulated runs: of built-in protocols, of programs that speak Maelstrom's protocol, and of servers in virtual time.

| subject | input | execution |
|---|---|---|
| built-in protocols | `harness/systems/builtin_replicas.py` | `simulator/`, `runs/simulated.py` |
| Maelstrom programs | `cli/maelstrom/`, `maelstrom/`, `workloads/` | `simulator/programs/`, `runs/programs.py` |
| servers in virtual time | `runs/servers.py` | `simulator/servers/`, `runs/servers.py` |

`node_processes/` is the interface between the simulator and a program's process, and implements it in real time.
`virtual_time/` runs an unmodified program on the simulator's clock. `virtual_time/calls/table.py` names the handler of
each system call, and `virtual_time/server/table.py` the further handlers for a server.

The path of a search:

1. `generate/` derives each run from its seed. Most runs notice which messages and journal records are rare, such as
   those of an election or a membership change, and inject a fault at such a step or delay that message. Their
   partitions can cut any links in either direction. Some outlast the protocol's longest `..._seconds` option, if
   `duration_seconds` leaves room for that.
2. `explore/` simulates and checks thousands of these runs in memory, and saves those with a finding.
   `explore/subject_kinds.py` has the steps that differ between the three subjects.
3. `shrink/` reduces a saved run to a minimal example.

`selftest/` runs this search on the seeded bugs. `generate/__init__.py` describes what a user can set.

Design decisions:

**Simulated runs check invariants as well as histories.** A second vote in one term is visible at once, whereas the lost
write that it permits needs several more coincidences. Built-in protocols name their invariants (`harness/invariants/`)
by module path, because `node/` must not import the harness.

**A program is a replica of the simulated cluster, with either clock.** The simulator's network carries the messages of
a program that speaks Maelstrom's protocol, so faults, evidence, traces and shrinking need no second implementation. In
real time, the event loop keeps pace with the machine's clock. `rashomon maelstrom` only translates its flags into a
campaign.

**Servers in virtual time use the code of real clusters.** Only the `Host` differs. Restarts, scripts, triggers and the
rule for rolling back a file are shared, and wait through `faults/timing.py`, which then runs the event loop. A fault
therefore has one meaning in both kinds of time, so real time can confirm a finding. A crash or a stall needs that
confirmation, because an inexact system call could cause either. The outcome is an event of the history, so a later
`check` gives the same verdict.
"""
