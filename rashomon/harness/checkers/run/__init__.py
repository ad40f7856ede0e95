"""Checks and measurements of a run as a whole: its faults, its clients, its availability and its final reads."""
