"""Compose projects as systems under test: their files, and the Compose command.

Design decisions:

**One module knows the Compose format.** `init` and the validation of campaigns read a file with
`systems/compose/format.py`, because `docker compose config` is slow, rejects an incomplete project, and does not say
which passwords came from `.env`. A run takes its configuration from Compose, and applies the same module's rules for
profiles, jobs and scale. A test compares both readings on generated projects.
"""
