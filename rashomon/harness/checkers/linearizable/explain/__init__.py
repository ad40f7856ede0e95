"""Explains violations: from a key that no order explains to the findings that a reader gets.

- `findings`: the entry. Takes the partitions that are not linearizable, returns `Finding`s.
- `counterexample`: the first violations of a partition.
- `proof`, `core`: the few operations that prove one. `values`: which values operations write and see.
- `explainer`: the steps that depend on the model. Each model overrides them in `models/<name>/explain.py`, which also has its
  sentences. `sentences/` has the parts of sentences that models share.
- `gone`: how many acknowledged operations are lost.
"""
