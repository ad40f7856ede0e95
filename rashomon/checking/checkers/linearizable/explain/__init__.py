"""Turns keys that are not linearizable into findings for the user.

- `findings`: the entry point. It takes the partitions that are not linearizable and returns `Finding` objects.
- `counterexample`: finds the first few violations in a partition.
- `proof`, `core`: reduce a violation to the few operations that prove it.
- `values`: tracks which values operations write and observe.
- `explainer`: the steps that depend on the model. A model overrides them in `models/<name>/explain.py`.
- `sentences/`: explanations that several models share.

A finding with `minimal: true` lists operations that are a violation whatever else happened. Each of them is needed, or
wrote a value that another one saw. If a limit cuts the reduction short, the verdict stands, but the finding has
`minimal: false` and may lack an operation.
"""
