"""Clock faults, disk faults and power loss for the unmodified containers of a Compose project.

    harness --- Unix socket --- [holder: interceptor, call server] --- [service: launcher, then its program]

An intercepted service shares the PID namespace of the holder of its network. The holder has the capability SYS_PTRACE, which
reaches only that namespace, and outlives each kill of the service. The call server and the code that rolls back and damages
files are those of local processes.

    project.py       changes the Compose definitions of the service and its holder
    services.py      the harness's side: one connection for each intercepted service
    interceptor.py   the program in the holder
    launcher.py      the service's new entrypoint, which waits for the interceptor

Design decisions:

**Containers get the same call server as local processes.** It runs in the holder of a service's network,
whose PID namespace the service shares, so no container is privileged and its state survives a kill. A static launcher
replaces the entrypoint and installs the seccomp filter, because runc cannot pass `write` to a listener.
"""
