"""Campaign files: loads them, fills in defaults and validates each case before anything is started.

Design decisions:

**Only stated options imply others, or get warnings.** `partition: {target: n1}` gets `shape: isolate` when a campaign
or a request is read (`with_implied_options`). A stored or randomized run has options that nobody stated, so it is
neither completed nor warned about, and keeps its meaning.
"""
