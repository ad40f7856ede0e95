"""A single run and its directory: executes it, saves its results, and replays or rechecks it later."""
