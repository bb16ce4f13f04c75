package whitewater;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.LongFunction;
import java.util.zip.CRC32C;

/** Prints state lines, from which whitewater derives a Raft trace. Thread-safe. */
public final class StateLines {
    /** A log entry. A null payload counts as empty. */
    public record Entry(long term, byte[] payload, boolean isConfig) {}

    // A logger may have replaced System.err.
    private final PrintStream stderr = new PrintStream(new FileOutputStream(FileDescriptor.err));
    private final TreeMap<Long, List<?>> printed = new TreeMap<>();
    private String previousFields = "";
    private long previousCommit;
    private long seq;

    /**
     * Prints the state, unless it is unchanged. Call it under the library's lock, once the state is durable, and before
     * sending any message that depends on it.
     *
     * @param vote a node's id or address, or null
     * @param optional further fields, such as snapshot_index, snapshot_term and voters
     * @param log returns the entry at an index after the snapshot
     */
    public synchronized void print(
            long term, String vote, String role, long commit, long last, Map<String, ?> optional, LongFunction<Entry> log) {
        var line = new HashMap<String, Object>(optional);
        line.putAll(Map.of("term", term, "role", role, "commit", commit, "last", last));
        line.put("vote", vote);

        String fields = Json.encode(line);
        long snapshot = line.get("snapshot_index") instanceof Number index ? index.longValue() : 0;
        List<?> entries = changedEntries(snapshot, last, log);
        if (entries.isEmpty() && fields.equals(previousFields)) return;

        line.putAll(Map.of("seq", seq++, "entries", entries));
        stderr.writeBytes(("whitewater_state " + Json.encode(line) + "\n").getBytes(StandardCharsets.UTF_8));
        previousFields = fields;
        previousCommit = commit;
    }

    /** Returns the entries from the first changed one on, and records them as printed. */
    private List<?> changedEntries(long snapshot, long last, LongFunction<Entry> log) {
        printed.headMap(snapshot, true).clear();
        printed.tailMap(last, false).clear();

        // Only a bug changes committed entries, so the search ends at the last one that is unchanged.
        long unchanged = Math.max(snapshot, Math.min(previousCommit, last));
        while (unchanged > snapshot && !hashed(unchanged, log).equals(printed.get(unchanged))) unchanged--;

        var entries = new ArrayList<List<?>>();
        for (long index = unchanged + 1; index <= last; index++) {
            List<?> entry = hashed(index, log);
            List<?> old = printed.put(index, entry);
            if (!entries.isEmpty() || !entry.equals(old)) entries.add(entry);
        }
        return entries;
    }

    private static List<?> hashed(long index, LongFunction<Entry> log) {
        Entry entry = log.apply(index);
        var crc = new CRC32C();
        if (entry.payload() != null) crc.update(entry.payload());

        long hash = crc.getValue();
        return entry.isConfig() ? List.of(index, entry.term(), hash, "cfg") : List.of(index, entry.term(), hash);
    }
}
