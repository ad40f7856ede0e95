"""Shrinking: makes the run of a finding as small as possible. `report/narration/details.py` describes the result.

The parts:

    shrink            the search: the run itself, then similar small runs
    to_scenario       lists all operations, faults and messages of the run, so that each can be left out
    passes            leaves out one thing after the other, as long as the run has the finding
    scenario_edits    the changes that the passes try. `ddmin` finds the needed items of a list
    variations        draws similar runs, and changes times at random
"""
