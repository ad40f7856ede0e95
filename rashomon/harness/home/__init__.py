"""The pages of `rashomon serve`: the home page with all runs and explorations, and a live page for each campaign.

    entry.py          `ResultEntry`, one row of the home page
    runs.py           reads the entry of a run
    explorations.py   reads the entry of an exploration, a search on real replicas, or a self-test
    catalog.py        finds the directories, and caches their entries
    findings.py       marks findings as new, known or no longer seen
    overview.py       all entries at one time, with their findings and campaigns
    query.py          the filters, which are stored in the URL
    times.py          local times, and periods such as last night
    page.py           renders the list
    app.py            the routes

The server renders all HTML from templates. The script `home.js` only fetches the list again and swaps it in.
"""
