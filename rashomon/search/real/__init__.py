"""Searches for bugs in external systems on real replicas. A run takes about 30 seconds, so each run is chosen
carefully.

    search = Search(subjects, new_state(subjects, seed=1))
    trial = search.next_trial()          # a `RunChoice`, and the purpose of running it
    search.record(trial, outcome)

`runner.py` is the loop that does this within a budget. One run passes through the following modules.
The first line of each module says what it does.

    subject -> plan -> schedule -> execution -> outcomes -> search -> sightings -> grouping -> findings -> state

The path of a search:

A search can afford only a few dozen runs, so it follows a plan. `schedule.py` has its priorities and shares, and
`tests/search/orders/` shows the resulting order. docs/how-to/search.md describes what a user
can set.

1. In an application, the search first injects a fault at each step of one request. If the likeliest step does not
   reproduce a finding, the search halves the steps.
2. The search plays each fault pattern of `playbook.yaml` once, beginning with one for each kind of fault. Several patterns
   share a run as its episodes (`episodes.py`). The patterns also isolate, pause and kill each other service that the
   request used. If the replicas have no leader and talked only to those services, faults of the links between replicas
   are left out. The latency and the waits follow from the measured times, and the number of clients and the kinds of
   value from earlier runs (`Learned` in `state.py`).
3. Each replica gets a client that only reads the latest write, and `register` uses both shared and private keys.
4. Once every pattern has been tried, the runs have random episodes (`random_episodes.py`). Every fourth has a single
   pattern instead, often for 20 seconds under heavy load, so that the other replicas compact their logs.
5. Runs at crash points get a share of the runs in between.
6. A finding is repeated with other seeds, reduced, and saved as a campaign.
7. Further clusters start while the machine has room (`search/capacity.py`). `confirmations.py` decides which of their
   results count at once, and which are repeated alone.

Design decisions:

**The real search is measured by its speed and its depth together.** Every run can see a stale read, because a reader on
each replica follows the latest write, and the history confirms that (`runs/stale_read_chance.py`). The fault schedule
jumps ahead once the system has reacted (`engine/idle_time.py`). Episodes follow each other on one cluster, which
saves its start and gives the store a past. The recent keys are read back after each, before a later fault can repair them.
The reduction of a finding then shows, on fresh clusters, which episodes it needs.

**A fault at a step of a request needs no timing.** The packet forwarder counts the turns on each TCP connection, and
holds the chosen message back until the fault is in effect (`engine/request_steps.py`). It recognizes the message by its
statement if it can, so that background traffic does not shift the count, and no other content leaves the forwarder. One
run tries many steps, because a start takes much longer than a step. Timing only suggests the step behind a finding. It
is named after a run without faults and a run with that step alone have confirmed it (`search/real/reduce.py`).
"""
