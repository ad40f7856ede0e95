"""Describes the trace of a run in words.

- `narrator.py` has the wording of every kind of event. The sequence diagram uses it for its labels too.
- `relevance.py` has the rules for selecting events that all views share.
- `overview.py` selects the few events that `rashomon compare` and `rashomon demo` show.
- `details.py` selects the events that `rashomon shrink` prints and saves for the report.
"""
