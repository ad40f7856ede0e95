"""Turns a history into a verdict. Nothing here starts a process or knows a cluster, so `rashomon check` needs nothing else.

history/      events, operations and file formats
checkers/     checkers and models; its docstring follows a history to the verdict
require.py    the limits on availability and latency that a campaign can set
"""
