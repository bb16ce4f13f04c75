package whitewater;

/**
 * The timer of a library that counts ticks. It sleeps through those that only count. Times may have any unit, such as
 * that of {@link System#nanoTime}. Use it under the library's lock.
 */
public final class Ticker {
    /** Keeps a deadline from overflowing. */
    private static final long IDLE_MAX = 1 << 20;

    private final long period;
    private long next;
    /** The number of ticks from {@code next} on that {@link #deadline} has put off. */
    private long deferred;

    /** The first tick is one period from now. */
    public Ticker(long now, long period) {
        this.period = period;
        next = now + period;
    }

    /**
     * The time of the next tick that can act. {@code idle} is a number of ticks that certainly cannot, unless an input
     * comes first. Too low a number costs only time.
     */
    public long deadline(long idle) {
        deferred = Math.clamp(idle, 0, IDLE_MAX);
        return next + deferred * period;
    }

    /**
     * The number of ticks to make now, before any input. Only a missed deadline shows a pause. Each period beyond it
     * cancels an idle tick.
     */
    public long due(long now) {
        long idle = deferred;
        deferred = 0;
        if (now - next < 0) return 0;

        long periods = (now - next) / period;
        long late = periods - idle;
        if (late >= 0) {
            next = now + period;
            return Math.max(idle - late, 0) + 1;
        }
        next += (periods + 1) * period;
        return periods + 1;
    }
}
