// Locks, semaphores, queues, futexes and pipes.
#include "case.h"
#include <mqueue.h>
#include <semaphore.h>
#include <sys/file.h>
#include <sys/msg.h>
#include <sys/sem.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/uio.h>

enum { BIG = 1 << 20 };
static char big[BIG];
static int ends[2];

CASE(a_read_with_nowait_never_blocks) {
    OK(pipe(ends));
    SHOW(preadv2(ends[0], &(struct iovec){&(char){0}, 1}, 1, -1, RWF_NOWAIT));
}

CASE(flock_waits_for_unlock_close_and_exit) {
    int held = create("f");
    OK(flock(held, LOCK_EX));
    SHOW(flock(create("f"), LOCK_EX | LOCK_NB));
    LATER(flock(held, LOCK_UN));
    SHOW(flock(held = create("f"), LOCK_EX));
    LATER(), close(held);
    SHOW(flock(create("f"), LOCK_SH));
    tick(0), SHOW(flock(create("f"), LOCK_EX));
}

CASE(record_locks_wait) {
    int file = create("f");
    struct flock all = {.l_type = F_WRLCK};
    OK(fcntl(file, F_SETLK, &all));
    pid_t child = LATER(OK(fcntl(file, F_SETLKW, &all)), OK(write(file, "b", 1)));
    usleep(50000), OK(write(file, "a", 1)), OK(lockf(file, F_ULOCK, -1)), OK(lockf(file, F_ULOCK, 0));
    SHOW(status_of(child)), OK(pread(file, big, 2, 0)), SHOW(big[0]);
    OK(fcntl(file, F_OFD_SETLK, &all)), LATER(), close(file);
    SHOW(fcntl(create("f"), F_OFD_SETLKW, &all));
}

CASE(system_v_semaphores_wait) {
    int set = OK(semget(IPC_PRIVATE, 1, 0600));
    struct sembuf down = {0, -1, 0};
    SHOW(semop(set, &(struct sembuf){0, -1, IPC_NOWAIT}, 1));
    SHOW(semtimedop(set, &down, 1, &(struct timespec){0, 10 * MS}));
    LATER(semop(set, &(struct sembuf){0, 1, 0}, 1)), SHOW(semop(set, &down, 1));
    LATER(semctl(set, 0, SETVAL, 1)), SHOW(semop(set, &down, 1));
    tick(SA_RESTART), SHOW(semop(set, &down, 1)), semctl(set, 0, IPC_RMID);
}

CASE(message_queues_wait) {
    int queue = OK(msgget(IPC_PRIVATE, 0600));
    long message[2] = {1, 7};
    LATER(msgsnd(queue, message, 8, 0));
    SHOW(msgrcv(queue, message, 8, 0, 0)), msgctl(queue, IPC_RMID, NULL);
    sprintf(big, "/whitewater-%d", getpid());
    mqd_t posix = mq_open(big, O_CREAT | O_RDWR, 0600, &(struct mq_attr){.mq_maxmsg = 1, .mq_msgsize = 8});
    struct timespec soon = after(CLOCK_REALTIME, 10 * MS);
    mq_unlink(big), SHOW(mq_timedreceive(posix, big, 8, NULL, &soon));
    LATER(mq_send(posix, "abc", 3, 0)), SHOW(mq_receive(posix, big, 8, NULL));
}

CASE(a_shared_futex_is_found_at_any_address) {
    int file = OK(memfd_create("m", 0));
    OK(ftruncate(file, 4096));
    sem_t *semaphore = shared(file);
    OK(sem_init(semaphore, 1, 0));
    LATER(sem_post(shared(file))), SHOW(sem_wait(semaphore));
}

static pthread_mutex_t *mutex_with(int protocol, int robustness) {
    pthread_mutex_t *mutex = shared(-1);
    pthread_mutexattr_t how;
    pthread_mutexattr_init(&how), pthread_mutexattr_setpshared(&how, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setprotocol(&how, protocol), pthread_mutexattr_setrobust(&how, robustness);
    return pthread_mutex_init(mutex, &how), mutex;
}

static int total;
static void *add(void *mutex) {
    for (int round = 0; round < 10; round++) {
        pthread_mutex_lock(mutex);
        int before = total;
        usleep(100), total = before + 1, pthread_mutex_unlock(mutex);
    }
    return NULL;
}

CASE(priority_inheritance_mutexes_exclude) {
    pthread_mutex_t *mutex = mutex_with(PTHREAD_PRIO_INHERIT, PTHREAD_MUTEX_STALLED);
    pthread_t threads[3];
    for (int at = 0; at < 3; at++) pthread_create(&threads[at], NULL, add, mutex);
    for (int at = 0; at < 3; at++) pthread_join(threads[at], NULL);
    SHOW(total), pthread_mutex_lock(mutex);
    struct timespec soon = after(CLOCK_REALTIME, 30 * MS);
    SHOW(status_of(LATER(_exit(pthread_mutex_timedlock(mutex, &soon)))) >> 8);
}

CASE(robust_mutexes_report_a_dead_owner) {
    OK(pipe(ends));
    for (int inherits = 0; inherits < 2; inherits++) {
        pthread_mutex_t *mutex = mutex_with(inherits ? PTHREAD_PRIO_INHERIT : 0, PTHREAD_MUTEX_ROBUST);
        LATER(pthread_mutex_lock(mutex), OK(write(ends[1], "x", 1)), usleep(20000));
        OK(read(ends[0], big, 1)), SHOW(pthread_mutex_lock(mutex) == EOWNERDEAD);
    }
}

// Reads to the end in a child, whose status is a checksum.
static pid_t drain(void) {
    unsigned sum = 0;
    for (int at = 0; at < BIG; at++) big[at] = at % 251;
    pid_t child = LATER(close(ends[1]); for (long got; (got = OK(read(ends[0], big, 50000)));)
        for (int at = 0; at < got; at++) sum = sum * 31 + big[at]; _exit(sum % 255));
    return close(ends[0]), child;
}

CASE(large_writes_complete) {
    struct iovec parts[] = {{big + 1, 70000}, {big, 0}, {big + 2, BIG / 2}, {big + 3, 5}};
    int file = create("f");
    for (int is_socket = 0; is_socket < 2; is_socket++) {
        OK(is_socket ? socketpair(AF_UNIX, SOCK_STREAM, 0, ends) : pipe(ends));
        pid_t child = drain();
        SHOW(write(ends[1], big, BIG)), SHOW(writev(ends[1], parts, 4));
        if (is_socket) SHOW(sendmsg(ends[1], &(struct msghdr){.msg_iov = parts, .msg_iovlen = 4}, 0));
        off_t offset = 0;
        OK(pwrite(file, big, BIG, 0));
        while (offset < BIG) OK(sendfile(ends[1], file, &offset, BIG));
        close(ends[1]), SHOW(status_of(child));
    }
}

CASE(an_interrupted_write_returns_its_count) {
    OK(pipe(ends)), tick(0);
    SHOW(write(ends[1], big, BIG) == fcntl(ends[1], F_GETPIPE_SZ)), SHOW(write(ends[1], big, BIG));
}

static int wakeups[2];
static void wake_up(int signal) { if (write(wakeups[1], &signal, 1) != 1) _exit(1); }
static void *write_all(void *unused) {
    for (long done = 0; done < BIG;) done += OK(write(ends[1], big + done, BIG - done));
    return caught = 1, unused;
}

CASE(a_handler_may_write_during_a_write) {
    pthread_t thread;
    OK(pipe(wakeups)), OK(pipe(ends)), signal(SIGUSR1, wake_up);
    pid_t child = drain();
    pthread_create(&thread, NULL, write_all, NULL);
    pid_t sender = LATER(close(ends[1]); for (;;) kill(getppid(), SIGUSR1), usleep(1000));
    while (!caught) poll(NULL, 0, 1);
    kill(sender, SIGKILL), pthread_join(thread, NULL), close(ends[1]), SHOW(status_of(child));
}

static void *shut_down(void *unused) {
    // Data shows that the write has begun.
    return poll(&(struct pollfd){ends[0], POLLIN, 0}, 1, -1), shutdown(ends[1], SHUT_RDWR), close(ends[1]), unused;
}

CASE(closing_ends_a_write) {
    pthread_t thread;
    OK(pipe(wakeups)), OK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends)), pthread_create(&thread, NULL, shut_down, NULL);
    SHOW(OK(write(ends[1], big, BIG)) < BIG), SHOW(write(wakeups[1], "abc", 3));
}

CASE(recvmsg_waits_for_all) {
    struct iovec parts[] = {{big, 3}, {big + 3, 3}};
    OK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
    LATER(OK(write(ends[1], "ab", 2)), usleep(5000), OK(write(ends[1], "cdefg", 5)));
    SHOW(recvmsg(ends[0], &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_WAITALL)), SHOW(strcmp(big, "abcdef"));
}

CASE(a_datagram_waits_for_room) {
    struct sockaddr address = {AF_UNIX, "socket"};
    int to = OK(socket(AF_UNIX, SOCK_DGRAM, 0)), from = OK(socket(AF_UNIX, SOCK_DGRAM, 0));
    OK(bind(to, &address, sizeof address));
    pid_t child = LATER(for (int left = 600; left--;) OK(read(to, big, 1)));
    for (int left = 600; left--;) OK(sendto(from, "x", 1, 0, &address, sizeof address));
    SHOW(status_of(child));
}

static void *outlive(void *main) {
    SHOW(pthread_join((pthread_t)main, NULL)), OK(pipe(ends));
    LATER(OK(write(ends[1], "x", 1))), SHOW(read(ends[0], big, 1));
    return NULL;
}

CASE(the_main_thread_may_exit_first) {
    pthread_t thread;
    pthread_create(&thread, NULL, outlive, (void *)pthread_self()), pthread_exit(NULL);
}

CASE(splice_waits_for_both_ends) {
    int source[2];
    OK(pipe(source));
    LATER(OK(write(source[1], big, BIG))), close(source[1]), OK(pipe(ends));
    pid_t child = drain();
    long moved = 0;
    for (long now; (now = OK(splice(source[0], NULL, ends[1], NULL, BIG, 0)));) moved += now;
    close(ends[1]), SHOW(moved), SHOW(status_of(child));
}

CASE(a_fifo_opens_in_either_order) {
    OK(mkfifo("fifo", 0600));
    pid_t child = LATER(OK(write(OK(open("fifo", O_WRONLY | O_CREAT | O_TRUNC, 0600)), "abc", 3)));
    int fifo = OK(open("fifo", O_RDONLY));
    SHOW(read(fifo, big, 9)), SHOW(read(fifo, big, 9)), close(fifo), status_of(child);
    child = LATER(_exit(read(OK(open("fifo", O_RDONLY)), big, 9)));
    SHOW(write(fifo = OK(open("fifo", O_WRONLY)), "ab", 2)), SHOW(status_of(child) >> 8), close(fifo);
    child = LATER(usleep(20000), OK(open("fifo", O_WRONLY)));
    SHOW(close(open("fifo", O_RDONLY))), SHOW(status_of(child));
}
