"""Turns a file with start lines into the key `start` of a description, for `rashomon init`.

procfile.py        splits the file into its commands, where bash would
discovery.py       repeats the trial until it has nothing more to learn, and finds the data of earlier starts
trial.py           runs the lines once, and finds out which are replicas, and on which ports they listen
line_processes.py  observes the processes and the ports of the lines in that trial
line_errors.py     words the errors of that trial
lessons.py         what one trial passes to the next
whole_clusters.py  proposes a line for each server that one script starts
erlang.py          adds the lines for what Erlang nodes share: `epmd` and the cookie

**A file does what it does in bash, or is rejected with its line.** The trial therefore observes what a line does, instead of
reading its text. `rashomon/start_lines/` runs the lines in the same way later.
"""
