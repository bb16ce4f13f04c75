// Fatal errors, and the primitives whose failure is one.
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "internal.h"

enum { EXIT_FATAL = 1, EXIT_INVALID_CONFIGURATION = 2, MESSAGE_SIZE_MAX = 1024 };

static void report(const char *prefix, const char *format, va_list arguments) {
    char message[MESSAGE_SIZE_MAX];
    vsnprintf(message, sizeof message, format, arguments);
    dprintf(STDERR_FILENO, "%s: %s\n", prefix, message);
}

void ww_fatal(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    report("fatal", format, arguments);
    va_end(arguments);
    _exit(EXIT_FATAL);
}

void ww_invalid(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    report("invalid configuration", format, arguments);
    va_end(arguments);
    _exit(EXIT_INVALID_CONFIGURATION);
}

void *ww_allocated(void *pointer) {
    if (!pointer) ww_fatal("out of memory");
    return pointer;
}

char *ww_format(const char *format, ...) {
    char *text;
    va_list arguments;
    va_start(arguments, format);
    int size = vasprintf(&text, format, arguments);
    va_end(arguments);
    return ww_allocated(size < 0 ? nullptr : text);
}

void ww_buffer_append(struct ww_buffer *buffer, const void *data, size_t size) {
    if (size == 0) return;
    if (size > buffer->capacity - buffer->size) {
        buffer->capacity = 2 * (buffer->size + size);
        buffer->data = ww_allocated(realloc(buffer->data, buffer->capacity));
    }
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
}

void ww_buffer_consume(struct ww_buffer *buffer, size_t size) {
    if (size == 0) return;
    buffer->size -= size;
    memmove(buffer->data, buffer->data + size, buffer->size);
}

bool ww_read_all(int fd, struct ww_buffer *buffer) {
    char chunk[BUFSIZ];
    for (ssize_t size; (size = read(fd, chunk, sizeof chunk)) != 0;) {
        if (size < 0 && errno != EINTR) return false;
        if (size > 0) ww_buffer_append(buffer, chunk, (size_t)size);
    }
    return true;
}

bool ww_write_all(int fd, const void *data, size_t size) {
    for (size_t done = 0; done < size;) {
        ssize_t written = write(fd, (const char *)data + done, size - done);
        if (written < 0 && errno != EINTR) return false;
        if (written > 0) done += (size_t)written;
    }
    return true;
}

uint64_t ww_hash(const void *data, size_t size) {
    const uint64_t offset_basis = 0xcbf29ce484222325, prime = 0x100000001b3;
    uint64_t hash = offset_basis;
    for (size_t i = 0; i < size; i++) hash = (hash ^ ((const unsigned char *)data)[i]) * prime;
    return hash;
}
