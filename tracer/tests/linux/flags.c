// Each case makes one syscall with each of the 32 bits of its flags, and prints the bit and the errno.
// The traced call must end as the native one, or be refused with a caveat.
#include "case.h"
#include <arpa/inet.h>
#include <linux/aio_abi.h>
#include <linux/futex.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/msg.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/uio.h>

static char byte[1];
static struct iovec part = {byte, 1};
static struct mmsghdr message = {.msg_hdr = {.msg_iov = &part, .msg_iovlen = 1}};
static char output[512];

// A case with the name of the syscall. Each bit gets a process of its own, in which the arguments are evaluated.
#define EACH_BIT(NAME, ...) \
    CASE(NAME##_flags) { \
        for (int bit = 0; bit < 32; bit++) { \
            long flag = 1L << bit; \
            pid_t child = OK(fork()); \
            if (!child) dprintf(1, "%#lx %d\n", flag, syscall(SYS_##NAME, __VA_ARGS__) < 0 ? errno : 0), _exit(0); \
            status_of(child); \
        } \
    }

static int file(void) {
    int made = (unlink("file"), create("file"));
    return OK(write(made, "text", 4)), OK(lseek(made, 0, SEEK_SET)), made;
}

static const char *existing(void) { return close(file()), "file"; }
static const char *absent(void) { return unlink("new"), "new"; }

// One end of a pipe that holds a byte.
static int pipe_end(int end) {
    int ends[2];
    return OK(pipe(ends)), OK(write(ends[1], "x", 1)), ends[end];
}

// A listening socket with a pending connection from `*client`.
static int listener(int *client) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int server = OK(socket(AF_INET, SOCK_STREAM, 0));
    OK(bind(server, (void *)&address, sizeof address)), OK(listen(server, 1));
    OK(getsockname(server, (void *)&address, &(socklen_t){sizeof address}));
    *client = OK(socket(AF_INET, SOCK_STREAM, 0));
    return OK(connect(*client, (void *)&address, sizeof address)), server;
}

// A TCP socket that has a byte to read.
static int connected(void) {
    int client, peer = OK(accept(listener(&client), NULL, NULL));
    return OK(write(peer, "x", 1)), OK(poll(&(struct pollfd){client, POLLIN, 0}, 1, -1)), client;
}

static int new_timer(void) {
    int timer;
    return OK(syscall(SYS_timer_create, CLOCK_MONOTONIC, NULL, &timer)), timer;
}

static aio_context_t context(void) {
    aio_context_t made = 0;
    return OK(syscall(SYS_io_setup, 1, &made)), made;
}

static struct iocb **request(int flags) {
    static struct iocb block, *list = &block;
    block = (struct iocb){.aio_lio_opcode = IOCB_CMD_PWRITE, .aio_fildes = file(), .aio_buf = (long)byte, .aio_nbytes = 1};
    return block.aio_rw_flags = flags, &list;
}

// The results for these bits depend on the settings of Linux, and the last bit is its own.
static long sending(long flag) { return flag & ~(MSG_FASTOPEN | 0x80000000L); }
static long receiving(long flag) { return flag & ~(MSG_OOB | 0x80000000L); }

// An operation of its own is no flag, and some of them block.
EACH_BIT(futex, &(int){0}, FUTEX_WAKE | (flag & ~0xf), 1, NULL, &(void *){NULL}, 0)
EACH_BIT(getrandom, byte, 1, flag)

EACH_BIT(clock_nanosleep, CLOCK_MONOTONIC, flag, &(struct timespec){0, 1}, NULL)
EACH_BIT(timer_settime, new_timer(), flag, &(struct itimerspec){}, NULL)
EACH_BIT(timerfd_create, CLOCK_MONOTONIC, flag)
EACH_BIT(timerfd_settime, timerfd_create(CLOCK_REALTIME, 0), flag, &(struct itimerspec){}, NULL)
EACH_BIT(eventfd2, 0, flag)

EACH_BIT(socket, AF_INET, SOCK_STREAM | (flag & ~0xf), 0)
EACH_BIT(accept4, listener(&(int){0}), NULL, NULL, flag)
EACH_BIT(sendto, connected(), byte, 1, sending(flag), NULL, 0)
EACH_BIT(sendmsg, connected(), &message.msg_hdr, sending(flag))
EACH_BIT(sendmmsg, connected(), &message, 1, sending(flag))
EACH_BIT(recvfrom, connected(), byte, 1, receiving(flag), NULL, NULL)
EACH_BIT(recvmsg, connected(), &message.msg_hdr, receiving(flag))
EACH_BIT(recvmmsg, connected(), &message, 1, receiving(flag), NULL)

EACH_BIT(preadv2, file(), &part, 1, 0L, 0L, flag)
EACH_BIT(pwritev2, file(), &part, 1, 0L, 0L, flag)
// Whether a file system supports these two decides the native result.
EACH_BIT(io_submit, context(), 1, request(flag & ~(RWF_NOWAIT | 0x80)))
EACH_BIT(fallocate, file(), flag, 0L, 4096L)
EACH_BIT(sync_file_range, file(), 0L, 0L, flag)
EACH_BIT(msync, shared(file()), 4096L, flag)
EACH_BIT(copy_file_range, file(), NULL, create("copy"), NULL, 1L, flag)
EACH_BIT(splice, pipe_end(0), NULL, pipe_end(1), NULL, 1L, flag)
EACH_BIT(tee, pipe_end(0), pipe_end(1), 1L, flag)
EACH_BIT(vmsplice, pipe_end(1), &part, 1L, flag)

EACH_BIT(open, existing(), flag, 0600)
EACH_BIT(openat, AT_FDCWD, existing(), flag, 0600)
EACH_BIT(renameat2, AT_FDCWD, existing(), AT_FDCWD, absent(), flag)
EACH_BIT(unlinkat, AT_FDCWD, existing(), flag)
EACH_BIT(linkat, AT_FDCWD, existing(), AT_FDCWD, absent(), flag)
EACH_BIT(newfstatat, AT_FDCWD, existing(), output, flag)
EACH_BIT(statx, AT_FDCWD, existing(), flag, 0, output)
EACH_BIT(utimensat, AT_FDCWD, existing(), NULL, flag)
EACH_BIT(dup3, 0, 50, flag)
EACH_BIT(close_range, 50, 60, flag)

EACH_BIT(flock, file(), flag)
// No queue has this id, so none is left behind.
EACH_BIT(msgsnd, -1, output, 1L, flag)
EACH_BIT(msgrcv, -1, output, 1L, 0L, flag)
EACH_BIT(wait4, -1, NULL, flag, NULL)
EACH_BIT(waitid, P_ALL, 0, output, WEXITED | flag, NULL)
// A signal to a process group needs its leader.
EACH_BIT(pidfd_send_signal, (setpgid(0, 0), syscall(SYS_pidfd_open, getpid(), 0)), 0, NULL, flag)
