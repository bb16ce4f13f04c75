// Validates requests, and builds replies.
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "internal.h"

struct pending_request {
    // The first member, so that ww_reply can cast it back.
    struct ww_request request;
    const char *node_id;
    json_t *envelope;
    char *command;
    struct ww_connection *connection;
};

// The requests that the store executes, and their required fields.
static const struct command {
    const char *type;
    const char *fields[4];
} COMMANDS[] = {
    {"read", {"key"}},
    {"write", {"key", "value"}},
    {"cas", {"key", "from", "to"}},
};

static const struct command *find_command(const char *type) {
    for (size_t i = 0; i < sizeof COMMANDS / sizeof *COMMANDS; i++) {
        if (strcmp(COMMANDS[i].type, type) == 0) return &COMMANDS[i];
    }
    return nullptr;
}

// Returns the error with which to refuse the request, or nullptr.
static json_t *validate(const struct pending_request *pending, bool is_wrapped) {
    const char *dest = json_string_value(json_object_get(pending->envelope, "dest"));
    if (!dest || strcmp(dest, pending->node_id) != 0) {
        return ww_error(WW_NODE_NOT_FOUND, "dest is not this node");
    }

    const struct ww_request *request = &pending->request;
    const json_t *msg_id = json_object_get(request->body, "msg_id");
    if (!request->type || !json_is_integer(msg_id)) {
        return ww_error(WW_MALFORMED, "a request needs type and msg_id");
    }
    if (is_wrapped != (json_integer_value(msg_id) < 0)) {
        return ww_error(WW_MALFORMED, "an integer is out of range");
    }

    const struct command *command = find_command(request->type);
    for (size_t i = 0; command && command->fields[i]; i++) {
        if (!json_object_get(request->body, command->fields[i])) {
            return ww_error(WW_MALFORMED, "a required field is missing");
        }
    }
    return nullptr;
}

void ww_dispatch(const struct ww_service *service, struct ww_connection *connection,
                 const char *line) {
    bool is_wrapped;
    json_error_t error;
    json_t *envelope = ww_json_decode(line, &is_wrapped, &error);
    const json_t *body = json_object_get(envelope, "body");
    if (!json_is_object(body) || !json_is_string(json_object_get(envelope, "src"))) {
        fprintf(stderr, "ignored a client's line: %s\n", envelope ? "no src or body" : error.text);
        json_decref(envelope);
        return;
    }

    struct pending_request *pending = ww_allocated(malloc(sizeof *pending));
    *pending = (struct pending_request){
        .request = {.type = json_string_value(json_object_get(body, "type")), .body = body},
        .node_id = service->node_id,
        .envelope = envelope,
        .connection = connection,
    };
    ww_connection_retain(connection);

    struct ww_request *request = &pending->request;
    json_t *refusal = validate(pending, is_wrapped);
    if (refusal) {
        ww_reply(request, refusal);
        return;
    }

    if (find_command(request->type)) {
        request->command = pending->command = ww_json_encode(body);
        request->command_size = strlen(request->command);
    }
    service->handler(service->context, request);
}

// Jansson cannot encode every msg_id, so `in_reply_to` is inserted into the encoded body.
static char *encode_reply(const struct pending_request *pending, const json_t *body) {
    char in_reply_to[sizeof "\"in_reply_to\":18446744073709551615,"] = "";
    const json_t *msg_id = json_object_get(pending->request.body, "msg_id");
    if (json_is_integer(msg_id)) {
        snprintf(in_reply_to, sizeof in_reply_to, "\"in_reply_to\":%" PRIu64 ",",
                 (uint64_t)json_integer_value(msg_id));
    }

    char *client = ww_json_encode(json_object_get(pending->envelope, "src"));
    char *encoded_body = ww_json_encode(body);
    char *line = ww_format("{\"src\":\"%s\",\"dest\":%s,\"body\":{%s%s}\n", pending->node_id,
                           client, in_reply_to, encoded_body + strlen("{"));
    free(client);
    free(encoded_body);
    return line;
}

void ww_reply(struct ww_request *request, json_t *body) {
    if (!json_object_get(body, "type")) ww_fatal("a reply needs a body with a type");
    struct pending_request *pending = (struct pending_request *)request;
    char *line = encode_reply(pending, body);
    ww_connection_send(pending->connection, line);
    free(line);
    json_decref(body);

    ww_connection_release(pending->connection);
    json_decref(pending->envelope);
    free(pending->command);
    free(pending);
}

json_t *ww_error(enum ww_error_code code, const char *text) {
    json_t *body = ww_allocated(json_pack("{s:s, s:i}", "type", "error", "code", (int)code));

    // A library's message may be nullptr or invalid UTF-8, and the reply needs none.
    json_t *message = json_string(text);
    if (message) ww_json_set(body, "text", message);
    return body;
}

static json_t *with_leader(json_t *body, const struct ww_launch *launch, int leader) {
    if (leader >= 1 && leader <= launch->node_count) {
        ww_json_set(body, "leader", json_string(launch->nodes[leader].id));
    }
    return body;
}

json_t *ww_not_leader(const struct ww_launch *launch, int leader) {
    return with_leader(ww_error(WW_UNAVAILABLE, "not the leader"), launch, leader);
}

json_t *ww_status(const struct ww_launch *launch, const char *role, uint64_t term, int leader,
                  uint64_t commit, uint64_t applied) {
    json_t *body = ww_allocated(json_pack("{s:s, s:s}", "type", "status_ok", "role", role));
    ww_json_set(body, "term", json_integer((json_int_t)term));
    ww_json_set(body, "commit", json_integer((json_int_t)commit));
    ww_json_set(body, "applied", json_integer((json_int_t)applied));
    return with_leader(body, launch, leader);
}
