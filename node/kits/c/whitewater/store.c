// The state machine for read, write and cas.
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "internal.h"

struct ww_store {
    pthread_mutex_t mutex;
    // A key may be any JSON, so its encoding names its value.
    json_t *values;
};

struct ww_store *ww_store_new(void) {
    struct ww_store *store = ww_allocated(malloc(sizeof *store));
    pthread_mutex_init(&store->mutex, nullptr);
    store->values = ww_allocated(json_object());
    return store;
}

void ww_store_free(struct ww_store *store) {
    pthread_mutex_destroy(&store->mutex);
    json_decref(store->values);
    free(store);
}

static json_t *decode_object(const char *what, const void *data, size_t size) {
    json_error_t error;
    json_t *value = json_loadb(data, size, JSON_ALLOW_NUL, &error);
    if (!json_is_object(value)) {
        ww_fatal("the store got an invalid %s: %s", what, value ? "not an object" : error.text);
    }
    return value;
}

static json_t *new_body(const char *type) {
    return ww_allocated(json_pack("{s:s}", "type", type));
}

static json_t *execute(json_t *values, const char *type, const char *key, const json_t *request) {
    if (strcmp(type, "write") == 0) {
        ww_json_set(values, key, json_incref(json_object_get(request, "value")));
        return new_body("write_ok");
    }

    const json_t *value = json_object_get(values, key);
    if (!value) return ww_error(WW_KEY_DOES_NOT_EXIST, "no such key");
    if (strcmp(type, "read") == 0) {
        // The reply may go to another thread, so it shares nothing with the store.
        json_t *body = new_body("read_ok");
        ww_json_set(body, "value", json_deep_copy(value));
        return body;
    }

    if (!json_equal(value, json_object_get(request, "from"))) {
        return ww_error(WW_PRECONDITION_FAILED, "the value differs");
    }
    ww_json_set(values, key, json_incref(json_object_get(request, "to")));
    return new_body("cas_ok");
}

json_t *ww_store_apply(struct ww_store *store, const void *command, size_t size) {
    json_t *request = decode_object("command", command, size);
    const char *type = json_string_value(json_object_get(request, "type"));
    const json_t *key = json_object_get(request, "key");
    if (!type || !key) ww_fatal("the store got a command without type or key");
    char *encoded_key = ww_json_encode(key);

    pthread_mutex_lock(&store->mutex);
    json_t *reply = execute(store->values, type, encoded_key, request);
    json_decref(request);
    pthread_mutex_unlock(&store->mutex);

    free(encoded_key);
    return reply;
}

char *ww_store_snapshot(struct ww_store *store) {
    pthread_mutex_lock(&store->mutex);
    char *snapshot = ww_json_encode(store->values);
    pthread_mutex_unlock(&store->mutex);
    return snapshot;
}

void ww_store_restore(struct ww_store *store, const void *snapshot, size_t size) {
    json_t *values = decode_object("snapshot", snapshot, size);
    pthread_mutex_lock(&store->mutex);
    json_decref(store->values);
    store->values = values;
    pthread_mutex_unlock(&store->mutex);
}
