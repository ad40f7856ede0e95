"""Runs the trials of flows, which look for races and half-done requests.

Design decisions:

**An application is its own model for races.** Few users can state their application's invariants, but serial trials
show the allowed states. The forwarder holds one message of one request, so the other request needs no attribution: the
first runs alone until it is held. The search uses the checker's comparison to choose the next trial, but the verdict
comes from the history alone.
"""
