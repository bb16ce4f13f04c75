// Reads node.json.
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "internal.h"

static void exit_cleanly(int signal_number) {
    (void)signal_number;
    _exit(0);
}

static json_t *load(const char *path) {
    struct ww_buffer text = {0};
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || !ww_read_all(fd, &text)) ww_invalid("%s: %s", path, strerror(errno));
    close(fd);
    ww_buffer_append(&text, "", 1);

    bool is_wrapped;
    json_error_t error;
    json_t *fields = ww_json_decode(text.data, &is_wrapped, &error);
    if (!fields) ww_invalid("%s: %s", path, error.text);
    free(text.data);
    return fields;
}

static const char *string_field(const json_t *object, const char *key) {
    const char *value = json_string_value(json_object_get(object, key));
    if (!value) ww_invalid("%s is not a string", key);
    return value;
}

static unsigned duration_field(const json_t *object, const char *key) {
    json_int_t value = json_integer_value(json_object_get(object, key));
    if (value < 1 || value > UINT32_MAX) ww_invalid("%s is not a positive duration", key);
    return (unsigned)value;
}

// Orders n2 before n10.
static int compare_ids(const void *left, const void *right) {
    return strverscmp(((const struct ww_node *)left)->id, ((const struct ww_node *)right)->id);
}

static void number_nodes(struct ww_launch *launch) {
    json_t *peers = json_object_get(launch->fields, "peers");
    if (!json_is_object(peers)) ww_invalid("peers is not an object");
    const char *own_id = string_field(launch->fields, "id");

    // The slot 0 stays empty, and stands for no node.
    size_t count = json_object_size(peers) + 1;
    struct ww_node *nodes = ww_allocated(calloc(count + 1, sizeof *nodes));
    struct ww_node *next = &nodes[1];
    *next++ = (struct ww_node){own_id, string_field(launch->fields, "peer_addr")};
    for (void *peer = json_object_iter(peers); peer; peer = json_object_iter_next(peers, peer)) {
        const char *id = json_object_iter_key(peer);
        *next++ = (struct ww_node){id, string_field(peers, id)};
    }
    qsort(&nodes[1], count, sizeof *nodes, compare_ids);

    launch->nodes = nodes;
    launch->node_count = (int)count;
    for (int number = 1; number <= launch->node_count; number++) {
        if (nodes[number].id == own_id) launch->self = number;
    }
}

const struct ww_launch *ww_launch_read(int argc, char **argv) {
    signal(SIGTERM, exit_cleanly);
    signal(SIGPIPE, SIG_IGN);
    if (argc != 2) ww_invalid("the only argument must be the path of node.json");

    const json_t *fields = load(argv[1]);
    if (json_integer_value(json_object_get(fields, "format")) != 1) ww_invalid("format is not 1");
    if (json_array_size(json_object_get(fields, "bugs")) > 0) {
        ww_invalid("this node has no seeded bugs");
    }

    static struct ww_launch launch;
    const json_t *timing = json_object_get(fields, "timing");
    launch = (struct ww_launch){
        .client_address = string_field(fields, "client_addr"),
        .data_dir = string_field(fields, "data_dir"),
        .election_timeout_ms_min = duration_field(timing, "election_timeout_ms_min"),
        .election_timeout_ms_max = duration_field(timing, "election_timeout_ms_max"),
        .heartbeat_ms = duration_field(timing, "heartbeat_ms"),
        .seed = (uint64_t)json_integer_value(json_object_get(fields, "seed")),
        .fields = fields,
    };
    number_nodes(&launch);
    return &launch;
}

int64_t ww_option(const struct ww_launch *launch, const char *name, int64_t fallback) {
    const json_t *value = json_object_get(json_object_get(launch->fields, "options"), name);
    if (!value) return fallback;
    if (json_is_boolean(value)) return json_is_true(value);
    if (!json_is_integer(value)) ww_invalid("the option %s is no integer or boolean", name);
    return json_integer_value(value);
}
