"""Finds out with strace which files a cluster uses: `used_files.py` records and parses the trace."""
