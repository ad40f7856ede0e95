"""Explains the findings about a program with the messages in its trace.

A program chooses its own messages, so their meaning is unknown. An explanation states only what the trace shows, and has no
summary if the trace shows no cause.

- `findings.py` adds a `MessageExplanation` to the findings of a run. Start there.
- `traffic.py` has the messages of a trace, and the fate of each.
- `element_fields.py` finds the fields in which a program sends the elements of a set.
- `missing_update.py` explains why a node lacks an update.
- `proof_messages.py` selects the messages behind the operations of any proof.
- `store_accesses.py` finds stale reads and overwritten values in the key-value services.

`request_steps.py` explains the findings about an application instead, with the step of a request that caused them.
"""
