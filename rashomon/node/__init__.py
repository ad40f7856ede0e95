"""The built-in replica under test. This package imports nothing from `faults` or `harness`.

The modules `protocol` and `machine` define the interfaces of replication protocols and state machines. The other
modules implement these interfaces, or run the implementations.
"""
