"""Drafts a system description for `rashomon init`, and tries the draft on the real system.

drafts/         the questions, the text of the new files, and the table for the user's review
compose/        the guesses from a Compose file
start_files/    finds the replicas and their ports in a file of start commands
trials/         learns the requests from examples, and tries restarts, promotions and SQL clusters
"""
