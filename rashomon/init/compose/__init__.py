"""What `rashomon init` guesses from a compose file, which `systems/compose/format.py` reads.

choice.py      the services that are the replicas, and their port
ports.py       the port of a database or a Sentinel
logins.py      the credentials of a database, and the commands that use them
databases.py   the settings with which a built-in client fits a cluster, and what the cluster lacks
summary.py     the text that reports the guesses
"""
