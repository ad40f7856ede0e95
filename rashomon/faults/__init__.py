"""The faults that Rashomon injects. They access a cluster only through the interface in `rashomon.faults.cluster`.

Design decisions:

**A link is a set of connections, and a fault follows the data.** Proxies and held messages need to know which side
connected, but a standby often connects to its primary and receives the changes as responses. `faults/link_ends.py`
therefore turns "from n1 to n2" into claims on both links. A one-way partition lets acknowledgments through, or TCP
would stall in both directions. Built-in replicas send every message as a request, so their empty responses are left
alone.

A ping proves that a link is cut, but not that the system was using the link. In a cluster with network namespaces,
Rashomon therefore also counts how many packets each fault affected, among the packets that replicas and clients sent. A
fault that affected no packet is ineffective, whatever the pings showed.

In these counts, `n1->n2` stands for the connections that `n1` opened to `n2`, and includes their packets in both
directions. A fault on the data from `n1` to `n2` therefore also has counts and pings for `n2->n1`. If several faults
overlap on a link, its packets count for each of them.
"""
