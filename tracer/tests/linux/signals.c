// The interruption of blocking syscalls, signalfd, and signals between processes.
#include "case.h"
#include <semaphore.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>

static int ends[2];
static char byte;

CASE(sa_restart_restarts_read_wait_and_sem_wait) {
    sem_t *semaphore = shared(-1);
    OK(pipe(ends)), OK(sem_init(semaphore, 1, 0)), tick(SA_RESTART);
    pid_t child = LATER(OK(write(ends[1], "x", 1)), usleep(20000), sem_post(semaphore), usleep(20000));
    SHOW(read(ends[0], &byte, 1)), SHOW(sem_wait(semaphore)), SHOW(waitpid(child, NULL, 0) == child);
    SHOW(caught > 0);
}

CASE(without_sa_restart_they_fail) {
    sem_t semaphore;
    OK(pipe(ends)), OK(sem_init(&semaphore, 0, 0)), tick(0);
    pid_t child = LATER(pause());
    SHOW(read(ends[0], &byte, 1)), SHOW(sem_wait(&semaphore)), SHOW(waitpid(child, NULL, 0));
    kill(child, SIGKILL), SHOW(status_of(child));
}

CASE(some_calls_are_never_restarted) {
    struct timespec left = {0};
    struct timeval timeout = {100, 0};
    sigset_t set = block(SIGUSR1), none;
    sigemptyset(&none), tick(SA_RESTART);
    SHOW(poll(NULL, 0, -1)), SHOW(pause()), SHOW(sigwaitinfo(&set, NULL)), SHOW(sigsuspend(&none));
    SHOW(epoll_wait(OK(epoll_create1(0)), &(struct epoll_event){0}, 1, -1));
    SHOW(ppoll(NULL, 0, NULL, &none));
    SHOW(nanosleep(&(struct timespec){100, 0}, &left)), SHOW(left.tv_sec > 50);
    SHOW(select(0, NULL, NULL, NULL, &timeout)), SHOW(timeout.tv_sec > 50 && timeout.tv_sec < 100);
    OK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
    OK(setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout));
    SHOW(read(ends[0], &byte, 1));
}

CASE(ignored_signals_interrupt_nothing) {
    signal(SIGUSR1, SIG_IGN);
    LATER(kill(getppid(), SIGUSR1), kill(getppid(), SIGWINCH));
    SHOW(usleep(100000));
}

static void *read_one(void *unused) { return unused = (void *)read(ends[0], &byte, 1); }

CASE(one_thread_takes_a_signal) {
    pthread_t thread;
    void *result;
    OK(pipe(ends)), catch(SIGUSR1, 0), pthread_create(&thread, NULL, read_one, NULL);
    LATER(kill(getppid(), SIGUSR1));
    while (!caught) usleep(100000);
    OK(write(ends[1], "x", 1)), pthread_join(thread, &result), SHOW(result), SHOW(caught);
}

CASE(signalfd_wakes_read_poll_and_epoll) {
    sigset_t set = block(SIGURG);
    int signals = OK(signalfd(-1, &set, 0)), epoll = OK(epoll_create1(0));
    struct epoll_event event = {.events = EPOLLIN};
    struct signalfd_siginfo info;
    OK(epoll_ctl(epoll, EPOLL_CTL_ADD, signals, &event));
    for (int how = 0; how < 4; how++) {
        if (how == 3) raise(SIGURG);
        else LATER(kill(getppid(), SIGURG));
        if (how == 1) SHOW(poll(&(struct pollfd){signals, POLLIN, 0}, 1, -1));
        if (how >= 2) SHOW(epoll_wait(epoll, &event, 1, -1)), SHOW(epoll_wait(epoll, &event, 1, -1));
        SHOW(read(signals, &info, sizeof info)), SHOW(info.ssi_signo);
    }
    block(SIGUSR1), raise(SIGUSR1), SHOW(epoll_wait(epoll, &event, 1, 10));
}

CASE(sigstop_holds_a_process_until_sigcont) {
    OK(pipe(ends));
    pid_t child = LATER(OK(write(ends[1], "x", 1)), raise(SIGSTOP), OK(write(ends[1], "y", 1)));
    struct pollfd output = {ends[0], POLLIN, 0};
    OK(read(ends[0], &byte, 1)), SHOW(poll(&output, 1, 50));
    do kill(child, SIGCONT);
    while (!poll(&output, 1, 10));
    SHOW(status_of(child));
}

CASE(an_orphan_gets_its_parent_death_signal) {
    int ready[2];
    OK(pipe(ends)), OK(pipe(ready));
    pid_t child = LATER(LATER(prctl(PR_SET_PDEATHSIG, SIGTERM), OK(write(ready[1], "x", 1)), pause()), pause());
    close(ends[1]), OK(read(ready[0], &byte, 1)), kill(child, SIGKILL);
    SHOW(status_of(child)), SHOW(read(ends[0], &byte, 1));
}

CASE(a_subreaper_waits_for_orphans) {
    OK(prctl(PR_SET_CHILD_SUBREAPER, 1)), status_of(LATER(LATER(_exit(3))));
    SHOW(status_of(-1) >> 8);
}

CASE(orphans_are_reaped) {
    OK(pipe(ends));
    // In a native run, any ancestor may be the subreaper.
    if (getppid() != 1) prctl(PR_SET_CHILD_SUBREAPER, 1), signal(SIGCHLD, SIG_IGN);
    for (pid_t orphan, round = 0; round < 3; round++) {
        LATER(orphan = LATER(), OK(write(ends[1], &orphan, sizeof orphan)));
        OK(read(ends[0], &orphan, sizeof orphan));
        while (!kill(orphan, 0)) usleep(5000);
        SHOW(round);
    }
}

static sem_t turns[2];
static void *ping(void *own) {
    while (!caught) sem_post(&turns[!own]), sem_wait(&turns[!!own]);
    return sem_post(&turns[!own]), NULL;
}

CASE(busy_threads_do_not_starve_timers) {
    pthread_t thread;
    tick(SA_RESTART), pthread_create(&thread, NULL, ping, turns), ping(NULL);
    SHOW(pthread_join(thread, NULL));
}
