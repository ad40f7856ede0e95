"""The search in real systems (`real/`), and the parts that it shares with simulated searches.

    budget                                       limits the runs and the time of a search
    capacity                                     decides how many clusters fit on the machine
    executor, worker_processes, dask_executor    execute runs in other processes and on other machines
    saved_searches                               reads earlier searches, and recognizes them by the content of their files

Design decisions:

**A saved search is data, and is recognized by content.** CI restores results into a fresh checkout, so paths and
modification times mean nothing (`search/saved_searches.py`). Failed seeds are collected from all earlier searches,
whatever the files were then, because they are most useful right after the code has changed. A saved real run is rebuilt
from the user's own campaign (`search/real/resume.py`), so a state file cannot name code.
"""
