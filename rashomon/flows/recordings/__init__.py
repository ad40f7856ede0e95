"""Searches a recording for races. Each pair of its requests becomes a flow whose setup restores a checkpoint.

sending.py         sends a request as it is
effects.py         the changed rows that count as a request's effect
replay.py          replays the recording, and sets the checkpoints
pairs.py           ranks the pairs by the rows that they change
stages.py          finds a checkpoint at which both requests of a pair work
flash_messages.py  refusals that only the next page shows
rounds.py          the order of the flows, and their time
search.py          the whole search of one run

Limits of the replay:

- A value that no response contains cannot be translated, such as a link in a mail or a one-time password.
- The application's memory, files outside volumes, and directories in which it keeps files open are not restored.
- A restore needs the database's superuser, whose login must be in the environment of its service.
- A password is recognized, and hidden in the results, only by the English name of its field, by a password input in a
  recorded page, or as a value of a login that no response shows.
- Chrome leaves cookies out of a HAR file by default, so each user needs a separate file. Browsers leave out uploads.

Limits of the comparisons:

- A table of login sessions is not compared. A table holds login sessions if it gets a row without amounts for a new
  cookie.
- An update that only stores the current time is not compared if a successful read sets that time too, if it replaces a
  time of the same run, or if a login or a repeated request stores it before its other changes.
- After a fault, a table that logs each request's path, or that reads and writes change alike, is not compared either.
- Columns that the server itself only writes more than 0.3 seconds after a response are ignored, and listed. Set
  `quiet_seconds` to wait for them. Workers in other services are waited for.
- If Docker cannot list a container's changed files within 30 seconds, a note names a possible SQLite database there.
  The verdict is then `unknown` only if a writing request succeeds without changing a row.

A request is paired with at most 60 earlier requests, and at most 200 requests may lie between two users who compete.
"""
