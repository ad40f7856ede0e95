"""Runs an unmodified program in virtual time, on Linux on x86-64, without root or a compiler.

The program is traced with ptrace(2), and only one of its threads runs at a time. A seccomp filter stops that thread at each
system call that could wait, or that reveals something that differs between two runs. A thread that would wait is parked, and
the seed chooses the next thread. When all threads are parked, the program is known to be idle, and the caller can move the
clock to the next event. docs/how-to/simulation.md describes the behavior; this table lists the modules from the top down.

| module      | job |
|---|---|
| support     | says whether this machine can use virtual time |
| process     | `VirtualProcess`, the public class |
| environment | removes the environment variables that differ between two runs |
| affinity    | keeps the tracer and its programs on one CPU, for speed |
| dispatcher  | runs threads, and passes their system calls and signals to the handlers |
| calls/      | one module of handlers for each family of system calls |
| server/     | `ServerProcess`, and the additional handlers for programs with sockets and files |
| audit       | hashes everything that programs do, to test that a run repeats |
| host        | the interface between a server and its simulated machine |
| file_view   | the private paths and the inode numbers of such a machine |
| overlay     | keeps what servers write outside the run's directory away from the real files |
| go_runtime  | lengthens the waits after which Go's runtime would wake in vain, for speed |
| startup     | starts a program under the tracer, and prepares each new address space |
| program     | the state of one program: its processes, their IDs and its random bytes, and its standard pipes |
| scheduler   | which threads are ready or parked, and which timers are armed |
| tasks       | the records of threads and processes |
| descriptors | the tracer's copies of a program's file descriptors |
| clocks      | the program's clocks |
| watchdog    | detects a thread that spins, or that blocks in the kernel |

`harness/linux/` has the wrappers for ptrace, seccomp and the vDSO, which `harness/call_server/` also uses.

All modules can be imported on any platform. Only `support.unavailable_reason` may be called there.

A program's wall clock starts at 2030-01-01, and its machine has two CPUs and 4 GiB of memory. Its working directory
appears as `/rashomon-node`, and survives a kill. Variables that differ between terminals or CI jobs, such as `TERM`,
`SSH_*` and `GITHUB_*`, are removed. A write to standard output always completes at once.

A run repeats exactly with the same executable, libraries, environment and kind of CPU, unless the program depends on:

- files outside its working directory that change, such as a cache in `/tmp`
- timestamps and inode numbers of files, the order of a directory, or statistics in `/proc` (servers get repeatable ones)
- the instructions `rdrand` and `rdseed`, or the number of the core that `cpuid` reports

Virtual time cannot be used if `ptrace` is forbidden, if a thread computes for seconds or polls without sleeping, if a
script starts a build tool, or if the program needs an unsupported system call such as `io_uring`. A container needs
`--cap-add SYS_PTRACE --security-opt seccomp=unconfined`. The built-in system `mongodb` has a thread that spins.

These features behave differently than in Linux, and the tracer does not detect that:

- closing a descriptor on which another thread is blocked: ends that thread's call, usually with `EBADF`
- reading from the writing end of a pipe: blocks instead of failing
- a semaphore, lock or `inotify` watch that several nodes share: does not wake a thread of another node
- `pthread_mutex_trylock` on a robust mutex whose owner has died: returns `EBUSY` instead of `EOWNERDEAD`
- `SIGIO`, `PR_SET_PDEATHSIG`, signals from outside the node: do not wake a waiting thread
- process IDs in `fcntl`, in socket credentials and in the contents of `/proc`: are the real IDs, which differ from
  `getpid()`
- a process that has ended, and for which no parent waits: still exists for `kill(pid, 0)`
- `timerfd`: is reported as writable, and ignores `TFD_TIMER_CANCEL_ON_SET`
- `chroot`, `name_to_handle_at`: do not find absolute paths below `/rashomon-node`
- `preadv` on `/dev/urandom`, `openat2` on files such as `/proc/meminfo`: return the real machine's data
- profiling timers: never send `SIGPROF`

Design decisions:

**Virtual time uses ptrace and seccomp.** A preloaded library would be faster, but it needs a compiler and cannot reach
statically linked programs, which includes most Go programs. The tracer also knows when every thread is waiting, so it
never has to guess that a node is idle. If a program does something that the tracer cannot emulate, the run starts again
in real time instead of reporting a violation.

**A server changes only copies of the machine's files.** The tracer translates every path anyway, so it also implements
the overlay (`simulation/virtual_time/overlay.py`). A mount would need user namespaces, which many machines forbid.
"""
