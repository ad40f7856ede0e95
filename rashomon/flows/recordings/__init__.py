"""Searches a recording for races. Each pair of its requests becomes a flow whose setup restores a checkpoint.

sending.py         sends a request as it is
effects.py         the changed rows that count as a request's effect
activity.py        the times of a user's last activity
late_work.py       learns which work follows a response
replay.py          replays the recording, and sets the checkpoints
pairs.py           ranks the pairs by the rows that they change
stages.py          finds a checkpoint at which both requests of a pair work
steps.py           the steps of a trial
flash_messages.py  refusals that only the next page shows
finders.py         the trials of one pair, or of one interrupted request
coverage.py        which requests were replayed and tested
rounds.py          the order of the flows, and their time
search.py          the whole search of one run
"""
