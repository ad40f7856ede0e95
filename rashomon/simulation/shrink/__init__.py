"""Shrinking: reduces a run that has a finding to a minimal example. `report/narration/details.py` explains the result.

The result is a scenario. It is not always a subset of the original run, because times are shifted, and faults and options
are simplified. As a last resort, a related anomaly is accepted, such as a stale read instead of a lost write.

The modules:

    shrink            the overall search, which shrinks the run itself and then similar small runs
    plans             shrinks the failover plan of a program, and generates similar runs with other plans
    to_scenario       lists all operations, faults and messages of a run, so that each can be removed individually
    passes            removes one thing after another, as long as the run still has the finding
    protocols         the passes and limits for a protocol class
    programs          the passes and limits for a Maelstrom program; `executables` has what programs and servers share
    servers           the passes and limits for the servers of a system description, whose runs take seconds
    scenario_edits    the edits that the passes try; `ddmin` finds the items of a list that are needed
    size              measures a run
    variations        generates similar runs and excerpts of a program's run, and shifts times at random
"""
