"""Runs start lines, which assume that they share one machine, as replicas that faults can separate.

cluster.py         puts the following parts together, and restarts replicas as their operator would
network.py         the shared `localhost`, with `harness/clusters/executables/shared_localhost.py`
host.py            the replicas' processes, and whether a restart starts the same server
order.py           starts the replicas and runs the steps, in the order of the lines
steps.py           lets a step act on the running replicas, with `executables/neighbors.py`
cleanups.py        finds the commands that the restart of a replica leaves out
servers.py         finds the process that listens, and whether a launcher has started it
data_paths.py      finds the paths at which the lines keep their data

`harness/systems/start_lines/` has the description of the lines, and `harness/clusters/private_views.py` their private files.

Design decisions:

**`localhost` is shared by routing packets, not by proxies.** A proxy would accept a connection for a dead replica, and would
need separate code for UDP. The packet forwarder sees the same links as for any other system, so faults and explanations are
unchanged. Programs see 127.0.0.1 as their peer, which servers such as Redis require.

**A replica's directory is the upper layer of its overlay mounts.** Nothing is copied, and the directory holds exactly what the
replica has written, so wipes, damaged files and power loss work on it as usual. Replicas therefore do not see each other's
files. The overlay of `simulation/virtual_time/` does not fit, because it needs ptrace, which is slow.

**Syncs do not reach the disk.** Otherwise the kernel would sync the whole disk at every kill, which takes seconds on a busy
machine. A simulated power loss depends only on the order of the calls, as for built-in replicas, whose files are in memory.

Restarts:

Replicas that restart together keep the order of their lines, and the `sleep` commands between them. If a replica has a line
for its restarts, clean stops happen one after the other, so that one replica knows that it was the last. The exit of a
restarted replica is `unknown` instead of a finding if an earlier replica was not running, or if a clean-up or a setup command
between the lines was skipped.
"""
