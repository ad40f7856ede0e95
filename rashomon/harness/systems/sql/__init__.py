"""The `sql` section of a description: a built-in client for clusters that speak the protocol of PostgreSQL or MySQL.

description.py   the schema of the section, and the options that it adds to the system
client.py        starts the client, and has the tables created

The client itself is `rashomon/systems/sql_session.py`, and `rashomon/init/trials/sql_survey.py` learns the section.
"""
