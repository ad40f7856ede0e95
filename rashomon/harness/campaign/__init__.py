"""Campaign files: loads them, fills in defaults and validates each case before anything is started.

`cases.py` expands a file into cases, `defaults.py` completes each case to a `RunSpec` (`spec/run.py`), and
`validate.py` rejects combinations that cannot work.

Settings without effect are found by `ignored_settings.py`, `Fault.ignored_options` and `systems/external_loader.py`.

Design decisions:

**Only stated options imply others, or are rejected for having no effect.** `partition: {target: n1}` gets `shape: isolate`
when a campaign or a request is read (`with_implied_options`). A stored or randomized run has options that nobody stated, so it
is neither completed nor rejected, and keeps its meaning.
"""
