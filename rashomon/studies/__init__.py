"""Measurements for teaching and comparison: the cost of operations, availability, and transaction interleavings."""
