"""Describes the trace of a run in words.

narrator.py    the wording of every kind of event; the sequence diagram takes its labels from there too
relevance.py   the selection rules that all views share
overview.py    selects the few events that `compare` and `demo` show
details.py     selects the events that `shrink` prints and saves for the report
"""
