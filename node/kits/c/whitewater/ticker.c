// The timer of a library that counts ticks.
#include "whitewater.h"

struct ww_ticker ww_ticker_new(int64_t now, int64_t period) {
    return (struct ww_ticker){.period = period, .next = now + period};
}

int64_t ww_ticker_deadline(struct ww_ticker *ticker, int64_t idle) {
    const int64_t idle_max = 1 << 20; // Keeps the deadline from overflowing.
    ticker->deferred = idle < 0 ? 0 : idle < idle_max ? idle : idle_max;
    return ticker->next + ticker->deferred * ticker->period;
}

int64_t ww_ticker_due(struct ww_ticker *ticker, int64_t now) {
    int64_t deferred = ticker->deferred;
    ticker->deferred = 0;
    if (now < ticker->next) return 0;

    int64_t periods = (now - ticker->next) / ticker->period;
    int64_t late = periods - deferred;
    if (late >= 0) {
        ticker->next = now + ticker->period;
        return (deferred > late ? deferred - late : 0) + 1;
    }
    ticker->next += (periods + 1) * ticker->period;
    return periods + 1;
}
