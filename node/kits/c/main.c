// A durable key-value store without replication: correct on one node, not linearizable on three.
#include <string.h>
#include <whitewater.h>

struct node {
    struct ww_store *store;
    struct ww_journal *journal;
};

static void recover(void *store, const void *command, size_t size) {
    json_decref(ww_store_apply(store, command, size));
}

// With consensus, propose the command here, and reply once it is applied.
static void handle(void *context, struct ww_request *request) {
    const struct node *node = context;
    if (!request->command) {
        ww_reply(request, ww_error(WW_NOT_SUPPORTED, "unknown type"));
        return;
    }

    if (strcmp(request->type, "read") != 0) {
        ww_journal_append(node->journal, request->command, request->command_size);
        ww_journal_sync(node->journal);
    }
    ww_reply(request, ww_store_apply(node->store, request->command, request->command_size));
}

int main(int argc, char **argv) {
    const struct ww_launch *launch = ww_launch_read(argc, argv);
    struct node node = {.store = ww_store_new()};
    node.journal = ww_journal_open(launch, "journal", recover, node.store);
    ww_server_run(ww_server_open(launch, handle, &node));
}
