// Programs that a run must report.
#include "case.h"
#include <linux/futex.h>
#include <linux/netlink.h>
#include <sys/socket.h>

CASE(unsupported) {
    SHOW(syscall(SYS_io_uring_setup, 0, NULL)), SHOW(syscall(9999));
    setitimer(ITIMER_PROF, &(struct itimerval){.it_value = {1, 0}}, NULL);
    socket(AF_NETLINK, SOCK_RAW, NETLINK_SOCK_DIAG);
}

// Linux accepts each of these.
CASE(unsupported_flags) {
    enum { ROBUST_UNLOCK = 512 };
    SHOW(syscall(SYS_futex, &(int){1}, FUTEX_WAKE_PRIVATE | ROBUST_UNLOCK, 1, NULL, &(void *){NULL}, 0));
    SHOW(send(socket(AF_INET, SOCK_STREAM, 0), "x", 1, MSG_OOB));
    OK(syscall(SYS_clock_nanosleep, CLOCK_MONOTONIC, 2, &(struct timespec){0, 1}, NULL));
}

static volatile int is_done;
static void *finish(void *unused) { return usleep(1000), is_done = 1, unused; }

// The iterations differ, so there is no canonical place at which to preempt it.
CASE(counts_while_it_waits) {
    pthread_t thread;
    unsigned long count = 0;
    sigset_t all;
    sigfillset(&all), pthread_sigmask(SIG_BLOCK, &all, NULL), pthread_create(&thread, NULL, finish, NULL);
    while (!is_done) count++;
    SHOW(count > 0);
}

CASE(sleeps_as_a_file_says) {
    char text[16] = "";
    OK(read(OK(open("input", O_RDONLY)), text, sizeof text - 1)), sleep(atoi(text));
}
