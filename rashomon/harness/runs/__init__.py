"""Executes a single run, saves its files in a run directory, and later replays or rechecks it."""
