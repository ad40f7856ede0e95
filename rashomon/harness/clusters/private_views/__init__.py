"""Gives programs a private view of this machine's files, which `clusters/executables/private_files.py` mounts.

views.py          the directories of each view
client_files.py   the view of client commands
placeholders.py   finds the directories that a view copies, so that they can be renamed without root
"""
