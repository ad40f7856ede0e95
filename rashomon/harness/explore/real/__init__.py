"""Searches for bugs in external systems on real replicas. A run takes about 30 seconds, so each run is chosen
carefully.

    search = Search(subjects, new_state(subjects, seed=1))
    trial = search.next_trial()          # a single-case campaign, and the purpose of running it
    search.record(trial, outcome)

The modules:

    subject          a system, with the workloads and faults that its campaign allows
    playbook         the fault patterns ("shapes"), and the faults that follow trigger events
    plan             the runs that are generated from the playbook
    races            the runs that search the flows of an application
    steps            the runs that try every step of an application's request
    step_search      tries those runs, and isolates the step behind each finding
    trigger_events   patterns of log lines and file changes, learned while replicas run
    reduce           smaller versions of a run
    trials           a requested run, and its outcome
    findings         turns violations into distinct findings
    search           decides which run is next
    state            the runs and findings so far, as they are stored
    estimate         how many fault patterns fit into the budget
    resume           saves a search, and decides which one is resumed and which earlier findings are tried first
    stored_entries   rebuilds the runs of a saved search for the current checkout
"""
