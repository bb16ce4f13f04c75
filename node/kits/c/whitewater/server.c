// The clients' TCP connections. One epoll descriptor covers all of them, so the server can have its
// own thread or be part of another event loop.
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "internal.h"

enum { EVENTS_MAX = 64, READ_SIZE = 16384, LINE_SIZE_MAX = 1 << 20 };

struct ww_server {
    struct ww_service service;
    int epoll;
    int listener;
};

struct ww_connection {
    int epoll;
    atomic_int references;
    // Only the polling thread uses it.
    struct ww_buffer input;

    // Guards the fields below, because any thread may reply.
    pthread_mutex_t mutex;
    // -1 once the client has disconnected.
    int fd;
    struct ww_buffer output;
    bool awaits_writable;
};

// The listener's `connection` is nullptr.
static void watch(int epoll, int operation, int fd, uint32_t events,
                  struct ww_connection *connection) {
    struct epoll_event event = {.events = events, .data.ptr = connection};
    if (epoll_ctl(epoll, operation, fd, &event) != 0) ww_fatal("epoll_ctl: %s", strerror(errno));
}

void ww_connection_retain(struct ww_connection *connection) {
    atomic_fetch_add(&connection->references, 1);
}

void ww_connection_release(struct ww_connection *connection) {
    if (atomic_fetch_sub(&connection->references, 1) > 1) return;
    pthread_mutex_destroy(&connection->mutex);
    free(connection->input.data);
    free(connection->output.data);
    free(connection);
}

// Sends as much as the socket takes. The caller holds the mutex.
static void flush(struct ww_connection *connection) {
    struct ww_buffer *output = &connection->output;
    ssize_t sent = send(connection->fd, output->data, output->size, MSG_NOSIGNAL);
    if (sent >= 0) {
        ww_buffer_consume(output, (size_t)sent);
    } else if (errno != EAGAIN && errno != EINTR) {
        // The client is gone, which the next read will show.
        output->size = 0;
    }

    bool has_backlog = output->size > 0;
    if (has_backlog != connection->awaits_writable) {
        uint32_t events = has_backlog ? EPOLLIN | EPOLLOUT : EPOLLIN;
        watch(connection->epoll, EPOLL_CTL_MOD, connection->fd, events, connection);
        connection->awaits_writable = has_backlog;
    }
}

void ww_connection_send(struct ww_connection *connection, const char *line) {
    pthread_mutex_lock(&connection->mutex);
    if (connection->fd >= 0) {
        ww_buffer_append(&connection->output, line, strlen(line));
        flush(connection);
    }
    pthread_mutex_unlock(&connection->mutex);
}

static void accept_client(const struct ww_server *server) {
    int fd = accept4(server->listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
        if (errno == EAGAIN || errno == EINTR || errno == ECONNABORTED) return;
        ww_fatal("cannot accept a client: %s", strerror(errno));
    }
    int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);

    struct ww_connection *connection = ww_allocated(calloc(1, sizeof *connection));
    connection->epoll = server->epoll;
    connection->fd = fd;
    atomic_init(&connection->references, 1);
    pthread_mutex_init(&connection->mutex, nullptr);
    watch(server->epoll, EPOLL_CTL_ADD, fd, EPOLLIN, connection);
}

static void disconnect(struct ww_connection *connection) {
    pthread_mutex_lock(&connection->mutex);
    watch(connection->epoll, EPOLL_CTL_DEL, connection->fd, 0, connection);
    close(connection->fd);
    connection->fd = -1;
    pthread_mutex_unlock(&connection->mutex);
    ww_connection_release(connection);
}

// Dispatches the complete lines that have arrived. Returns whether the connection stays open.
static bool receive(const struct ww_server *server, struct ww_connection *connection) {
    char chunk[READ_SIZE];
    ssize_t received = read(connection->fd, chunk, sizeof chunk);
    if (received < 0) return errno == EAGAIN || errno == EINTR;
    if (received == 0) return false;

    struct ww_buffer *input = &connection->input;
    ww_buffer_append(input, chunk, (size_t)received);
    char *line = input->data;
    const char *end = input->data + input->size;
    for (char *newline; (newline = memchr(line, '\n', (size_t)(end - line)));) {
        *newline = '\0';
        ww_dispatch(&server->service, connection, line);
        line = newline + 1;
    }
    ww_buffer_consume(input, (size_t)(line - input->data));
    return input->size <= LINE_SIZE_MAX;
}

static void serve_events(const struct ww_server *server, int timeout_ms) {
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(server->epoll, events, EVENTS_MAX, timeout_ms);
    if (count < 0 && errno != EINTR) ww_fatal("epoll_wait: %s", strerror(errno));

    for (int i = 0; i < count; i++) {
        struct ww_connection *connection = events[i].data.ptr;
        if (!connection) {
            accept_client(server);
            continue;
        }

        if (events[i].events & EPOLLOUT) {
            pthread_mutex_lock(&connection->mutex);
            flush(connection);
            pthread_mutex_unlock(&connection->mutex);
        }
        if (!receive(server, connection)) disconnect(connection);
    }
}

static struct sockaddr_in parse_address(const char *text) {
    struct sockaddr_in address = {.sin_family = AF_INET};
    char ip[INET_ADDRSTRLEN];
    unsigned port;
    bool is_valid = sscanf(text, "%15[0-9.]:%5u", ip, &port) == 2 && port <= UINT16_MAX &&
                    inet_pton(AF_INET, ip, &address.sin_addr) == 1;
    if (!is_valid) ww_invalid("%s is not an IPv4 address with a port", text);
    address.sin_port = htons((uint16_t)port);
    return address;
}

static int listen_on(const char *text) {
    struct sockaddr_in address = parse_address(text);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), on = 1;
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || listen(fd, SOMAXCONN) != 0) {
        ww_fatal("cannot listen on %s: %s", text, strerror(errno));
    }
    return fd;
}

struct ww_server *ww_server_open(const struct ww_launch *launch, ww_handler *handler,
                                 void *context) {
    struct ww_server *server = ww_allocated(malloc(sizeof *server));
    server->service = (struct ww_service){launch->nodes[launch->self].id, handler, context};
    server->listener = listen_on(launch->client_address);
    server->epoll = epoll_create1(EPOLL_CLOEXEC);
    if (server->epoll < 0) ww_fatal("epoll_create1: %s", strerror(errno));
    watch(server->epoll, EPOLL_CTL_ADD, server->listener, EPOLLIN, nullptr);
    return server;
}

void ww_server_run(struct ww_server *server) {
    for (;;) serve_events(server, -1);
}

int ww_server_fd(const struct ww_server *server) {
    return server->epoll;
}

void ww_server_poll(struct ww_server *server) {
    serve_events(server, 0);
}
