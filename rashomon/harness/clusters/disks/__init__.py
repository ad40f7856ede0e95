"""Disk faults for real replicas.

local.py     the state of each replica's disk: its faults, its lost data, and its damage
files.py     the interface to a replica's files, and its implementation for a directory on this machine
survey.py    describes the files that a killed replica had changed, and finds the written values in them
reach.py     decides whether a power loss reached the store's data
support.py   tests whether this machine can intercept writes
damage.py    flips bits in a file, or truncates it

`call_server/disks.py` fails and delays the system calls, and `clusters/power.py` rolls files back.
"""
