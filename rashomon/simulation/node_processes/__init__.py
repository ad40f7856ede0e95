"""Operating system processes that act as the nodes of a simulated cluster, and communicate only through pipes."""
