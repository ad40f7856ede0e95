"""The parts of sentences that all models share. The sentences of a model are in `models/<name>/explain.py`.

There, `explain` tries one explanation after the other, the plainest first. The functions in those files are named after the
violation that they explain, and return None if it is another one.

Several models use `unwritten_value` (a value that nobody wrote), `missing_value` (a value that is lost or read late),
`failed_operation` (an operation that failed, and took effect all the same) and `any_model` (violations that have no name).
"""
