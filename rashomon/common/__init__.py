"""The errors, text, files and names that `checking/`, the harness and all packages above them share."""
