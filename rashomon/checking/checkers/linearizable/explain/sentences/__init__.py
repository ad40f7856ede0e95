"""Explanations that several models share. Model-specific explanations are in `models/<name>/explain.py`.

A model's `explain` method tries its explanations in turn, starting with the simplest. Each explanation is a function
that is named after its anomaly, and returns None if the violation is of a different kind.

- `unwritten_value`: an operation observed a value that had not been written.
- `missing_value`: an operation missed a value, because the value was lost or the read was stale.
- `failed_operation`: an operation was reported as failed but took effect.
- `any_model`: the fallback for violations that have no specific name.
"""
