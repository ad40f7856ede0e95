"""Generates the randomized runs of an exploration. The entry point is `run.generate_run`."""
