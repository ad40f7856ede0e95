"""Real clusters: a host runs the replicas as processes or containers, and a network connects them."""
