/* Three workers race for a counter, and print the order in which they got it, with the times in ms.
   With -DCHANGED, they also log, allocate and read clocks, beside an idle thread. */
#include <assert.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

static int file, counter;

static long nanos(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1000000000 + now.tv_nsec;
}

static void *idle(void *unused) {
    for (;;) usleep(7000);
    return unused;
}

static void *work(void *name) {
    for (int round = 0; round < 60; round++) {
#ifdef CHANGED
        dprintf(2, "%ld %p\n", nanos(CLOCK_REALTIME), malloc(300));
        getrusage(RUSAGE_SELF, &(struct rusage){0});
#endif
        for (clockid_t clock = CLOCK_REALTIME; clock <= CLOCK_MONOTONIC; clock++) {
            long before = nanos(clock);
            assert(nanos(clock) > before);
        }

        int seen = counter;
        assert(write(file, name, 1) == 1);
        counter = seen + 1;

        long before = nanos(CLOCK_MONOTONIC);
        usleep(2000);
        assert(nanos(CLOCK_MONOTONIC) - before >= 2000000);
        printf("%s %ld\n", (char *)name, before / 1000000);
    }
    return NULL;
}

int main(void) {
    pthread_t threads[3];
    file = open("file", O_WRONLY | O_CREAT, 0600);
#ifdef CHANGED
    pthread_create(threads, NULL, idle, NULL);
#endif
    for (int at = 0; at < 3; at++) pthread_create(threads + at, NULL, work, "a\0b\0c" + 2 * at);
    for (int at = 0; at < 3; at++) pthread_join(threads[at], NULL);
    printf("count %d\n", counter);
}
