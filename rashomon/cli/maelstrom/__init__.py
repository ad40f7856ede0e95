"""`rashomon maelstrom`, which accepts Maelstrom's command lines and runs them as ordinary campaigns.

commands.py      the subcommands `test`, `challenge` and `serve`
flags.py         the options of the subcommands, their parsed `MaelstromSettings`, and the detection of typographic dashes
translation.py   from the settings to a campaign
execution.py     saves the campaign, runs it, and prints logs and messages during a run
shrinking.py     shrinks a run with a violation
"""
