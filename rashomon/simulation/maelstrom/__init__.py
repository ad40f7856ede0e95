"""Programs that speak Maelstrom's protocol: JSON messages on standard input and standard output.

This is an independent implementation of the protocol, and shares no code with Maelstrom.
"""
