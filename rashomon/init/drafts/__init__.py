"""The parts of `rashomon init`.

replicas.py    how the replicas are started or found, and a first campaign that suits them
start_lines.py the replicas and steps of a Procfile
passwords.py   the variables that replace the passwords of start commands
clients.py     the client's keys and class, and what the user has to add
examples.py    the requests that `--examples` learns
promise.py     the question for the consistency model
review.py      the table at the end
retrial.py     the same trial and table for `rashomon check-client`
templates.py   the text of the new files
"""
