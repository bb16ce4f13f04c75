// TCP and UDP sockets on the loopback interface.
#include "case.h"

#include <arpa/inet.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <sys/ioctl.h>

#define ARGS(address) (struct sockaddr *)&(address).storage, (address).length

typedef struct { struct sockaddr_storage storage; socklen_t length; } Address;
typedef struct { int client, server; } Pair;

static char buffer[1 << 16];

// Nothing else uses the ports of a new network namespace, and its sysctls have their defaults.
__attribute__((constructor)) static void isolate(void) {
    if (unshare(CLONE_NEWNET)) OK(unshare(CLONE_NEWUSER | CLONE_NEWNET));
    OK(ioctl(socket(AF_INET, SOCK_DGRAM, 0), SIOCSIFFLAGS, &(struct ifreq){.ifr_name = "lo", .ifr_flags = IFF_UP}));
}

static Address address(const char *ip, int port) {
    Address it = {.length = strchr(ip, ':') ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in)};
    struct sockaddr_in *four = (void *)&it.storage;
    struct sockaddr_in6 *six = (void *)&it.storage;
    four->sin_family = strchr(ip, ':') ? AF_INET6 : AF_INET, four->sin_port = htons(port);
    inet_pton(four->sin_family, ip, strchr(ip, ':') ? (void *)&six->sin6_addr : (void *)&four->sin_addr);
    return it;
}

static int tcp(const char *ip) { return OK(socket(strchr(ip, ':') ? AF_INET6 : AF_INET, SOCK_STREAM, 0)); }
static int bind_to(int it, const char *ip, int port) { Address at = address(ip, port); return bind(it, ARGS(at)); }
static int dial(int it, const char *ip, int port) { Address to = address(ip, port); return connect(it, ARGS(to)); }
static int set(int it, int level, int name, int value) { return setsockopt(it, level, name, &value, sizeof value); }
static int with(int it, int level, int name) { OK(set(it, level, name, 1)); return it; }
static int nonblocking(int it) { OK(fcntl(it, F_SETFL, O_NONBLOCK)); return it; }
static int state(int it) { struct tcp_info info; OK(getsockopt(it, SOL_TCP, TCP_INFO, &info, &(socklen_t){sizeof info})); return info.tcpi_state; }
static int queue(int it, int request) { int bytes; return ioctl(it, request, &bytes) < 0 ? -1 : bytes; }

static int get(int it, int level, int name) {
    int value = 0;
    return getsockopt(it, level, name, &value, &(socklen_t){sizeof value}) < 0 ? -1 : value;
}

static int port_of(int it) {
    struct sockaddr_in6 own;
    OK(getsockname(it, (void *)&own, &(socklen_t){sizeof own}));
    return ntohs(own.sin6_port);
}

// Waits for one of these events, an error or a hangup.
static int await(int it, short events) {
    struct pollfd asked = {it, events, 0};
    OK(poll(&asked, 1, 60000));
    return asked.revents;
}

static void show_ip(const char *what, int it, int (*name)(int, struct sockaddr *, socklen_t *)) {
    union { struct sockaddr any; struct sockaddr_in four; struct sockaddr_in6 six; } at;
    if (name(it, &at.any, &(socklen_t){sizeof at}) < 0) return (void)show(what, -1);
    void *ip = at.any.sa_family == AF_INET ? (void *)&at.four.sin_addr : (void *)&at.six.sin6_addr;
    dprintf(1, "%s %s\n", what, inet_ntop(at.any.sa_family, ip, buffer, sizeof buffer));
}

static void show_ips(int it) { show_ip("local", it, (void *)getsockname), show_ip("peer", it, (void *)getpeername); }

static int bound(const char *ip) { int it = tcp(ip); OK(bind_to(it, ip, 0)); return it; }
static int listener(const char *ip) { int it = bound(ip); OK(listen(it, 8)); return it; }

static Pair connected(void) {
    int listening = listener("127.0.0.1"), client = tcp("");
    OK(dial(client, "127.0.0.1", port_of(listening)));
    Pair pair = {client, OK(accept(listening, NULL, NULL))};
    close(listening);
    return pair;
}

CASE(unconnected) {
    int it = tcp("");
    SHOW(read(it, buffer, 1)), SHOW(send(it, "x", 1, MSG_NOSIGNAL)), SHOW(await(it, POLLIN | POLLOUT));
    SHOW(accept(it, NULL, NULL)), SHOW(shutdown(it, SHUT_RDWR)), SHOW(state(it));
    show_ips(it), show_ips(tcp("::"));
    SHOW(read(listener("127.0.0.1"), buffer, 1));
    SHOW(socket(AF_INET, SOCK_STREAM, IPPROTO_UDP));
}

CASE(wrong_addresses) {
    SHOW(bind_to(tcp(""), "::1", 0)), SHOW(bind_to(tcp("::"), "127.0.0.1", 0));
    SHOW(dial(tcp(""), "::1", 1)), SHOW(dial(tcp("::"), "127.0.0.1", 1));
    SHOW(bind_to(bound("127.0.0.1"), "127.0.0.1", 0));
    SHOW(bind_to(with(tcp("::"), SOL_IPV6, IPV6_V6ONLY), "::ffff:127.0.0.1", 0));
    SHOW(dial(with(tcp("::"), SOL_IPV6, IPV6_V6ONLY), "::ffff:127.0.0.1", 1));
}

CASE(address_in_use) {
    const char *ips[] = {"0.0.0.0", "127.0.0.1", "127.0.0.2", "::", "::1", "::ffff:127.0.0.1"};
    for (int v6_only = 0; v6_only < 2; v6_only++)
        for (int one = 0; one < 6 - v6_only; one++)
            for (int other = 0; other < 6; other++) {
                int first = tcp(ips[one]), second = tcp(ips[other]), reserved = bound("::"), port = port_of(reserved);
                close(reserved), set(first, SOL_IPV6, IPV6_V6ONLY, v6_only), OK(bind_to(first, ips[one], port));
                dprintf(1, "%d %s %s ", v6_only, ips[one], ips[other]), show("bind", bind_to(second, ips[other], port));
                close(first), close(second);
            }
}

CASE(reuse_address) {
    int first = with(tcp(""), SOL_SOCKET, SO_REUSEADDR), second = with(tcp(""), SOL_SOCKET, SO_REUSEADDR);
    OK(bind_to(first, "127.0.0.1", 0));
    int port = port_of(first);
    SHOW(bind_to(second, "127.0.0.1", port)), SHOW(bind_to(tcp(""), "127.0.0.1", port));
    SHOW(listen(first, 1)), SHOW(listen(first, 2)), SHOW(listen(second, 1));
    SHOW(bind_to(with(tcp(""), SOL_SOCKET, SO_REUSEADDR), "0.0.0.0", port));
    close(first), SHOW(listen(second, 1));
}

CASE(reuse_port) {
    struct pollfd listeners[2];
    int accepted[2] = {0}, right = 0;
    for (int at = 0; at < 2; at++) {
        listeners[at] = (struct pollfd){with(tcp(""), SOL_SOCKET, SO_REUSEPORT), POLLIN, 0};
        OK(bind_to(listeners[at].fd, "127.0.0.1", at ? port_of(listeners[0].fd) : 0)), OK(listen(listeners[at].fd, 8));
    }
    for (int left = 64; left--;) {
        struct sockaddr_in peer;
        int client = tcp("");
        OK(dial(client, "127.0.0.1", port_of(listeners[0].fd))), OK(poll(listeners, 2, -1));
        int at = listeners[1].revents != 0;
        close(OK(accept(listeners[at].fd, (void *)&peer, &(socklen_t){sizeof peer})));
        accepted[at]++, right += ntohs(peer.sin_port) == port_of(client), close(client);
    }
    SHOW(accepted[0] && accepted[1]), SHOW(right);
}

CASE(listen_without_bind) {
    int it = tcp(""), client = tcp("");
    SHOW(listen(it, 1)), SHOW(port_of(it) > 0), show_ips(it), SHOW(state(it)), SHOW(get(it, SOL_SOCKET, SO_ACCEPTCONN));
    SHOW(dial(client, "0.0.0.0", port_of(it))), show_ips(client), show_ips(OK(accept(it, NULL, NULL)));
    SHOW(listen(client, 1)), SHOW(dial(it, "127.0.0.1", 1));
}

CASE(ipv6_loopback) {
    int six = listener("::"), client = tcp("::"), mapped = tcp("::");
    SHOW(dial(client, "::1", port_of(six))), show_ips(client), show_ips(OK(accept(six, NULL, NULL)));
    SHOW(dial(mapped, "::ffff:127.0.0.1", port_of(six))), show_ips(mapped), show_ips(OK(accept(six, NULL, NULL)));
    SHOW(dial(tcp("::"), "::1", port_of(listener("0.0.0.0"))));
    SHOW(set(six, SOL_IPV6, IPV6_V6ONLY, 1));
}

CASE(connect_twice) {
    int port = port_of(listener("127.0.0.1")), it = nonblocking(tcp("")), blocking = tcp("");
    SHOW(dial(it, "127.0.0.1", port)), SHOW(await(it, POLLOUT));
    SHOW(dial(it, "127.0.0.1", port)), SHOW(dial(it, "127.0.0.1", port));
    SHOW(dial(blocking, "127.0.0.1", port)), SHOW(dial(blocking, "127.0.0.1", port));
}

CASE(connect_after_refusal) {
    int server = bound("127.0.0.1"), port = port_of(server), it = with(tcp(""), SOL_TCP, TCP_NODELAY), other = nonblocking(tcp(""));
    OK(fcntl(it, F_SETFD, FD_CLOEXEC));
    SHOW(dial(it, "127.0.0.1", port)), SHOW(get(it, SOL_SOCKET, SO_ERROR)), SHOW(dial(it, "127.0.0.1", port));
    SHOW(dial(other, "127.0.0.1", port)), SHOW(await(other, POLLIN | POLLOUT)), show_ip("peer", other, (void *)getpeername);
    SHOW(get(other, SOL_SOCKET, SO_ERROR)), SHOW(await(other, POLLOUT)), SHOW(dial(other, "127.0.0.1", port));
    OK(listen(server, 8));
    SHOW(dial(it, "127.0.0.1", port)), SHOW(write(it, "abc", 3)), SHOW(read(accept(server, NULL, NULL), buffer, 9));
    SHOW(dial(other, "127.0.0.1", port)), SHOW(await(other, POLLOUT)), SHOW(get(other, SOL_SOCKET, SO_ERROR));
    SHOW(get(it, SOL_TCP, TCP_NODELAY)), SHOW(fcntl(it, F_GETFD)), SHOW(fcntl(other, F_GETFD)), SHOW(dup(it) - other);
}

CASE(full_backlog) {
    int server = bound("127.0.0.1"), port = port_of(server), late = tcp("");
    OK(listen(server, 0)), OK(dial(tcp(""), "127.0.0.1", port)), await(server, POLLIN);
    OK(setsockopt(late, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){0, 10000}, sizeof(struct timeval)));
    SHOW(dial(late, "127.0.0.1", port)), SHOW(dial(nonblocking(late), "127.0.0.1", port));
    SHOW(state(late)), SHOW(write(late, "x", 1)), SHOW(read(late, buffer, 1));
    OK(accept(server, NULL, NULL)), SHOW(await(late, POLLOUT)), SHOW(state(late));
}

static void show_reset(int it) {
    SHOW(await(it, 0)), SHOW(await(it, POLLIN | POLLOUT | POLLRDHUP)), SHOW(state(it)), show_ips(it);
    SHOW(read(it, buffer, 9)), SHOW(read(it, buffer, 9)), SHOW(read(it, buffer, 9));
    SHOW(send(it, "x", 1, MSG_NOSIGNAL)), SHOW(await(it, 0)), SHOW(shutdown(it, SHUT_RDWR));
}

CASE(reset_by_unread_data) {
    Pair it = connected();
    OK(write(it.client, "x", 1)), await(it.server, POLLIN), close(it.server), show_reset(it.client);
}

CASE(reset_by_linger) {
    Pair it = connected();
    struct linger linger = {1, 0};
    OK(setsockopt(it.client, SOL_SOCKET, SO_LINGER, &linger, sizeof linger)), linger.l_onoff = 0;
    SHOW(getsockopt(it.client, SOL_SOCKET, SO_LINGER, &linger, &(socklen_t){sizeof linger})), SHOW(linger.l_onoff);
    close(it.client), show_reset(it.server);
    it = connected(), OK(setsockopt(it.client, SOL_SOCKET, SO_LINGER, &linger, sizeof linger));
    OK(shutdown(it.client, SHUT_RDWR)), SHOW(read(it.server, buffer, 1));
}

CASE(reset_by_disconnect) {
    Pair it = connected();
    SHOW(connect(it.client, &(struct sockaddr){AF_UNSPEC, {0}}, sizeof(struct sockaddr))), show_reset(it.server);
    SHOW(dial(it.client, "127.0.0.1", port_of(listener("127.0.0.1"))));
}

CASE(reset_by_closed_listener) {
    int server = listener("127.0.0.1"), client = tcp("");
    OK(dial(client, "127.0.0.1", port_of(server))), await(server, POLLIN), close(server), show_reset(client);
}

CASE(write_to_closed_peer) {
    Pair it = connected();
    close(it.server), SHOW(read(it.client, buffer, 1)), SHOW(state(it.client)), SHOW(write(it.client, "x", 1));
    SHOW(await(it.client, 0) & POLLHUP), SHOW(read(it.client, buffer, 1)), SHOW(send(it.client, "x", 1, MSG_NOSIGNAL));
}

CASE(half_close) {
    Pair it = connected();
    SHOW(state(it.client)), SHOW(shutdown(it.client, 3)), SHOW(shutdown(it.client, SHUT_WR));
    SHOW(send(it.client, "x", 1, MSG_NOSIGNAL)), SHOW(await(it.server, POLLIN | POLLRDHUP)), SHOW(state(it.server));
    SHOW(write(it.server, "abc", 3)), SHOW(read(it.client, buffer, 9)), SHOW(state(it.client)), show_ips(it.client);
    close(it.server), SHOW(read(it.client, buffer, 9)), SHOW(state(it.client)), SHOW(shutdown(it.client, SHUT_RD));
}

CASE(shutdown_for_reading) {
    Pair it = connected();
    SHOW(shutdown(it.client, SHUT_RD)), SHOW(read(it.client, buffer, 1));
    // The timeout lets a reset arrive, if there is one.
    for (int left = 2; left--;) SHOW(send(it.server, "x", 1, MSG_NOSIGNAL)), SHOW(poll(&(struct pollfd){it.server, POLLIN, 0}, 1, 10));
    SHOW(write(it.client, "abc", 3)), SHOW(read(it.server, buffer, 9));
}

CASE(shutdown_of_listener) {
    int server = listener("127.0.0.1"), port = port_of(server), client = tcp("");
    SHOW(shutdown(server, SHUT_WR)), SHOW(dial(client, "127.0.0.1", port)), OK(accept(server, NULL, NULL));
    LATER(OK(shutdown(server, SHUT_RDWR))), SHOW(accept(server, NULL, NULL));
    SHOW(accept(nonblocking(server), NULL, NULL)), SHOW(dial(tcp(""), "127.0.0.1", port));
}

CASE(options) {
    int server = listener("127.0.0.1"), it = tcp("");
    const int known[][3] = {
        {SOL_SOCKET, SO_KEEPALIVE, 5}, {SOL_SOCKET, SO_BROADCAST, 5}, {SOL_SOCKET, SO_OOBINLINE, 1}, {SOL_SOCKET, SO_PRIORITY, 3},
        {SOL_SOCKET, SO_RCVLOWAT, 1}, {SOL_TCP, TCP_NODELAY, 7}, {SOL_TCP, TCP_CORK, 1}, {SOL_TCP, TCP_QUICKACK, 0},
        {SOL_TCP, TCP_NOTSENT_LOWAT, 4096}, {SOL_TCP, TCP_USER_TIMEOUT, 9000}, {SOL_TCP, TCP_MAXSEG, 1000}, {SOL_IP, IP_TOS, 16},
        {SOL_SOCKET, SO_TYPE, 1}, {SOL_SOCKET, SO_DOMAIN, 1}, {SOL_SOCKET, SO_PROTOCOL, 1}, {SOL_IPV6, IPV6_V6ONLY, 1},
        {SOL_SOCKET, 999, 1}, {SOL_TCP, 999, 1},
    };
    for (size_t at = 0; at < sizeof known / sizeof *known; at++) {
        int level = known[at][0], name = known[at][1];
        dprintf(1, "%d %d\n", level, name), SHOW(get(it, level, name)), SHOW(set(it, level, name, known[at][2])), SHOW(get(it, level, name));
    }
    SHOW(set(it, SOL_SOCKET, SO_RCVBUF, 30000)), SHOW(get(it, SOL_SOCKET, SO_RCVBUF));
    SHOW(set(it, SOL_SOCKET, SO_SNDBUF, 1)), SHOW(get(it, SOL_SOCKET, SO_SNDBUF));
    SHOW(set(it, SOL_TCP, TCP_KEEPCNT, 0)), SHOW(setsockopt(it, SOL_TCP, TCP_NODELAY, "", 1));
    SHOW(setsockopt(it, SOL_TCP, TCP_CONGESTION, "reno", 4)), SHOW(getsockopt(it, SOL_TCP, TCP_CONGESTION, buffer, &(socklen_t){16})), dprintf(1, "%s\n", buffer);
    with(server, SOL_TCP, TCP_NODELAY), OK(dial(tcp(""), "127.0.0.1", port_of(server)));
    it = OK(accept(server, NULL, NULL)), SHOW(get(it, SOL_TCP, TCP_NODELAY)), SHOW(get(it, SOL_SOCKET, SO_ACCEPTCONN));
}

CASE(addresses_in_messages) {
    Pair it = connected();
    for (int turn = 0; turn < 2; turn++, it = (Pair){it.server, it.client}) {
        Address other = address("127.0.0.9", 9), from = {.length = sizeof from.storage};
        struct msghdr header = {.msg_name = &other.storage, .msg_namelen = other.length, .msg_iov = &(struct iovec){buffer, 2}, .msg_iovlen = 1};
        SHOW(sendto(it.client, "ab", 2, 0, ARGS(other))), SHOW(sendmsg(it.client, &header, 0)), await(it.server, POLLIN);
        SHOW(recv(it.server, buffer, 1, MSG_ERRQUEUE));
        SHOW(recvfrom(it.server, buffer, 2, MSG_WAITALL, (void *)&from.storage, &from.length)), SHOW(from.length), SHOW(from.storage.ss_family);
        SHOW(recvmsg(it.server, &header, 0)), SHOW(header.msg_namelen), SHOW(header.msg_name == &other.storage), SHOW(other.storage.ss_family);
    }
}

CASE(queues) {
    Pair it = connected();
    SHOW(queue(it.client, SIOCOUTQ)), OK(write(it.client, "abc", 3)), SHOW(queue(it.client, SIOCOUTQ) <= 3);
    await(it.server, POLLIN), SHOW(queue(it.server, SIOCINQ)), SHOW(queue(it.client, SIOCOUTQNSD));
    // The reply carries the ACK.
    OK(write(it.server, "x", 1)), await(it.client, POLLIN), SHOW(queue(it.client, SIOCOUTQ));
    long sent = 0;
    for (int part; (part = write(nonblocking(it.client), buffer, sizeof buffer)) > 0;) sent += part;
    SHOW(queue(it.client, SIOCOUTQ) > 0 && queue(it.client, SIOCOUTQ) <= sent), SHOW(queue(listener("127.0.0.1"), SIOCOUTQ));
}

CASE(udp) {
    int server = OK(socket(AF_INET, SOCK_DGRAM, 0)), client = OK(socket(AF_INET, SOCK_DGRAM, 0));
    struct sockaddr_in from;
    OK(bind_to(server, "127.0.0.1", 0));
    Address to = address("127.0.0.1", port_of(server));
    SHOW(sendto(client, "abc", 3, 0, ARGS(to))), SHOW(recvfrom(server, buffer, 9, 0, (void *)&from, &(socklen_t){sizeof from}));
    SHOW(ntohs(from.sin_port) == port_of(client)), close(server);
    SHOW(connect(client, ARGS(to))), SHOW(write(client, "x", 1)), SHOW(read(client, buffer, 1));
}

CASE(large_write_with_an_address) {
    static char large[8 << 20];
    Pair it = connected();
    Address other = address("127.0.0.9", 9), from = {.length = sizeof from.storage};
    pid_t reader = LATER(_exit(recvfrom(it.server, large, sizeof large, MSG_WAITALL, (void *)&from.storage, &from.length) != sizeof large || from.length));
    SHOW(sendto(it.client, large, sizeof large, 0, ARGS(other))), SHOW(status_of(reader));
}

CASE(interrupted_connect) {
    int server = bound("127.0.0.1"), port = port_of(server), late = tcp("");
    OK(listen(server, 0)), OK(dial(tcp(""), "127.0.0.1", port)), await(server, POLLIN);
    tick(0), SHOW(dial(late, "127.0.0.1", port));
    catch(SIGALRM, SA_RESTART), OK(accept(server, NULL, NULL)), SHOW(dial(late, "127.0.0.1", port));
}
