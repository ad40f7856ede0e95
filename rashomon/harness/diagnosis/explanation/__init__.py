"""Explains findings with the messages between the nodes: the trace of programs, or the recorded traffic of real replicas.

A system chooses its own messages, so their meaning is unknown. An explanation states only what the messages show.
It is evidence for a finding's diagnosis (`../record.py`), from which reports take the cause.

- `findings.py` adds a `MessageExplanation` to the findings of a run. Start there.
- `traffic.py` has the messages, and the fate of each.
- `missing_update.py` explains why a node lacks an update.

For programs:

- `proof_messages.py` selects the messages behind the operations of any proof.

For real replicas, and servers in virtual time:

- `recorded_findings.py` explains a finding, or says why its value cannot be followed.
- `written_values.py` finds the write that a finding has missed, and `packets/` the messages with its value.
- `write_path.py` knows who had the write when, and `recorded_findings.py` describes that.
- `stored_value.py` knows which files had the write at a kill.
- `path_rules.py` has the rules of `../causes.py` that read the path. `path_cause.py` lists the kinds of cause.
- `repeated_writes.py` explains a write that took effect twice, and `failed_starts.py` a crash during a restart.

`request_steps.py` explains the findings about an application instead, with the step of a request that caused them.

A rule names a cause only if it made the difference. An early acknowledgment is not named if a majority had the
write before the read, and an outdated copy does not explain why a write is gone. For a lost write, the lines may
therefore describe a later read than the proof does. Of several proofs of the same damage, the best explained comes
first.

*Never received* means that nothing arrived from a replica with the value, or that all sampled writes without faults
were visible on their way there (except for keys of which it keeps no copy), and nothing arrived that looks like a
snapshot. Otherwise the line says that a message may have hidden the value.

In the trace of a program, elements in ranges, bitmaps or compressed data cannot be followed. If the trace shows no
cause, a finding gets only the messages that its nodes exchanged during its operations. No cause is named for a finding
that begins before the last 500,000 steps or 128 MB of messages, which is all that a trace keeps.

In `results.json`, such a finding has an `explanation` with the keys `summary` (the cause), `messages` and `lines` (the
same as text).
"""
