"""The handlers that a server needs in addition to those in `../calls/`, whose contract they follow. `table.py` lists them all.

| module       | job |
|---|---|
| process      | `ServerProcess`, the public class |
| table        | all handlers of a server, and its seccomp filter |
| go_shortcuts | lets Go poll, read and write its connections without a stop |
| sockets      | TCP and UDP sockets, each of which is one end of a Unix socket pair |
| unix_sockets | keeps Unix sockets within the simulated machine |
| interfaces   | the list of network interfaces, through netlink and ioctl |
| storage      | writes, syncs and locks of files |
| metadata     | inode numbers, times and owners of files, and the order of directories |
| proc_files   | the files in /proc that describe a process or the network |
| executables  | executes programs and scripts in private directories |
| accounts     | the user, the host name and the resource limits |
| ipc          | signalfd and System V shared memory |
| pairs        | creates a socket pair of which the tracer keeps one end |

These features behave differently than in Linux, in addition to those that `simulation/virtual_time/__init__.py` lists:

- `rdrand` and `rdseed`: return real random numbers, so a program that uses them does not repeat
- IPv6: exists only on the loopback interface; a listener on `::` also accepts IPv4 unless it sets `IPV6_V6ONLY`
- TCP: has no TIME_WAIT, no urgent data and no limit on the backlog, and /proc/net lists only its listeners
- `F_SETOWN`: is accepted, but `SIGIO` is never sent
- a loopback connection within a Go process that has one CPU: buffers at most 128 KiB, and a reset looks like a close
- UDP: has no broadcast and no multicast
- the sender's address of a datagram on a Unix socket: is not the name that the sender has bound
- files: all belong to the program's user, and a time that the program sets with `utimensat` may be ignored
- directories outside the run that existed before it: cannot be renamed (`EXDEV`), and ignore changes of mode and time
- files outside the run: a descriptor that was opened before the first change keeps the old content
- resource limits, priorities, capabilities, memory locks and changes of owner: are accepted, but have no effect

Design decisions:

**A server's network socket is one end of a Unix socket pair.** The simulator holds the other end, and moves the bytes
as TCP segments over its own network. The kernel still provides buffers, `poll`, `epoll`, `dup` and `fork`, so no
descriptor has to be emulated. Loopback TCP would not do, because its timers and its deferred delivery follow real time.
The client class runs under the same tracer. One test program runs on the real kernel and under the tracer, and must
observe the same.

With one CPU, a Go server also differs in these ways:

- It does nothing else during a short sync, and its consecutive writes arrive together.
- While it is idle, its timers fire together every 10 ms, so a faster ticker loses ticks.
- Its loopback connections to itself have no latency and buffer at most 128 KiB, and a reset looks like a close.
- `GOGC` is 400 unless you set it.
"""
