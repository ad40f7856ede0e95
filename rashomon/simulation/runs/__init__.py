"""Executes, saves and replays a single simulated run."""
