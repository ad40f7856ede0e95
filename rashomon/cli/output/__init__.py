"""Formats the output of commands for terminals, scripts and CI servers."""
