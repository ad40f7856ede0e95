"""The workloads that Maelstrom defines, under the same names and with the same mix of operations.

They know nothing about Maelstrom's messages, so other systems can run them too.
"""
