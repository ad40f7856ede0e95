"""Finds out with strace which files a cluster uses: `used_files.py` reads the trace, and `calls.py` parses it."""
