"""Gives programs a private view of this machine's files, which `clusters/executables/private_files.py` mounts.

    views.py          the directories of each view

Each start line has its own view, because its data may be anywhere. Scripts and clients otherwise share one view for the
whole cluster (`clusters/networks/namespaces.py`): their data belongs in the cluster's directory, and a file elsewhere may
be meant for all of them, as that of an embedded database is. An overlay also hides the sockets that have a path, because a
connection needs the socket's own inode.
"""
