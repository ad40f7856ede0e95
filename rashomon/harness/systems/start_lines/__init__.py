"""Systems that start with the lines that their owner types, such as those of a Procfile. `rashomon/start_lines/` runs them.

lines.py       the key `start` of a description
scripts.py     the command of a line, which continues the shell of the earlier lines with `shell_state.sh`
commands.py    splits a line into its commands
env_file.py    reads the file that the key `env_file` names
system.py      the `System` of such a description
"""
