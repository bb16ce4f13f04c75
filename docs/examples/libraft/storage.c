#include "storage.h"

#include <string.h>
#include <sys/queue.h>

// The index of the bootstrap entry, which is the only configuration.
enum { CONFIGURATION_INDEX = 1 };

// A request that completes after the next sync. Exactly one of its pointers is set.
struct completion {
    struct raft_io_append *append;
    struct raft_io_snapshot_put *put;
    struct raft_io_snapshot_get *get;
    STAILQ_ENTRY(completion) link;
};

STAILQ_HEAD(completions, completion);

// libraft uses both context pointers of raft_io itself.
static struct {
    const struct ww_launch *launch;
    struct ww_log *log;
    uv_idle_t syncer;
    struct completions waiting;
} storage = {.waiting = STAILQ_HEAD_INITIALIZER(storage.waiting)};

void check(int status, const char *call) {
    if (status != 0) ww_fatal("%s: %s", call, raft_strerror(status));
}

static void *allocate(size_t size) {
    void *memory = raft_calloc(1, size > 0 ? size : 1);
    if (!memory) ww_fatal("out of memory");
    return memory;
}

struct raft_buffer copy_buffer(const void *data, size_t size) {
    return (struct raft_buffer){.base = memcpy(allocate(size), data, size), .len = size};
}

static struct raft_configuration all_voters(void) {
    struct raft_configuration configuration;
    raft_configuration_init(&configuration);
    for (int number = 1; number <= storage.launch->node_count; number++) {
        const char *address = storage.launch->nodes[number].address;
        check(raft_configuration_add(&configuration, (raft_id)number, address, RAFT_VOTER),
              "raft_configuration_add");
    }
    return configuration;
}

static struct raft_snapshot *read_snapshot(void) {
    struct ww_entry saved = ww_log_read(storage.log).snapshot;
    if (saved.index == 0) return nullptr;

    struct raft_snapshot *snapshot = allocate(sizeof *snapshot);
    snapshot->index = saved.index;
    snapshot->term = saved.term;
    snapshot->configuration = all_voters();
    snapshot->configuration_index = CONFIGURATION_INDEX;
    snapshot->bufs = allocate(sizeof *snapshot->bufs);
    snapshot->bufs[0] = copy_buffer(saved.data, saved.size);
    snapshot->n_bufs = 1;
    return snapshot;
}

static void sync_and_complete(uv_idle_t *syncer) {
    uv_idle_stop(syncer);
    ww_log_sync(storage.log);

    // A callback may make further requests, which this sync has not covered.
    struct completions synced = STAILQ_HEAD_INITIALIZER(synced);
    STAILQ_CONCAT(&synced, &storage.waiting);
    while (!STAILQ_EMPTY(&synced)) {
        struct completion *done = STAILQ_FIRST(&synced);
        STAILQ_REMOVE_HEAD(&synced, link);
        if (done->append) done->append->cb(done->append, 0);
        if (done->put) done->put->cb(done->put, 0);
        if (done->get) done->get->cb(done->get, read_snapshot(), 0);
        raft_free(done);
    }
}

// libraft forbids a callback from within its request.
static int complete_later(struct completion completion) {
    struct completion *queued = allocate(sizeof *queued);
    *queued = completion;
    STAILQ_INSERT_TAIL(&storage.waiting, queued, link);
    uv_idle_start(&storage.syncer, sync_and_complete);
    return 0;
}

static int load(struct raft_io *io, raft_term *term, raft_id *vote, struct raft_snapshot **snapshot,
                raft_index *first, struct raft_entry **entries, size_t *count) {
    (void)io;
    struct ww_log_state state = ww_log_read(storage.log);
    *term = state.term;
    *vote = (raft_id)state.vote;
    *snapshot = read_snapshot();
    *first = state.first;
    *count = state.last + 1 - state.first;

    *entries = allocate(*count * sizeof **entries);
    for (size_t i = 0; i < *count; i++) {
        struct ww_entry saved = ww_log_entry(storage.log, state.first + i);
        struct raft_buffer data = copy_buffer(saved.data, saved.size);
        (*entries)[i] = (struct raft_entry){.term = saved.term,
                                            .type = (unsigned short)saved.type,
                                            .buf = data,
                                            .batch = data.base};
    }
    return 0;
}

static int set_term(struct raft_io *io, raft_term term) {
    (void)io;
    ww_log_save_term(storage.log, term, 0);
    ww_log_sync(storage.log);
    return 0;
}

static int set_vote(struct raft_io *io, raft_id candidate) {
    (void)io;
    ww_log_save_term(storage.log, ww_log_read(storage.log).term, (int)candidate);
    ww_log_sync(storage.log);
    return 0;
}

static void append_entry(raft_term term, unsigned short type, struct raft_buffer data) {
    uint64_t index = ww_log_read(storage.log).last + 1;
    ww_log_append(storage.log, (struct ww_entry){index, term, type, data.base, data.len});
}

static int append(struct raft_io *io, struct raft_io_append *request,
                  const struct raft_entry entries[], unsigned count, raft_io_append_cb done) {
    (void)io;
    for (unsigned i = 0; i < count; i++) {
        append_entry(entries[i].term, entries[i].type, entries[i].buf);
    }
    request->cb = done;
    return complete_later((struct completion){.append = request});
}

static int truncate_from(struct raft_io *io, raft_index index) {
    (void)io;
    ww_log_truncate(storage.log, index);
    return 0;
}

static int snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *request,
                        const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb done) {
    (void)io;
    struct raft_buffer data = snapshot->bufs[0];
    ww_log_save_snapshot(
        storage.log, (struct ww_entry){snapshot->index, snapshot->term, 0, data.base, data.len});
    if (snapshot->index > trailing) ww_log_compact(storage.log, snapshot->index - trailing);
    request->cb = done;
    return complete_later((struct completion){.put = request});
}

static int snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *request,
                        raft_io_snapshot_get_cb done) {
    (void)io;
    request->cb = done;
    return complete_later((struct completion){.get = request});
}

// Writes what libraft's own storage writes for raft_bootstrap.
static void bootstrap(void) {
    struct raft_configuration configuration = all_voters();
    struct raft_buffer encoded;
    check(raft_configuration_encode(&configuration, &encoded), "raft_configuration_encode");
    ww_log_save_term(storage.log, 1, 0);
    append_entry(1, RAFT_CHANGE, encoded);
    ww_log_sync(storage.log);
    raft_free(encoded.base);
    raft_configuration_close(&configuration);
}

struct ww_log *storage_attach(struct raft_io *io, uv_loop_t *loop, const struct ww_launch *launch) {
    storage.launch = launch;
    storage.log = ww_log_open(launch, true);
    uv_idle_init(loop, &storage.syncer);
    if (ww_log_read(storage.log).last == 0) bootstrap();

    io->load = load;
    io->set_term = set_term;
    io->set_vote = set_vote;
    io->append = append;
    io->truncate = truncate_from;
    io->snapshot_put = snapshot_put;
    io->snapshot_get = snapshot_get;
    return storage.log;
}
