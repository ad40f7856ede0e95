"""Code that several models use.

queue_or_stack                  the base class of `queue` and `stack`
emptiness, duplicates           for queues and stacks: when they can be empty; which of several equal values was taken
unique_values                   for queues and stacks: the fast algorithm on the values that don't repeat
monotonic                       for counters and logs
sequence_search                 for logs and mailboxes
one_value                       the base class of the explainers for registers and keys
stale_value, last_operations    for registers and keys whose values repeat
"""
