// The node side of whitewater's contract (PROTOCOL.md), for C23 and C++23.
//
// No function returns an error. As the contract requires, an invalid configuration exits with
// code 2, and any other failure, such as a full disk, exits with code 1.
#ifndef WHITEWATER_H
#define WHITEWATER_H

#include <jansson.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// Prints a line to standard error, and exits with code 1 without running destructors.
__attribute__((noreturn, format(printf, 1, 2))) void ww_fatal(const char *format, ...);

// Launch

struct ww_node {
    const char *id;      // Such as "n2".
    const char *address; // For peer traffic, as "ip:port".
};

// The configuration of one incarnation, from node.json.
struct ww_launch {
    // Nodes are numbered from 1, equally on all nodes. 0 means none.
    int self;
    int node_count;
    // Indexed by number. Listen on nodes[self].address, and dial the others.
    const struct ww_node *nodes;
    const char *client_address;
    const char *data_dir;
    unsigned election_timeout_ms_min;
    unsigned election_timeout_ms_max;
    unsigned heartbeat_ms;
    // The same on all nodes.
    uint64_t seed;
    // All of node.json.
    const json_t *fields;
};

// Reads the file that the only argument names. Call it once: the result lasts as long as the
// process. From then on SIGTERM exits with code 0, and SIGPIPE is ignored.
const struct ww_launch *ww_launch_read(int argc, char **argv);

// The value of an integer or boolean option of the system file.
int64_t ww_option(const struct ww_launch *launch, const char *name, int64_t fallback);

// Clients

enum ww_error_code {
    WW_TIMEOUT = 0, // Indefinite.
    WW_NODE_NOT_FOUND = 1,
    WW_NOT_SUPPORTED = 10,
    WW_UNAVAILABLE = 11,
    WW_MALFORMED = 12,
    WW_CRASH = 13, // Indefinite: the request may still take effect.
    WW_KEY_DOES_NOT_EXIST = 20,
    WW_PRECONDITION_FAILED = 22,
};

// A validated request. It lasts until ww_reply.
struct ww_request {
    const char *type;
    const json_t *body;
    // For read, write and cas, the payload to propose and to pass to ww_store_apply. Else nullptr.
    const char *command;
    size_t command_size;
};

// Runs in ww_server_poll, so other requests wait until it returns. It may reply later.
typedef void ww_handler(void *context, struct ww_request *request);

struct ww_server;

// Listens for clients. The server lasts as long as the process.
struct ww_server *ww_server_open(const struct ww_launch *launch, ww_handler *handler,
                                 void *context);

// Serves clients on the calling thread.
__attribute__((noreturn)) void ww_server_run(struct ww_server *server);

// For an event loop: call ww_server_poll, which never blocks, whenever this descriptor is readable.
int ww_server_fd(const struct ww_server *server);
void ww_server_poll(struct ww_server *server);

// Answers a request, and frees it and the reference to `body`. Any thread may call it, also after
// the client has disconnected. It never blocks.
void ww_reply(struct ww_request *request, json_t *body);

// Bodies of replies. `leader` is a node's number, or 0 if it is unknown.
json_t *ww_error(enum ww_error_code code, const char *text);
// A definite error, so use it only if nothing was proposed.
json_t *ww_not_leader(const struct ww_launch *launch, int leader);
json_t *ww_status(const struct ww_launch *launch, const char *role, uint64_t term, int leader,
                  uint64_t commit, uint64_t applied);

// Ticker: the timer of a library that counts ticks. It sleeps through those that only count. Times
// may have any unit. Use it under the library's lock.

struct ww_ticker {
    int64_t period;
    int64_t next;
    // The number of ticks from `next` on that ww_ticker_deadline has put off.
    int64_t deferred;
};

// The first tick is one period from now.
struct ww_ticker ww_ticker_new(int64_t now, int64_t period);

// The time of the next tick that can act. `idle` is a number of ticks that certainly cannot, unless
// an input comes first. Too low a number costs only time.
int64_t ww_ticker_deadline(struct ww_ticker *ticker, int64_t idle);

// The number of ticks to make now, before any input. Only a missed deadline shows a pause. Each
// period beyond it cancels an idle tick.
int64_t ww_ticker_due(struct ww_ticker *ticker, int64_t now);

// Store: the state machine for read, write and cas. Thread-safe.

struct ww_store;

struct ww_store *ww_store_new(void);
void ww_store_free(struct ww_store *store);

// Executes the command of a request, and returns the body of the reply.
json_t *ww_store_apply(struct ww_store *store, const void *command, size_t size);

// Returns the state as a string, which the caller frees.
char *ww_store_snapshot(struct ww_store *store);
void ww_store_restore(struct ww_store *store, const void *snapshot, size_t size);

// Journal: an append-only file of atomic records, which is never compacted. Thread-safe.

struct ww_journal;

// `record` lasts only for the call, and may be unaligned.
typedef void ww_replay(void *context, const void *record, size_t size);

// Opens a file in the data directory, and passes its records to `replay`, in order. It truncates
// the file at the first torn record, because power loss may damage any unsynced one.
struct ww_journal *ww_journal_open(const struct ww_launch *launch, const char *name,
                                   ww_replay *replay, void *context);
void ww_journal_close(struct ww_journal *journal);

// A crash may lose the record until ww_journal_sync returns.
void ww_journal_append(struct ww_journal *journal, const void *record, size_t size);
void ww_journal_sync(struct ww_journal *journal);

// Raft log: the term, vote, entries and snapshot of a node, in a journal. Thread-safe.
//
// It prints the node's state lines. A change is visible at once, but durable only after
// ww_log_sync. A crash keeps a prefix of the unsynced changes.

struct ww_log;

// A log entry, or a snapshot and its last entry. Indexes begin at 1. The log copies `data`, and
// the pointers that it returns are valid until ww_log_close.
struct ww_entry {
    uint64_t index;
    uint64_t term;
    // For the library's own use.
    uint32_t type;
    // An entry's data must be equal on all nodes, because state lines compare its hash.
    const void *data;
    size_t size;
};

struct ww_log_state {
    uint64_t term;
    int vote;
    // The entries that the log holds. If there are none, `first` is `last` + 1.
    uint64_t first;
    uint64_t last;
    // Its index is 0 if there is none.
    struct ww_entry snapshot;
};

// Recovers the log from the data directory, and prints the first state line. Unless
// `has_fixed_voters` says that all nodes always vote, the lines allow no check of quorums.
struct ww_log *ww_log_open(const struct ww_launch *launch, bool has_fixed_voters);
void ww_log_close(struct ww_log *log);

struct ww_log_state ww_log_read(struct ww_log *log);
// The result's index and term are 0 if the log does not hold the entry.
struct ww_entry ww_log_entry(struct ww_log *log, uint64_t index);

// `vote` is a node's number, or 0.
void ww_log_save_term(struct ww_log *log, uint64_t term, int vote);
// The entry must follow the last one. To overwrite entries, truncate first.
void ww_log_append(struct ww_log *log, struct ww_entry entry);
// Removes the entry at `index` and all later ones.
void ww_log_truncate(struct ww_log *log, uint64_t index);
// Saves a snapshot that the node has taken or received, unless it has a later one. If the log
// lacks the snapshot's last entry, all entries are discarded, as in Figure 13 of the Raft paper.
void ww_log_save_snapshot(struct ww_log *log, struct ww_entry snapshot);
// Removes the entries up to `index`, as far as the snapshot covers them.
void ww_log_compact(struct ww_log *log, uint64_t index);
// Makes all changes durable, and prints a state line.
void ww_log_sync(struct ww_log *log);

// Notifications of the state that storage does not see. They may come late, and may be repeated.

// The node has won `term`. It counts as the leader only while that is its durable term.
void ww_log_lead(struct ww_log *log, uint64_t term);
// The node no longer leads. A later term implies this.
void ww_log_step_down(struct ww_log *log);
// The entry with this index and term is committed. Ignored if the log does not hold it yet.
void ww_log_commit(struct ww_log *log, uint64_t index, uint64_t term);

// State lines, for a library that keeps its own storage. Call these under the library's lock.

// Zero-initialize it.
struct ww_state_lines {
    json_int_t seq;
    json_t *previous;
};

// Prints a line, unless nothing has changed. `state` has the fields of PROTOCOL.md except `seq`
// and `entries`. `entries` is an array of ww_state_entry, from the first new or changed entry to
// the last. Frees both references.
void ww_state_print(struct ww_state_lines *lines, json_t *state, json_t *entries);
json_t *ww_state_entry(struct ww_entry entry);

#ifdef __cplusplus
}
#endif

#endif
