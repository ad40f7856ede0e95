"""Clusters that outlive a command, and the controller through which faults are injected into them by hand."""
