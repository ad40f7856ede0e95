"""Learns the `http` section of a description from the `curl` commands in a text file, for `rashomon init --examples`."""
