// Formats and numbers state lines.
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "internal.h"

json_t *ww_state_entry(struct ww_entry entry) {
    char hash[sizeof "0123456789abcdef"];
    snprintf(hash, sizeof hash, "%016" PRIx64, ww_hash(entry.data, entry.size));
    return ww_allocated(
        json_pack("[I, I, s]", (json_int_t)entry.index, (json_int_t)entry.term, hash));
}

void ww_state_print(struct ww_state_lines *lines, json_t *state, json_t *entries) {
    bool is_unchanged = json_array_size(entries) == 0 && json_equal(state, lines->previous);
    json_decref(lines->previous);
    lines->previous = state;
    if (is_unchanged) {
        json_decref(entries);
        return;
    }

    json_t *numbered = ww_allocated(json_copy(state));
    ww_json_set(numbered, "seq", json_integer(lines->seq++));
    ww_json_set(numbered, "entries", entries);
    char *encoded = ww_json_encode(numbered);
    json_decref(numbered);

    // One write, so that no other thread's output lands within the line.
    char *line = ww_format("whitewater_state %s\n", encoded);
    if (!ww_write_all(STDERR_FILENO, line, strlen(line))) {
        ww_fatal("cannot print a state line: %s", strerror(errno));
    }
    free(line);
    free(encoded);
}
