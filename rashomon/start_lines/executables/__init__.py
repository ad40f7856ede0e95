"""The program that runs a step next to the running replicas, and its modules."""
