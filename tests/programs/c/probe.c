// Not a node: uses the feature of Linux that its argument names, and prints what it observes.
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

#define MS 1000000L

static long start_ns;
static pthread_t main_thread;

static long now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 * MS + now.tv_nsec;
}

static void show(const char *name, long value) {
    printf("%ld ms: %s %ld\n", (now_ns() - start_ns) / MS, name, value);
    fflush(stdout);
}

static long expirations(int timer) {
    uint64_t count;
    return read(timer, &count, sizeof count) < 0 ? -errno : (long)count;
}

static void timer_file(void) {
    int timer = timerfd_create(CLOCK_MONOTONIC, 0), epoll = epoll_create1(0);
    struct epoll_event event = {EPOLLIN};
    timerfd_settime(timer, 0, &(struct itimerspec){{0, 100 * MS}, {1, 0}}, NULL);
    show("read", expirations(timer));
    usleep(350000);
    show("read", expirations(timer));
    epoll_ctl(epoll, EPOLL_CTL_ADD, timer, &event);
    show("epoll", epoll_wait(epoll, &event, 1, -1));
    close(timer);
    show("epoll", epoll_wait(epoll, &event, 1, 600));
    show("read", expirations(timerfd_create(CLOCK_REALTIME, TFD_NONBLOCK)));
}

static void timer_signal(void) {
    timer_t timer;
    sigset_t signals;
    siginfo_t info;
    sigemptyset(&signals);
    sigaddset(&signals, SIGUSR1);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_signo = SIGUSR1, .sigev_value.sival_int = 7}, &timer);
    timer_settime(timer, 0, &(struct itimerspec){{0, 100 * MS}, {0, 100 * MS}}, NULL);
    sigwaitinfo(&signals, &info);
    show("value", info.si_code == SI_TIMER ? info.si_value.sival_int : -1);
    usleep(350000);
    sigwaitinfo(&signals, &info);
    show("overruns", timer_getoverrun(timer));
}

static void on_timer(union sigval value) { show("callback", value.sival_int); }

static void timer_thread(void) {
    timer_t timer;
    timer_create(CLOCK_MONOTONIC, &(struct sigevent){.sigev_notify = SIGEV_THREAD, .sigev_notify_function = on_timer}, &timer);
    timer_settime(timer, 0, &(struct itimerspec){{0, 400 * MS}, {0, 400 * MS}}, NULL);
    sleep(1);
}

static void do_nothing(int number) {}

static void interruptions(void) {
    int timer = timerfd_create(CLOCK_MONOTONIC, 0);
    timerfd_settime(timer, 0, &(struct itimerspec){{0, 0}, {5, 0}}, NULL);
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = do_nothing}, NULL);
    alarm(1);
    show("read", expirations(timer));
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = do_nothing, .sa_flags = SA_RESTART}, NULL);
    alarm(1);
    show("poll", poll(NULL, 0, -1));
    alarm(1);
    show("read", expirations(timer));
    signal(SIGALRM, SIG_IGN);
    alarm(1);
    show("poll", poll(NULL, 0, 2000));
}

static void *outlive_main(void *unused) {
    sleep(1);
    show("joined", pthread_join(main_thread, NULL));
    return NULL;
}

static void main_exits(void) {
    pthread_t thread;
    main_thread = pthread_self();
    pthread_create(&thread, NULL, outlive_main, NULL);
    pthread_exit(NULL);
}

static void counter(void) {
    uint64_t before = __rdtsc();
    sleep(1);
    show("megacycles", (__rdtsc() - before) / MS);
}

static void naps_like_go(void) {
    syscall(SYS_nanosleep, &(struct timespec){0, 20000}, NULL);
    for (int i = 0; i < 100; i++) syscall(SYS_nanosleep, &(struct timespec){0, MS}, NULL);
    show("slept", 100);
}

static void endless_faults(void) {
    signal(SIGILL, do_nothing);
    __builtin_trap();
}

static void start_two_timers(struct sigevent event) {
    for (int i = 0; i < 2; i++) {
        timer_t timer;
        timer_create(CLOCK_MONOTONIC, &event, &timer);
        timer_settime(timer, 0, &(struct itimerspec){{0, 600 * MS}, {0, 600 * MS}}, NULL);
    }
    sleep(1);
}

static void two_timer_threads(void) {
    start_two_timers((struct sigevent){.sigev_notify = SIGEV_THREAD, .sigev_notify_function = on_timer});
}

static void two_alarms(void) {
    signal(SIGALRM, do_nothing);
    start_two_timers((struct sigevent){.sigev_signo = SIGALRM});
}

static void wide_select(void) {
    struct { fd_set set; long neighbor; } memory = {.neighbor = 7};
    show("select", select(1 << 20, &memory.set, NULL, NULL, &(struct timeval){1, 0}));
    show("neighbor", memory.neighbor);
}

static void long_select(void) { show("select", syscall(SYS_select, 0, NULL, NULL, NULL, &(struct timeval){0, 1500000})); }

static void socket_timeout(void) {
    int ends[2], data;
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){2, 0}, sizeof(struct timeval));
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = do_nothing, .sa_flags = SA_RESTART}, NULL);
    alarm(1);
    show("recv", recv(ends[0], &data, sizeof data, MSG_WAITALL) < 0 ? -errno : 0);
}

static void *lock_and_end(void *mutex) {
    pthread_mutex_lock(mutex);
    usleep(10000);
    return NULL;
}

static void robust_mutex(void) {
    static pthread_mutex_t mutex;
    pthread_mutexattr_t attributes;
    pthread_t thread;
    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
    pthread_mutex_init(&mutex, &attributes);
    pthread_create(&thread, NULL, lock_and_end, &mutex);
    pthread_join(thread, NULL);
    show("the owner had ended", pthread_mutex_lock(&mutex) == EOWNERDEAD);
    pthread_mutex_consistent(&mutex);
    pthread_create(&thread, NULL, lock_and_end, &mutex);
    usleep(10000); /* the thread waits for a living owner */
    pthread_mutex_unlock(&mutex);
    usleep(5000);
    show("the owner ended meanwhile", pthread_mutex_lock(&mutex) == EOWNERDEAD);
}

#define PROBE(name) if (!strcmp(argv[1], #name)) name()

int main(int argc, char **argv) {
    start_ns = now_ns();
    PROBE(timer_file);
    PROBE(timer_signal);
    PROBE(timer_thread);
    PROBE(interruptions);
    PROBE(main_exits);
    PROBE(counter);
    PROBE(naps_like_go);
    PROBE(endless_faults);
    PROBE(two_timer_threads);
    PROBE(two_alarms);
    PROBE(wide_select);
    PROBE(long_select);
    PROBE(socket_timeout);
    PROBE(robust_mutex);
    return 0;
}
