"""The pages of `rashomon serve`: the home page with all runs and explorations, and a live page for each campaign.

    entry.py          `ResultEntry`, one row of the home page
    catalog.py        finds the directories, and reads and caches their entries
    overview.py       all entries at one time, with their campaigns, and their findings marked as new, known or gone
    query.py          the filters, which are stored in the URL
    times.py          local times, and periods such as last night
    page.py           renders the list
    live.py           follows a run in progress
    app.py            the routes

The server renders all HTML from templates. The script `home.js` only fetches the list again and swaps it in.

Design decisions:

**The results directory is the only database.** The home page is derived from the run directories, so results can be
copied, merged and deleted with ordinary tools, and its cache is optional. A run locks its directory while it is in
progress. The operating system releases the lock if the process dies, so a killed run is never shown as running for
long.

A finding is marked *new* if no earlier run of the same case in this directory showed the anomaly, with any seed. It is
*no longer seen* once every seed that showed it has had a `valid` run. A valid run with another seed does not count,
because most findings need a particular schedule. To clear a finding of a simulated exploration, replay its saved run.
"""
