"""Compares two runs, for `rashomon compare` and the home page."""
