"""Checks and measurements of a run as a whole: its faults, its clients, its availability and its final reads.

- `conditions.py` decides the verdict. `engine/recovery/evidence.py` collects its evidence after healing.
- `lost_operations.py` finds acknowledged writes that all replicas lack at the end, with a rule from `loss_rules.py`.
- `missing_updates.py` finds the writes that a single replica lacks.
- `downtime.py` measures failover times, and `requirements/` compares them with the limits in `checking/require.py`.

Design decisions:

**After a violation, the conditions of `valid` add only the damage that it does not explain.** A lost write is thus not
reported a second time as a lagging replica. `tests/support/generated_stores.py` tests the conditions against randomly
broken stores.
"""
