"""Systems under test: how a replica is started, when it is ready, which replica leads, and how clients talk to it."""
