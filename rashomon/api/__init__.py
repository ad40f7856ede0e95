"""The functions and classes that `rashomon` exports for use in Python programs and tests.

They print nothing, install no signal handlers, and work in any thread.
"""
