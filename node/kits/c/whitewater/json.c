// Jansson's functions, adapted to the contract.
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "internal.h"

void ww_json_set(json_t *object, const char *key, json_t *value) {
    if (json_object_set_new(object, key, value) != 0) ww_fatal("cannot set the JSON field %s", key);
}

void ww_json_push(json_t *array, json_t *value) {
    if (json_array_append_new(array, value) != 0) ww_fatal("cannot extend a JSON array");
}

char *ww_json_encode(const json_t *value) {
    return ww_allocated(json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS | JSON_ENCODE_ANY));
}

// Copies the text, with the integer that ends at `end` converted from uint64_t to int64_t. Returns
// nullptr if it is no uint64_t.
static char *wrap_integer(const char *text, int end) {
    int start = end;
    while (start > 0 && isdigit((unsigned char)text[start - 1])) start--;
    if (start > 0 && text[start - 1] == '-') return nullptr;

    errno = 0;
    uint64_t value = strtoull(text + start, nullptr, 10);
    if (errno != 0 || value <= INT64_MAX) return nullptr;

    return ww_format("%.*s%" PRId64 "%s", start, text, (int64_t)value, text + end);
}

json_t *ww_json_decode(const char *text, bool *is_wrapped, json_error_t *error) {
    json_t *value = json_loads(text, JSON_ALLOW_NUL, error);
    *is_wrapped = !value && json_error_code(error) == json_error_numeric_overflow;
    if (!*is_wrapped) return value;

    char *wrapped = wrap_integer(text, error->position);
    if (wrapped) value = json_loads(wrapped, JSON_ALLOW_NUL, error);
    free(wrapped);
    return value;
}
