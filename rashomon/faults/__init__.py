"""The faults that Rashomon injects. They access a cluster only through the interface in `rashomon.faults.cluster`.

Design decisions:

**A link is a set of connections, and a fault follows the data.** Proxies and held messages need to know which side
connected, but a standby often connects to its primary and receives the changes as responses. `faults/directions.py`
therefore turns "from n1 to n2" into claims on both links. A one-way partition lets acknowledgments through, or TCP
would stall in both directions. Built-in replicas send every message as a request, so their empty responses are left
alone.
"""
