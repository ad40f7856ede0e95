"""Drives the phases of a run: clients, the nemesis and final reads. The same code serves real and simulated clusters."""
