"""The complete description of a run: `run.RunSpec`, and the parts of it that have a module of their own."""
