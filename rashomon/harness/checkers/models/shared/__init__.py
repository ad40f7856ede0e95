"""Code that several models use.

queue_or_stack                  the base class of `queue` and `stack`
emptiness, duplicates           for queues and stacks: when they can be empty; which of several equal values was taken
monotonic                       for counters and logs
sequence_search                 for logs and mailboxes
stale_value, last_operations    for registers and keys whose values repeat
"""
