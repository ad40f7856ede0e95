"""The search among runs on real replicas, for described systems. A run takes half a minute, so each is chosen with care.

    search = Search(subjects, SearchState(fingerprint=fingerprint(subjects), seed=1))
    trial = search.next_trial()          # a campaign of one case, and why it is run
    search.record(trial, outcome)

The parts:

    subject     a system, with the workloads and faults that its campaign allows
    plan        the shapes of faults, and the runs that are drawn from them
    moments     kinds of log lines and of changes of files, learned while replicas run
    reduce      smaller versions of a run
    search      decides which run is next, and collects findings
    saved       the state between two calls, and the campaign of each finding
"""
