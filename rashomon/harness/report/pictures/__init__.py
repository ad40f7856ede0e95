"""The diagrams of a report."""
