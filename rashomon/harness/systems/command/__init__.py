"""The `command` section of a system description: a client program, and the command for each operation.

Design decisions:

**A command's response is read by the code for HTTP.** Its status is `exit N` or `reply`, and its body is the output. The exit
code 0 says as much as the status 200, which may still come with an error. Any other exit code says as much as 500
(`checking/history/response_patterns.py`). Patterns, new responses and learning therefore have one implementation.

**Commands are children of the clients' process.** They use the clients' links, so faults reach them and their traffic is
recorded. A program from an image gets the image's files as its root directory, because `docker exec` would bypass these
links, would fail while the replica is down, and would leave a command running after its timeout. Any other program
gets a private view of this machine's files (`clusters/private_views.py`).
"""
