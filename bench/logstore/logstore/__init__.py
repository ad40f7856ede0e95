"""A durable single-node key-value store with optional seeded bugs."""
