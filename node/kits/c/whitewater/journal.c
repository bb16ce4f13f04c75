// An append-only file of records, each after a header with its size and checksum.
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "internal.h"

struct ww_journal {
    char *path;
    int fd;
    // Keeps a record in one piece after a short write. It also keeps other threads from seeing a
    // successful sync between a failed one and the exit, because Linux reports an error only once.
    pthread_mutex_t mutex;
};

struct header {
    uint64_t size;
    // The hash of no bytes is not 0, so a zeroed header is invalid.
    uint64_t checksum;
};

__attribute__((noreturn)) static void fail(const char *action, const char *path) {
    ww_fatal("cannot %s %s: %s", action, path, strerror(errno));
}

// Replays the longest valid prefix, and returns its size.
static size_t replay_records(const struct ww_buffer *content, ww_replay *replay, void *context) {
    size_t offset = 0;
    struct header header;
    while (content->size - offset >= sizeof header) {
        memcpy(&header, content->data + offset, sizeof header);
        const char *record = content->data + offset + sizeof header;
        bool is_complete = header.size <= content->size - offset - sizeof header;
        if (!is_complete || header.checksum != ww_hash(record, header.size)) break;

        replay(context, record, header.size);
        offset += sizeof header + header.size;
    }
    return offset;
}

static void sync_directory(const char *path) {
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || fsync(fd) != 0) fail("sync", path);
    close(fd);
}

struct ww_journal *ww_journal_open(const struct ww_launch *launch, const char *name,
                                   ww_replay *replay, void *context) {
    struct ww_journal *journal = ww_allocated(malloc(sizeof *journal));
    pthread_mutex_init(&journal->mutex, nullptr);
    journal->path = ww_format("%s/%s", launch->data_dir, name);
    journal->fd = open(journal->path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (journal->fd < 0) fail("open", journal->path);

    struct ww_buffer content = {0};
    if (!ww_read_all(journal->fd, &content)) fail("read", journal->path);
    size_t valid_size = replay_records(&content, replay, context);
    if (valid_size < content.size) {
        fprintf(stderr, "%s: dropped a torn tail of %zu bytes at offset %zu\n", journal->path,
                content.size - valid_size, valid_size);
        if (ftruncate(journal->fd, (off_t)valid_size) != 0) fail("truncate", journal->path);
    }
    free(content.data);

    // After SIGKILL, the recovered records may be only in the page cache.
    ww_journal_sync(journal);
    sync_directory(launch->data_dir);
    return journal;
}

void ww_journal_close(struct ww_journal *journal) {
    if (close(journal->fd) != 0) fail("close", journal->path);
    pthread_mutex_destroy(&journal->mutex);
    free(journal->path);
    free(journal);
}

void ww_journal_append(struct ww_journal *journal, const void *record, size_t size) {
    struct header header = {.size = size, .checksum = ww_hash(record, size)};
    struct ww_buffer framed = {0};
    ww_buffer_append(&framed, &header, sizeof header);
    ww_buffer_append(&framed, record, size);

    pthread_mutex_lock(&journal->mutex);
    if (!ww_write_all(journal->fd, framed.data, framed.size)) fail("write", journal->path);
    pthread_mutex_unlock(&journal->mutex);
    free(framed.data);
}

void ww_journal_sync(struct ww_journal *journal) {
    pthread_mutex_lock(&journal->mutex);
    if (fdatasync(journal->fd) != 0) fail("sync", journal->path);
    pthread_mutex_unlock(&journal->mutex);
}
