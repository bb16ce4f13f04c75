// libraft's storage interface on the kit's Raft log.
#ifndef STORAGE_H
#define STORAGE_H

#include <raft.h>
#include <uv.h>
#include <whitewater.h>

// Replaces the storage callbacks of `io`, and keeps its network. A new log is bootstrapped with all
// nodes as voters. A process has one storage.
struct ww_log *storage_attach(struct raft_io *io, uv_loop_t *loop, const struct ww_launch *launch);

// Exits unless a call of libraft has succeeded.
void check(int status, const char *call);

// A copy that libraft may free.
struct raft_buffer copy_buffer(const void *data, size_t size);

#endif
