// A key-value node on libraft, which is not modified. Everything runs in one libuv loop.
#include <raft.h>
#include <raft/uv.h>
#include <stdlib.h>
#include <string.h>

#include "storage.h"

enum { TRAILING_ENTRIES = 5 };

// libraft decodes a message's entries in place, so their sizes must be multiples of this.
enum { ENTRY_ALIGNMENT = 8 };

struct node {
    const struct ww_launch *launch;
    struct ww_store *store;
    struct ww_log *log;
    struct ww_server *server;
    // The reply to the last applied command.
    json_t *result;

    struct raft raft;
    struct raft_io io;
    struct raft_fsm fsm;
    struct raft_uv_transport transport;
    // libraft's own network, if a planted mistake has replaced it in `io`.
    int (*send)(struct raft_io *, struct raft_io_send *, const struct raft_message *,
                raft_io_send_cb);
};

static int apply(struct raft_fsm *fsm, const struct raft_buffer *command, void **result) {
    struct node *node = fsm->data;
    json_decref(node->result);
    *result = node->result = ww_store_apply(node->store, command->base, command->len);
    return 0;
}

static int take_snapshot(struct raft_fsm *fsm, struct raft_buffer **buffers, unsigned *count) {
    struct node *node = fsm->data;
    *buffers = raft_malloc(sizeof **buffers);
    if (!*buffers) return RAFT_NOMEM;

    char *state = ww_store_snapshot(node->store);
    **buffers = copy_buffer(state, strlen(state));
    *count = 1;
    free(state);
    return 0;
}

static int restore(struct raft_fsm *fsm, struct raft_buffer *snapshot) {
    struct node *node = fsm->data;
    ww_store_restore(node->store, snapshot->base, snapshot->len);
    raft_free(snapshot->base);
    return 0;
}

static void answer(struct raft_apply *proposal, int status, void *result) {
    // After a lost leadership, the next leader may still commit the entry.
    json_t *body = status == 0 ? json_incref(result) : ww_error(WW_CRASH, raft_strerror(status));
    ww_reply(proposal->data, body);
    free(proposal);
}

static int leader_of(struct node *node) {
    raft_id leader;
    const char *address;
    raft_leader(&node->raft, &leader, &address);
    return (int)leader;
}

static void propose(struct node *node, struct ww_request *request) {
    // JSON ignores the trailing spaces.
    size_t size = (request->command_size / ENTRY_ALIGNMENT + 1) * ENTRY_ALIGNMENT;
    struct raft_buffer command = {.base = raft_malloc(size), .len = size};
    struct raft_apply *proposal = calloc(1, sizeof *proposal);
    if (!command.base || !proposal) ww_fatal("out of memory");
    memset(command.base, ' ', size);
    memcpy(command.base, request->command, request->command_size);

    proposal->data = request;
    int status = raft_apply(&node->raft, proposal, &command, 1, answer);
    if (status != RAFT_NOTLEADER) {
        check(status, "raft_apply");
        return;
    }

    ww_reply(request, ww_not_leader(node->launch, leader_of(node)));
    raft_free(command.base);
    free(proposal);
}

static json_t *status_of(struct node *node) {
    struct raft *raft = &node->raft;
    const char *role = "follower";
    if (raft_state(raft) == RAFT_CANDIDATE) role = "candidate";
    if (raft_state(raft) == RAFT_LEADER) role = "leader";
    return ww_status(node->launch, role, raft->current_term, leader_of(node), raft->commit_index,
                     raft_last_applied(raft));
}

static void handle(void *context, struct ww_request *request) {
    struct node *node = context;
    if (strcmp(request->type, "status") == 0) {
        ww_reply(request, status_of(node));
    } else if (!request->command) {
        ww_reply(request, ww_error(WW_NOT_SUPPORTED, "unknown type"));
    } else if (strcmp(request->type, "read") == 0 &&
               ww_option(node->launch, "local_reads", false)) {
        ww_reply(request, ww_store_apply(node->store, request->command, request->command_size));
    } else {
        propose(node, request);
    }
}

static void serve_clients(uv_poll_t *poll, int status, int events) {
    (void)events;
    if (status != 0) ww_fatal("cannot poll the clients: %s", uv_strerror(status));
    const struct node *node = poll->data;
    ww_server_poll(node->server);
}

// libraft has no callback for the role or the commit index, so they are read once per iteration.
static void notify_log(uv_prepare_t *prepare) {
    struct node *node = prepare->data;
    struct raft *raft = &node->raft;
    if (raft_state(raft) == RAFT_UNAVAILABLE) ww_fatal("libraft has shut itself down");

    if (raft_state(raft) == RAFT_LEADER) {
        ww_log_lead(node->log, raft->current_term);
    } else {
        ww_log_step_down(node->log);
    }
    ww_log_commit(node->log, raft->commit_index, ww_log_entry(node->log, raft->commit_index).term);
}

// A planted mistake, with the effect of voters that do not compare logs.
static int send_with_forged_log(struct raft_io *io, struct raft_io_send *request,
                                const struct raft_message *message, raft_io_send_cb done) {
    const struct raft *raft = io->data;
    const struct node *node = raft->fsm->data;
    struct raft_message forged = *message;
    if (forged.type == RAFT_IO_REQUEST_VOTE) {
        forged.request_vote.last_log_term = forged.request_vote.term;
    }
    return node->send(io, request, &forged, done);
}

static void start_raft(struct node *node, uv_loop_t *loop) {
    const struct ww_launch *launch = node->launch;
#ifdef RAFT_VERSION_NUMBER
    node->transport.version = 1;
#endif
    check(raft_uv_tcp_init(&node->transport, loop), "raft_uv_tcp_init");
    check(raft_uv_init(&node->io, loop, launch->data_dir, &node->transport), "raft_uv_init");
    raft_uv_set_connect_retry_delay(&node->io, launch->heartbeat_ms);
    node->log = storage_attach(&node->io, loop, launch);
    if (ww_option(launch, "forged_logs", false)) {
        node->send = node->io.send;
        node->io.send = send_with_forged_log;
    }
    node->fsm = (struct raft_fsm){
        .version = 1, .data = node, .apply = apply, .snapshot = take_snapshot, .restore = restore};

    struct raft *raft = &node->raft;
    const char *address = launch->nodes[launch->self].address;
    check(raft_init(raft, &node->io, &node->fsm, (raft_id)launch->self, address), "raft_init");
    raft_set_election_timeout(raft, launch->election_timeout_ms_min);
    raft_set_heartbeat_timeout(raft, launch->heartbeat_ms);
    raft_set_install_snapshot_timeout(raft, launch->election_timeout_ms_max);
    raft_set_snapshot_threshold(raft, (unsigned)ww_option(launch, "snapshot_entries", 10));
    raft_set_snapshot_trailing(raft, TRAILING_ENTRIES);
    check(raft_start(raft), "raft_start");
}

int main(int argc, char **argv) {
    static struct node node;
    node.launch = ww_launch_read(argc, argv);
    node.store = ww_store_new();
    uv_loop_t *loop = uv_default_loop();
    start_raft(&node, loop);

    uv_prepare_t notifier = {.data = &node};
    uv_prepare_init(loop, &notifier);
    uv_prepare_start(&notifier, notify_log);

    node.server = ww_server_open(node.launch, handle, &node);
    uv_poll_t clients = {.data = &node};
    int status = uv_poll_init(loop, &clients, ww_server_fd(node.server));
    if (status == 0) status = uv_poll_start(&clients, UV_READABLE, serve_clients);
    if (status != 0) ww_fatal("cannot poll the clients: %s", uv_strerror(status));
    return uv_run(loop, UV_RUN_DEFAULT);
}
