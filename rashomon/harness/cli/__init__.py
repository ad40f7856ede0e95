"""The earlier location of `rashomon.cli`. Only its entry point remains."""
