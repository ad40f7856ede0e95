"""What `rashomon init` guesses from a compose file, which `systems/compose/format.py` reads.

images.py      the well-known images and programs
roles.py       the role of each service
choice.py      the services that are the replicas, and their port
logins.py      the credentials of a database, and the commands that use them
summary.py     the text that reports the guesses
"""
