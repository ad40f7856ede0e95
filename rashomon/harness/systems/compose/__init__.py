"""Compose projects as systems under test: their files, and the Compose command."""
