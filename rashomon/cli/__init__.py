"""The `rashomon` command. Each subcommand has a module, and all terminal output is produced here."""
