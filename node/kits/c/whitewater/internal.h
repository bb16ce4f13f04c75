// Shared by the files of the helper library.
#ifndef WHITEWATER_INTERNAL_H
#define WHITEWATER_INTERNAL_H

#include "whitewater.h"

// Exits with code 2.
__attribute__((noreturn, format(printf, 1, 2))) void ww_invalid(const char *format, ...);

// Exits unless an allocation has succeeded.
__attribute__((returns_nonnull)) void *ww_allocated(void *pointer);

// Like sprintf, into a string that the caller frees.
__attribute__((format(printf, 1, 2))) char *ww_format(const char *format, ...);

// These take the reference to `value`, and exit if it is nullptr or memory runs out.
void ww_json_set(json_t *object, const char *key, json_t *value);
void ww_json_push(json_t *array, json_t *value);

// Returns one line with sorted keys and without a newline, which the caller frees.
char *ww_json_encode(const json_t *value);

// Jansson's integers are signed, but `seed` and `msg_id` have 64 unsigned bits. So one integer
// above INT64_MAX wraps around to a negative one, which sets `is_wrapped`. Returns nullptr on an
// error.
json_t *ww_json_decode(const char *text, bool *is_wrapped, json_error_t *error);

// A growable array of bytes. Zero-initialize it, and free `data`.
struct ww_buffer {
    char *data;
    size_t size;
    size_t capacity;
};

void ww_buffer_append(struct ww_buffer *buffer, const void *data, size_t size);
void ww_buffer_consume(struct ww_buffer *buffer, size_t size);

// Appends the rest of a file. Returns false and sets errno on failure.
bool ww_read_all(int fd, struct ww_buffer *buffer);

// Retries short writes. Returns false and sets errno on failure.
bool ww_write_all(int fd, const void *data, size_t size);

// FNV-1a.
uint64_t ww_hash(const void *data, size_t size);

// A client's connection. Each unanswered request holds a reference to it.
struct ww_connection;

void ww_connection_retain(struct ww_connection *connection);
void ww_connection_release(struct ww_connection *connection);
void ww_connection_send(struct ww_connection *connection, const char *line);

// The receiver of a server's requests.
struct ww_service {
    const char *node_id;
    ww_handler *handler;
    void *context;
};

// Passes a client's line to the handler, or refuses it.
void ww_dispatch(const struct ww_service *service, struct ww_connection *connection,
                 const char *line);

#endif
