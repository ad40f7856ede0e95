"""Simulated runs: of built-in protocols, of programs that speak Maelstrom's protocol, and of servers in virtual time."""
