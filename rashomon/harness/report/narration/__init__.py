"""Describes the events of a run in words.

- `narrator.py` has the wording of operations, messages and faults. The sequence diagram uses it for its labels too.
- `story.py` assembles the story that `rashomon run` prints for a scenario, and that the report draws. `events.py`
  collects its events, `point.py` checks the scenario's point against them, and `folding.py` makes them short.
- `events.py` also has the rules for selecting events that all views share, and selects the events behind a finding
  about a program.
- `details.py` also selects the events of servers in virtual time, with their log lines.
- `overview.py` and `details.py` filter the steps and faults that `events.py` describes. The first keeps the few that
  `rashomon compare` and `rashomon demo` show, and the second those that `rashomon shrink` prints and saves for the report.

Design decisions:

**A scenario's point is checked, and never changes the verdict.** The verdict is about the system, whereas the point is
about whether a run reached the situation that it was written for. A point becomes the headline only of a valid run, so
it cannot hide a violation.
"""
