"""Executes a single run, saves its files in a run directory, and later replays or rechecks it.

- `campaign.py` runs the cases of a campaign in order, for the command line and for the Python API.
- `run.py` creates a run's directory, and `real.py` executes the run on a real cluster.
- `parts/` lists the parts of a run (`engine/run_part.py`), and holds those that need real replicas.
- `client_check.py` looks for bugs in a user's client, and `meaning_probe.py` tests whether it understands every
  replica.
"""
