"""Runs the trials of flows, which look for races and half-done requests.

A *flow* is a set of HTTP requests (*actions*) on the same data. A *trial* creates fresh data, sends actions according
to a *schedule*, and observes the state. A *hold* delays one message between two services, while another request or a
worker runs.

The path of a flow:

1. `harness/systems/http/flows.py` parses the flow, and `campaign.py` completes and validates its case. `phases.py` runs
   trials in place of clients. A case without faults searches for races (`races.py`), and a case with faults for
   half-done requests (`half_done.py`). `rashomon explore` runs both cases (`search_runs.py`), and saves their findings
   and their progress (`search_state.py`).
2. The packet forwarder sees all traffic between services. `harness/clusters/executables/exchanges.py` splits each TCP
   connection into messages and responses, and `harness/clusters/executables/statements.py` says what each message does.
   `harness/engine/traffic.py` assigns a message to a request if it was sent before the response, even by a worker.
   Handshakes are left out, and so are the polls of the idle application (`harness/engine/polls.py`). `trials.py`
   reports what was left out.
3. `examiner.py` runs the serial orders. They show the allowed states, the fields that are noise, and each action's
   usual messages.
4. `hold_selection.py` decides which of these messages get a hold, and `fault_selection.py` which get a fault. Each
   module begins with its rules. `races.py` and `half_done.py` decide the order, and `finder.py` shares the time among
   flows.
5. `trials.py` executes a schedule, with holds or with `faults.py`. It waits for the work that follows a response
   (`quiet_period.py`), unless `survey.py` has ruled such work out. Each trial is one operation in the history
   (`checking/history/flow_trials.py`). `steps.py` sends the requests, and `database/` reads the changed rows from a
   journal that triggers fill.
6. `checkers/` compares each trial with the serial trials, and groups the differences by cause. A cause becomes a
   finding once the examiner has repeated its schedule and its serial orders. `summary.py` and `lanes.py` add to the
   report.

A *recording* takes the same path. `harness/systems/http/flows.py` has its settings, and `har/` reads its HAR files
and translates its tokens. `recordings/` replays it, and makes a flow of each pair of requests.

`harness/word_lists.py` has all the words that can affect the verdict of a flow or a recording.

Design decisions:

**An application is its own model for races.** Few users can state their application's invariants, but serial trials
show the allowed states. The forwarder holds one message of one request, so the other request needs no attribution: the
first runs alone until it is held. The search uses the checker's comparison to choose the next trial, but the verdict
comes from the history alone.

**A trial of a recording begins by restoring a checkpoint** (`checkpoints/`). Generated setup requests would be slower,
and would fail silently once they have used up a voucher or the stock.

**The pairs of a recording share the time breadth first** (`recordings/rounds.py`), because a single pair of a large
application can take minutes.
"""
