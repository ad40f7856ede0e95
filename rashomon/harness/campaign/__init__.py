"""Campaign files: loads them, fills in defaults and validates each case before anything is started.

`cases.py` expands a file into cases, `defaults.py` completes each case to a `RunSpec` (`spec/run.py`), and
`validate.py` rejects combinations that cannot work.

The warnings for settings without effect come from `ignored_settings.py`, `unsent_operations.py`,
`Fault.ignored_options` and `systems/ignored_keys.py`.

Design decisions:

**Only stated options imply others, or get warnings.** `partition: {target: n1}` gets `shape: isolate` when a campaign
or a request is read (`with_implied_options`). A stored or randomized run has options that nobody stated, so it is
neither completed nor warned about, and keeps its meaning.
"""
