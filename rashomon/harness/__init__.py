"""The Jepsen-like test harness, which executes one run: from a campaign to a report.

ARCHITECTURE.md lists the packages. In the harness's docstrings, paths usually leave out `harness/`.

These files follow one run in containers from the command to the verdict. Read them in this order:

| step | files |
|---|---|
| from the command to a spec | `cli/run.py`, `campaign/cases.py`, `spec/run.py` |
| the run and its phases | `runs/run.py`, `runs/real.py`, `engine/phases.py`, `engine/run_part.py` |
| the clients | `workloads/register.py`, `workloads/client_process.py` |
| a replica | `node/protocol.py`, `node/app.py` |
| the faults | `engine/nemesis.py`, `engine/injector.py`, `faults/fault.py`, `faults/partitions.py` |
| the cluster | `clusters/cluster.py`, `clusters/hosts/containers.py`, `clusters/networks/proxies.py` |
| the verdict | `runs/results.py`, and then the docstring of `checking/checkers/` |

The packages are layers, so each of these features has a part in several of them:

- External systems are described in `systems/external.py`, `systems/http/` and `systems/command/`. Their clients run in
  `systems/executables/`, and `call_server/` gives them clock and disk faults.
- Start lines are described in `systems/start_lines/`, and run by `rashomon/start_lines/`.
- Crash points are defined in `common/crash_points.py` and `spec/trigger.py`, detected by `call_server/`, acted on by
  `engine/point_triggers.py`, and searched by `search/real/point_search.py`.
- A database is named by a URL (`common/database_url.py`, `systems/database.py`). `checking/checkers/isolation/` checks its
  transactions, also for `cli/isolation.py`.
- Compose projects are read by `systems/compose/`, and started by `clusters/hosts/docker/`, if necessary in the
  `runner/`. `init/compose/` has their part of `rashomon init`, and `init/drafts/` the files that it writes.
- The consistency report takes the guarantee of each anomaly from `checking/checkers/guarantees.py`. `diagnosis/guarantees.py`,
  `diagnosis/exposure.py`, `diagnosis/guarantees.py` and `clusters/disks/reach.py` record what a run has earned.
  `diagnosis/held_rules.py` has the rules, and `diagnosis/consistency.py` the table.
"""
