"""Checks that concurrent HTTP requests leave behind what the same requests leave behind one at a time.

fields          names the fields of a state, and removes the data of earlier trials
layout          splits the observers' responses into single values
noise           learns how much of each field can be compared, with `times`, `amounts` and `equalities`
refusals        tells whether a response reports success
serial          compares a trial with the serial trials
harmless        recognizes records of failures, gaps in identifiers, and deletions
harm            rates the damage of a trial, so that the worst comes first
causes          groups the trials that differ by their cause, and decides which causes are confirmed
merging         merges the causes of the flows of a recording
evidence        the conditions for `valid`, with `observers`
jobs            reads the states of background work
checker         the verdict
details         the stored details of a finding, which reports and searches read
tables          the table of a finding
explain         the wording of findings and summaries
notes           the wording of everything that is printed but is no finding

Design decisions:

**A flow learns from its serial trials what to compare.** A field gets the strictest rule on which these trials agree
(`flows/checkers/noise.py`), and every weaker rule is reported. Ignoring fields by name or size would hide a lost update
of `tokens_used`, or of a quota near two billion. For the same reason, secrets are replaced by keyed hashes instead of
being removed.

Behavior decides whether a difference is harmless (`flows/checkers/harmless.py`, `flows/recordings/replay.py`). Names
only order findings (`flows/checkers/harm.py`), and link short IDs to the columns that refer to them
(`flows/checkers/equalities.py`).
"""
