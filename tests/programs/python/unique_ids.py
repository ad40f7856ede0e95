"""Generates unique IDs from blocks of 10, which the service `lin-tso` numbers.

Bug `block-overrun`: a node uses one ID too many from each block, which is the first ID of the next block.
"""

import threading

from messaging import Node, selected_bug

BLOCK_SIZE = 10

node = Node()
overrun = 1 if selected_bug("block-overrun") else 0
lock = threading.Lock()
unused = []


@node.handler
def generate(body, src):
    with lock:
        if not unused:
            first = node.call_until_answered("lin-tso", {"type": "ts"})["ts"] * BLOCK_SIZE
            unused.extend(range(first, first + BLOCK_SIZE + overrun))
        return {"id": unused.pop(0)}


node.run()
