"""Runs Compose projects where this machine cannot: Rashomon repeats the command in a container on the Docker engine.

    this machine                         the engine
    rashomon ---- docker exec ----> [runner: agent.py -> rashomon] ---- the engine's socket ----> the project's containers

| module     | responsibility |
|------------|----------------|
| choice     | returns the runner for some systems, if they need one |
| image      | builds the runner's image from the installed package |
| container  | defines and starts the runner |
| calls      | calls a function in the runner, and relays its input, output and Ctrl-C |
| tunnel     | relays the connections of a browser to `rashomon up --record` in the runner |
| agent      | the other end of a call, and the runner's main process |
| messages   | the messages between these two ends |
| invocation | encodes a call, and its result or exception |
| codec      | converts values to JSON and back, without executing code that the data names |

`clusters/placement.py` decides whether the runner is needed, and `in_runner.py` has what differs inside it.

Design decisions:

**Where a Compose project cannot run directly, the whole command moves into a container.** The harness passes
descriptors to containers and creates namespaces, which needs the engine's kernel. Moving only some parts would need a
second implementation of each. Commands share one lasting runner, because clean-up recognizes a live run by its process.
In the runner, a command has the user's IDs and ambient capabilities, so it needs no user namespace, and its files
belong to the user even after a kill. The runner replies with JSON, from which the host builds only the classes in the
called function's return type (`runner/codec.py`).
"""
