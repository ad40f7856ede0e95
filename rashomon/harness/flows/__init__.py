"""Runs the trials of flows, which look for races and half-done requests."""
