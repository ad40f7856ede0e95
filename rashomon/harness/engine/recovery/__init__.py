"""The end of a run: waits for the cluster to recover, and records what it has kept."""
