// The test framework of each C file. `PROGRAM` lists its cases, and `PROGRAM NAME` runs one.
//
// A case prints its observations. They must not depend on timing: `LATER` only makes it likely that
// the native run blocks, while the traced run always does.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { MS = 1000000 };

static struct { const char *name; void (*run)(void); } cases[100];
static int case_count;

#define CASE(NAME) \
    static void NAME(void); \
    __attribute__((constructor)) static void add_##NAME(void) { \
        cases[case_count].name = #NAME, cases[case_count++].run = NAME; \
    } \
    static void NAME(void)

// Prints an expression with its value, or with its errno if that is -1.
#define SHOW(...) show(#__VA_ARGS__, (errno = 0, (long)(__VA_ARGS__)))
static inline long show(const char *text, long value) {
    if (value == -1) dprintf(1, "%s: %m\n", text);
    else dprintf(1, "%s: %ld\n", text, value);
    return value;
}

// A step that must succeed.
#define OK(...) ok(#__VA_ARGS__, (long)(__VA_ARGS__))
static inline long ok(const char *text, long value) {
    if (value == -1) dprintf(2, "%s: %m\n", text), _exit(1);
    return value;
}

// Runs statements in a child after 20 ms, and gives its PID.
#define LATER(...) ({ pid_t child = OK(fork()); if (!child) { usleep(20000); __VA_ARGS__; _exit(0); } child; })

static inline int status_of(pid_t child) {
    int status;
    while (waitpid(child, &status, 0) < 0) OK(errno == EINTR ? 0 : -1);
    return status;
}

static inline long now(clockid_t clock) {
    struct timespec time;
    OK(clock_gettime(clock, &time));
    return time.tv_sec * 1000L * MS + time.tv_nsec;
}

static inline struct timespec after(clockid_t clock, long nanos) {
    long time = now(clock) + nanos;
    return (struct timespec){time / (1000L * MS), time % (1000L * MS)};
}

static volatile sig_atomic_t caught;
static inline void count_signal(int signal) { (void)signal, caught++; }
static inline void catch(int signal, int flags) {
    OK(sigaction(signal, &(struct sigaction){.sa_handler = count_signal, .sa_flags = flags}, NULL));
}

static inline sigset_t block(int signal) {
    sigset_t set;
    sigemptyset(&set), sigaddset(&set, signal), pthread_sigmask(SIG_BLOCK, &set, NULL);
    return set;
}

// Raises SIGALRM every 5 ms.
static inline void tick(int flags) {
    catch(SIGALRM, flags);
    OK(setitimer(ITIMER_REAL, &(struct itimerval){{0, 5000}, {0, 5000}}, NULL));
}

static inline void *shared(int file) {
    int flags = file < 0 ? MAP_SHARED | MAP_ANONYMOUS : MAP_SHARED;
    return (void *)OK(mmap(NULL, 4096, PROT_READ | PROT_WRITE, flags, file, 0));
}

static inline int create(const char *name) { return OK(open(name, O_RDWR | O_CREAT, 0600)); }

int main(int count, char **arguments) {
    for (int at = 0; at < case_count; at++)
        if (count < 2) puts(cases[at].name);
        else if (!strcmp(arguments[1], cases[at].name)) return cases[at].run(), 0;
    return count > 1;
}
