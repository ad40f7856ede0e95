"""What `rashomon init` guesses from a compose file, which `systems/compose/format.py` reads.

choice.py      the services that are the replicas, and their port
logins.py      the credentials of a database, and the commands that use them
summary.py     the text that reports the guesses
"""
