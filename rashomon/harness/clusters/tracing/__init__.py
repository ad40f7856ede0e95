"""Reconstructs from the output of strace which of a replica's writes were durable. `clusters/power.py` uses the result.

calls.py        parses the output of strace
replay.py       applies each system call to the three models below
processes.py    models descriptor tables, working directories and memory mappings
names.py        models directories, symbolic links and hard links
files.py        models the synced and unsynced changes of each file
mounts.py       finds the file system of a path, for `syncfs`
activity.py     counts the writes and syncs of each file, also outside the replica's directory
disk.py         compares and changes the real files
used_files.py   a separate trace, of the files that programs execute, read and write
"""
