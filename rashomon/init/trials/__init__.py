"""Learns the `http` or `command` section of a description from the commands in a text file, for `rashomon init --examples`.

The experiments read only labelled lines (`lines.py`). `labels.py` takes them from a file that has labels. For any other text,
`curl.py` and `commands.py` find the examples, `candidates.py` proposes several lines for each label, and `labelled_file.py`
writes the best ones for the user to correct. `sender.py` and `command_sender.py` send the requests.

Design decisions:

**Faults teach only refusals.** The store may have a bug, and a description that took its symptom for normal would hide it. A
response that no experiment settles is left out, and `checking/checkers/run/readings.py` reads it in both ways.

**Words choose requests.** `vocabulary.py` has those that rank the examples, and those that keep harmful requests and
credentials back. In a response, only words about a leader count: they rank the fields of a status, and prolong the wait for an
election. Otherwise, responses are compared by their forms
(`checking/history/response_forms.py`, `systems/http/refusals.py`).
"""
