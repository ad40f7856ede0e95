"""Shared test helpers: fake services, systems, histories and runs, and slow but simple reference checkers."""

from pathlib import Path

ROOT = Path(__file__).parents[2]  # of the repository
