// Interval timers, POSIX timers and timerfds.
#include "case.h"
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <sys/timex.h>

static void arm(int timer, long interval, long value) {
    OK(timerfd_settime(timer, 0, &(struct itimerspec){{0, interval}, {0, value}}, NULL));
}

CASE(itimer_expires_once_and_is_not_inherited) {
    struct itimerval old;
    sigset_t set = block(SIGALRM);
    SHOW(alarm(100));
    SHOW(status_of(LATER(_exit(alarm(0)))));
    long began = now(CLOCK_MONOTONIC);
    OK(setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {0, 30000}}, &old));
    SHOW(old.it_value.tv_sec > 50 && old.it_value.tv_sec < 100);
    SHOW(sigwaitinfo(&set, NULL));
    SHOW(now(CLOCK_MONOTONIC) - began >= 30 * MS);
    OK(getitimer(ITIMER_REAL, &old)), SHOW(old.it_value.tv_sec + old.it_value.tv_usec);
    SHOW(setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {0, 1000000}}, NULL));
    SHOW(getitimer(7, &old));
}

CASE(alarm_survives_exec_and_kills) {
    SHOW(status_of(LATER(ualarm(50000, 0), execlp("sleep", "sleep", "100", NULL))));
}

CASE(posix_timer_carries_its_value_and_counts_overruns) {
    sigset_t set = block(SIGRTMIN);
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGRTMIN};
    siginfo_t info;
    timer_t timer;
    event.sigev_value.sival_int = 42;
    OK(timer_create(CLOCK_REALTIME, &event, &timer));
    OK(timer_settime(timer, TIMER_ABSTIME, &(struct itimerspec){{0, MS}, after(CLOCK_REALTIME, MS)}, NULL));
    usleep(30000);
    SHOW(sigwaitinfo(&set, &info) == SIGRTMIN), SHOW(info.si_code), SHOW(info.si_value.sival_int);
    SHOW(timer_getoverrun(timer) >= 20);
    SHOW(timer_delete(timer)), SHOW(timer_delete(timer));
    SHOW(timer_create(99, NULL, &timer));
}

static void post(union sigval value) { OK(eventfd_write(value.sival_int, 7)); }

CASE(posix_timer_starts_a_thread) {
    struct sigevent event = {.sigev_notify = SIGEV_THREAD, .sigev_notify_function = post};
    eventfd_t value;
    timer_t timer;
    event.sigev_value.sival_int = OK(eventfd(0, 0));
    OK(timer_create(CLOCK_MONOTONIC, &event, &timer));
    OK(timer_settime(timer, 0, &(struct itimerspec){.it_value = {0, 5 * MS}}, NULL));
    OK(eventfd_read(event.sigev_value.sival_int, &value)), SHOW(value);
}

CASE(posix_timers_share_a_signal) {
    sigset_t set = block(SIGRTMIN);
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGRTMIN};
    int counts[2] = {0};
    siginfo_t info;
    timer_t timer;
    struct itimerspec period = {{0, 5 * MS}, after(CLOCK_MONOTONIC, 5 * MS)};
    for (; event.sigev_value.sival_int < 2; event.sigev_value.sival_int++)
        OK(timer_create(CLOCK_MONOTONIC, &event, &timer)), OK(timer_settime(timer, TIMER_ABSTIME, &period, NULL));
    while (counts[0] < 5 || counts[1] < 5) OK(sigwaitinfo(&set, &info)), counts[info.si_value.sival_int]++;
    SHOW(info.si_code);
}

CASE(timerfd_wakes_epoll_and_counts) {
    int timer = OK(timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK)), set = OK(epoll_create1(0));
    struct epoll_event event = {.events = EPOLLIN};
    struct itimerspec left;
    long count;
    OK(epoll_ctl(set, EPOLL_CTL_ADD, timer, &event));
    SHOW(read(timer, &count, 8));
    arm(timer, 0, 10 * MS);
    SHOW(epoll_wait(set, &event, 1, -1)), SHOW(read(timer, &count, 8)), SHOW(count);
    arm(timer, MS / 10, MS), usleep(30000);
    OK(read(timer, &count, 8)), SHOW(count > 200);
    OK(timerfd_gettime(timer, &left)), SHOW(left.it_interval.tv_nsec);
    // Setting the timer discards its pending expirations.
    usleep(5000), arm(timer, 0, 0), SHOW(epoll_wait(set, &event, 1, 10));
    SHOW(timerfd_gettime(OK(eventfd(0, 0)), &left));
}

CASE(timerfd_follows_dup_and_close) {
    int timer = OK(timerfd_create(CLOCK_BOOTTIME, 0)), copy = OK(dup(timer));
    long count;
    arm(timer, 0, 10 * MS), close(timer);
    SHOW(read(copy, &count, 8));
    arm(copy, MS, MS), close(copy);
    // These eventfds reuse the closed timer's descriptor numbers and its eventfd ID.
    struct pollfd others[] = {{OK(eventfd(0, 0)), POLLIN, 0}, {OK(eventfd(0, 0)), POLLIN, 0}};
    SHOW(poll(others, 2, 10));
}

CASE(sleeps_reject_invalid_times) {
    struct timex clock = {0};
    SHOW(nanosleep(&(struct timespec){0, 1000 * MS}, NULL));
    SHOW(nanosleep(&(struct timespec){-1, 0}, NULL));
    SHOW(syscall(SYS_select, 0, NULL, NULL, NULL, &(struct timeval){0, -1}));
    OK(adjtimex(&clock)), SHOW(labs(clock.time.tv_sec - time(NULL)) < 60);
}

// MySQL measures its clocks so. The extra read shifts the pairs against the tracer's yields.
CASE(a_clock_ticks_within_some_pair_of_reads) {
    for (int shift = 0; shift < 2; shift++) {
        usleep(1);
        if (shift) now(CLOCK_MONOTONIC);
        long tries = 20000000, first;
        do first = now(CLOCK_MONOTONIC) / MS;
        while (now(CLOCK_MONOTONIC) / MS == first && --tries);
        SHOW(tries > 0);
    }
}

// The general registers of these loops repeat, but they are no spin loops, and take no virtual time.
CASE(a_counter_in_memory_is_progress) {
    static long left = 60000000L << 8;  // The flags depend on the low byte.
    __asm__ volatile("1: lock subq $256, %0; jg 1b" : "+m"(left));
    SHOW(left);
}

CASE(a_floating_point_counter_is_progress) {
    double count = 0;
    while (count < 3e8) count += 1;
    SHOW(count);
}

// libc calls the vDSO for this.
CASE(unknown_clock) {
    for (clockid_t clock = 10; clock < 1000; clock += 90) {
        printf("%d\n", clock_gettime(clock, &(struct timespec){}) < 0 ? errno : 0);
    }
}
