"""Code that several models use.

| module | used by | purpose |
|---|---|---|
| `wording` | most models | builds the text of a finding |
| `signatures` | most models | checks the types of values and results |
| `removals` | queues, stacks | pairs insertions with removals, for the fast algorithms |
| `queue_or_stack` | queues, stacks | the base class of both models |
| `emptiness` | queues, stacks | finds the times at which the container can be empty |
| `duplicates` | queues, stacks | finds which of several equal values each operation removed |
| `unique_values` | queues, stacks | runs the fast algorithm on the values that do not repeat |
| `monotonic` | counters, logs | the fast algorithm for a state that only grows |
| `sequence_search` | logs, mailboxes | a search that is guided by the longest read |
| `collection` | sets, logs, mailboxes | the base class of their explainers |
| `one_value` | registers, write-once registers, keys | the base class of their explainers |
| `stale_value`, `last_operations` | registers, keys | find violations when values repeat |
"""
