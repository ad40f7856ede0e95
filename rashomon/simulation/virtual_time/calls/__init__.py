"""The handlers of system calls, one module for each family. `call.py` is their contract, and `table.py` lists them all."""
