"""Disk faults for replicas that are local processes.

local.py     the state of each replica's disk: its faults, its trace of syncs, and its damage
support.py   tests whether this machine can intercept writes
damage.py    flips bits in a file, or truncates it

`call_server/disks.py` fails and delays the system calls.
"""
