"""The clients of Maelstrom's workloads. Each translates operations into requests, and responses into outcomes."""
