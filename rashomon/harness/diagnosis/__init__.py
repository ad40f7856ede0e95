"""Turns the results of the checkers into facts: a diagnosis of each finding, and the counts of what a run has tested."""
