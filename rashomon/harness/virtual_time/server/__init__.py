"""The handlers that a server needs in addition to those in `calls/`, whose contract they follow. `table.py` lists them all.

| module       | job |
|---|---|
| process      | `ServerProcess`, the public class |
| table        | all handlers of a server, and its seccomp filter |
| sockets      | TCP and UDP sockets, each of which is one end of a Unix socket pair |
| unix_sockets | keeps Unix sockets within the simulated machine |
| interfaces   | the list of network interfaces, through netlink and ioctl |
| storage      | writes, syncs and locks of files |
| metadata     | inode numbers, times and owners of files, and the order of directories |
| proc_files   | the files in /proc that describe a process or the network |
| accounts     | the user, the host name and the resource limits |
| ipc          | signalfd and System V shared memory |
| pairs        | creates a socket pair of which the tracer keeps one end |
"""
