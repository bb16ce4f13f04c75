// A Raft node's durable state, as changes in a journal, and the state lines that follow from it.
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "internal.h"

enum operation { SAVE_TERM = 1, APPEND, TRUNCATE, SAVE_SNAPSHOT, COMPACT };

// A record of the journal. The data of an entry or snapshot follows it.
struct change {
    uint32_t operation;
    union {
        uint32_t type;
        int32_t vote;
    };
    uint64_t index;
    uint64_t term;
};

// Data that readers may still point to, and that is therefore kept until ww_log_close.
struct payload {
    struct payload *next;
    _Alignas(max_align_t) char data[];
};

struct ww_log {
    const struct ww_launch *launch;
    bool has_fixed_voters;
    struct ww_journal *journal;
    pthread_mutex_t mutex;

    struct ww_log_state state;
    // An array of struct ww_entry, from state.first to state.last.
    struct ww_buffer entries;
    struct payload *payloads;

    uint64_t synced;
    // A line can mark entries as unsynced, but not a term, vote, truncation or snapshot. After such
    // a change, lines wait for the sync.
    bool awaits_sync;
    uint64_t commit;
    // The last term that the node has won, or 0 after it has stepped down.
    uint64_t led_term;
    bool is_candidate;
    // The lines so far have listed the current entries up to this index.
    uint64_t printed;
    struct ww_state_lines lines;
};

static uint64_t min(uint64_t a, uint64_t b) {
    return a < b ? a : b;
}

static uint64_t max(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

static struct ww_entry entry_at(const struct ww_log *log, uint64_t index) {
    struct ww_entry entry = {0};
    if (index >= log->state.first && index <= log->state.last) {
        memcpy(&entry, log->entries.data + (index - log->state.first) * sizeof entry, sizeof entry);
    }
    return entry;
}

static bool holds(const struct ww_log *log, uint64_t index, uint64_t term) {
    struct ww_entry entry = entry_at(log, index);
    return entry.index != 0 && entry.term == term;
}

// Changes

static struct ww_entry keep(struct ww_log *log, struct change change, const void *data,
                            size_t size) {
    struct payload *payload = ww_allocated(malloc(sizeof *payload + size));
    payload->next = log->payloads;
    log->payloads = payload;
    memcpy(payload->data, data, size);
    return (struct ww_entry){change.index, change.term, change.type, payload->data, size};
}

static void truncate_after(struct ww_log *log, uint64_t last) {
    log->state.last = last;
    log->state.first = min(log->state.first, last + 1);
    log->entries.size = (last + 1 - log->state.first) * sizeof(struct ww_entry);
    log->printed = min(log->printed, last);
}

// Applies a record, both when it is written and when it is replayed.
static void apply(void *context, const void *record, size_t record_size) {
    struct ww_log *log = context;
    struct change change;
    if (record_size < sizeof change) ww_fatal("the Raft log has a record of another format");
    memcpy(&change, record, sizeof change);
    const char *data = (const char *)record + sizeof change;
    size_t size = record_size - sizeof change;

    switch (change.operation) {
    case SAVE_TERM:
        log->state.term = change.term;
        log->state.vote = change.vote;
        break;
    case APPEND: {
        struct ww_entry entry = keep(log, change, data, size);
        ww_buffer_append(&log->entries, &entry, sizeof entry);
        log->state.last = change.index;
        break;
    }
    case TRUNCATE:
        truncate_after(log, change.index - 1);
        break;
    case SAVE_SNAPSHOT:
        if (!holds(log, change.index, change.term)) {
            log->state.first = change.index + 1;
            truncate_after(log, change.index);
        }
        log->state.snapshot = keep(log, change, data, size);
        log->commit = max(log->commit, change.index);
        break;
    case COMPACT: {
        uint64_t count = change.index + 1 - log->state.first;
        ww_buffer_consume(&log->entries, count * sizeof(struct ww_entry));
        log->state.first += count;
        break;
    }
    default:
        ww_fatal("the Raft log has a record of another format");
    }
}

static void write_change(struct ww_log *log, struct change change, const void *data, size_t size) {
    struct ww_buffer record = {0};
    ww_buffer_append(&record, &change, sizeof change);
    ww_buffer_append(&record, data, size);
    ww_journal_append(log->journal, record.data, record.size);
    apply(log, record.data, record.size);
    free(record.data);
    if (change.operation != APPEND && change.operation != COMPACT) log->awaits_sync = true;
}

static void write_entry(struct ww_log *log, enum operation operation, struct ww_entry entry) {
    struct change change = {operation, {entry.type}, entry.index, entry.term};
    write_change(log, change, entry.data, entry.size);
}

// State lines

static const char *role(const struct ww_log *log) {
    // A deposed leader may store its successor's entries or snapshot before their term.
    uint64_t last_term = max(entry_at(log, log->state.last).term, log->state.snapshot.term);
    if (last_term > log->state.term) return "follower";
    if (log->led_term != 0 && log->led_term == log->state.term) return "leader";
    return log->is_candidate ? "candidate" : "follower";
}

static void set_number(json_t *object, const char *key, uint64_t number) {
    ww_json_set(object, key, json_integer((json_int_t)number));
}

static void print_line(struct ww_log *log) {
    if (log->awaits_sync) return;
    const struct ww_log_state *state = &log->state;
    const struct ww_node *nodes = log->launch->nodes;

    json_t *line = ww_allocated(json_object());
    set_number(line, "term", state->term);
    ww_json_set(line, "vote", state->vote ? json_string(nodes[state->vote].id) : json_null());
    ww_json_set(line, "role", json_string(role(log)));
    set_number(line, "commit", min(log->commit, state->last));
    set_number(line, "last", state->last);
    set_number(line, "synced", log->synced);
    set_number(line, "snapshot_index", state->snapshot.index);
    set_number(line, "snapshot_term", state->snapshot.term);
    if (log->has_fixed_voters) {
        json_t *voters = ww_allocated(json_array());
        for (int number = 1; number <= log->launch->node_count; number++) {
            ww_json_push(voters, json_string(nodes[number].id));
        }
        ww_json_set(line, "voters", voters);
    }

    json_t *entries = ww_allocated(json_array());
    for (uint64_t i = max(log->printed, state->snapshot.index) + 1; i <= state->last; i++) {
        ww_json_push(entries, ww_state_entry(entry_at(log, i)));
    }
    log->printed = state->last;
    ww_state_print(&log->lines, line, entries);
}

// The interface

struct ww_log *ww_log_open(const struct ww_launch *launch, bool has_fixed_voters) {
    struct ww_log *log = ww_allocated(calloc(1, sizeof *log));
    log->launch = launch;
    log->has_fixed_voters = has_fixed_voters;
    log->state.first = 1;
    pthread_mutex_init(&log->mutex, nullptr);

    log->journal = ww_journal_open(launch, "raft-log", apply, log);
    log->synced = log->state.last;
    print_line(log);
    return log;
}

void ww_log_close(struct ww_log *log) {
    while (log->payloads) {
        struct payload *payload = log->payloads;
        log->payloads = payload->next;
        free(payload);
    }
    ww_journal_close(log->journal);
    pthread_mutex_destroy(&log->mutex);
    json_decref(log->lines.previous);
    free(log->entries.data);
    free(log);
}

struct ww_log_state ww_log_read(struct ww_log *log) {
    pthread_mutex_lock(&log->mutex);
    struct ww_log_state state = log->state;
    pthread_mutex_unlock(&log->mutex);
    return state;
}

struct ww_entry ww_log_entry(struct ww_log *log, uint64_t index) {
    pthread_mutex_lock(&log->mutex);
    struct ww_entry entry = entry_at(log, index);
    pthread_mutex_unlock(&log->mutex);
    return entry;
}

void ww_log_save_term(struct ww_log *log, uint64_t term, int vote) {
    if (vote < 0 || vote > log->launch->node_count) ww_fatal("a vote for unknown node %d", vote);

    pthread_mutex_lock(&log->mutex);
    if (term != log->state.term || vote != log->state.vote) {
        write_change(log, (struct change){.operation = SAVE_TERM, .term = term, .vote = vote}, nullptr,
                     0);
        log->is_candidate = vote == log->launch->self;
    }
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_append(struct ww_log *log, struct ww_entry entry) {
    pthread_mutex_lock(&log->mutex);
    if (entry.index != log->state.last + 1) {
        ww_fatal("cannot append entry %" PRIu64 " to a log that ends at %" PRIu64, entry.index,
                 log->state.last);
    }
    write_entry(log, APPEND, entry);
    if (entry.term >= log->state.term) log->is_candidate = false;
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_truncate(struct ww_log *log, uint64_t index) {
    pthread_mutex_lock(&log->mutex);
    if (index <= log->state.snapshot.index) {
        ww_fatal("cannot truncate from entry %" PRIu64 ": the snapshot ends at %" PRIu64, index,
                 log->state.snapshot.index);
    }
    if (index <= log->state.last) {
        write_change(log, (struct change){.operation = TRUNCATE, .index = index}, nullptr, 0);
    }
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_save_snapshot(struct ww_log *log, struct ww_entry snapshot) {
    pthread_mutex_lock(&log->mutex);
    if (snapshot.index > log->state.snapshot.index) write_entry(log, SAVE_SNAPSHOT, snapshot);
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_compact(struct ww_log *log, uint64_t index) {
    pthread_mutex_lock(&log->mutex);
    uint64_t covered = min(index, log->state.snapshot.index);
    if (covered >= log->state.first) {
        write_change(log, (struct change){.operation = COMPACT, .index = covered}, nullptr, 0);
    }
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_sync(struct ww_log *log) {
    pthread_mutex_lock(&log->mutex);
    ww_journal_sync(log->journal);
    log->synced = log->state.last;
    log->awaits_sync = false;
    print_line(log);
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_lead(struct ww_log *log, uint64_t term) {
    pthread_mutex_lock(&log->mutex);
    if (term > log->led_term) {
        log->led_term = term;
        print_line(log);
    }
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_step_down(struct ww_log *log) {
    pthread_mutex_lock(&log->mutex);
    if (log->led_term != 0) {
        if (log->led_term == log->state.term) log->is_candidate = false;
        log->led_term = 0;
        print_line(log);
    }
    pthread_mutex_unlock(&log->mutex);
}

void ww_log_commit(struct ww_log *log, uint64_t index, uint64_t term) {
    pthread_mutex_lock(&log->mutex);
    if (index > log->commit && holds(log, index, term)) {
        log->commit = index;
        print_line(log);
    }
    pthread_mutex_unlock(&log->mutex);
}
