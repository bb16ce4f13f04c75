package whitewater;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/**
 * The term, vote, entries and snapshot of a node, in its {@link Journal}. It prints the node's state lines. A change is visible
 * at once, but durable only after {@code sync}. A crash keeps a prefix of the unsynced changes. Thread-safe.
 */
public final class RaftLog {
    /** An entry, or a snapshot and its last entry. Indexes begin at 1. An entry's data must be equal on all nodes. */
    public record Entry(long index, long term, byte[] data) {}

    private static final Entry NONE = new Entry(0, 0, new byte[0]);

    private final String id;
    private final List<Object> voters = new ArrayList<>();
    private final Journal journal;
    private final TreeMap<Long, Entry> entries = new TreeMap<>();
    private Entry snapshot = NONE;
    private long term;
    private String vote = "";

    private final StateLines lines = new StateLines();
    private long synced;
    // A line can mark entries as unsynced, but not a term, vote, truncation or snapshot. After such a change, lines wait for the sync.
    private boolean awaitsSync;
    private long commit;
    // The last term that the node has won, or 0 after it has stepped down.
    private long ledTerm;
    private boolean isCandidate;

    /**
     * Recovers the log, and prints the first state line. Unless {@code hasFixedVoters} says that all nodes always vote, the lines
     * allow no check of quorums.
     */
    public RaftLog(Launch launch, boolean hasFixedVoters) throws IOException {
        id = launch.id();
        if (hasFixedVoters) {
            voters.addAll(((Map<?, ?>) launch.fields().get("peers")).keySet());
            voters.add(id);
        }
        journal = new Journal(launch.dataDir(), this::apply);
        sync();
    }

    public synchronized long term() {
        return term;
    }

    /** The id of the node that got the vote in the current term, or the empty string. */
    public synchronized String vote() {
        return vote;
    }

    /** The first index of the log, which is {@code last() + 1} if it is empty. */
    public synchronized long first() {
        return entries.isEmpty() ? snapshot.index + 1 : entries.firstKey();
    }

    /** The last index of the log, or of the snapshot if the log is empty. */
    public synchronized long last() {
        return lastEntry().index;
    }

    /** The entry at an index, or null. */
    public synchronized Entry entry(long index) {
        return entries.get(index);
    }

    /** The latest snapshot. Its index is 0 if there is none. */
    public synchronized Entry snapshot() {
        return snapshot;
    }

    /** Saves the term and the vote, which is a node's id or the empty string. */
    public synchronized void saveTerm(long newTerm, String newVote) {
        if (newTerm == term && newVote.equals(vote)) return;
        write(Map.of("operation", "term", "term", newTerm, "vote", newVote));
        isCandidate = vote.equals(id);
    }

    /** Adds the entry that follows the last one. To overwrite entries, truncate first. */
    public synchronized void append(Entry entry) {
        if (entry.index != last() + 1) fail("cannot append entry " + entry.index + " to a log that ends at " + last());
        write(encode("append", entry));
        isCandidate &= entry.term < term;
    }

    /** Removes the entry at an index, and all later ones. */
    public synchronized void truncate(long index) {
        if (index <= snapshot.index) fail("cannot truncate from entry " + index + ": the snapshot ends at " + snapshot.index);
        if (index <= last()) write(Map.of("operation", "truncate", "index", index));
    }

    /**
     * Saves a snapshot that the node has taken or received, unless it has a later one. If the log lacks its last entry, all
     * entries are discarded, as in Figure 13 of the Raft paper.
     */
    public synchronized void saveSnapshot(Entry newSnapshot) {
        if (newSnapshot.index > snapshot.index) write(encode("snapshot", newSnapshot));
    }

    /** Removes the entries up to an index, as far as the snapshot covers them. */
    public synchronized void compact(long index) {
        write(Map.of("operation", "compact", "index", Math.min(index, snapshot.index)));
    }

    /** Makes all changes durable, and prints a state line. */
    public synchronized void sync() {
        journal.sync();
        synced = last();
        awaitsSync = false;
        print();
    }

    /** Reports that the node has won a term. It counts as the leader only while that is its durable term. */
    public synchronized void lead(long wonTerm) {
        if (wonTerm <= ledTerm) return;
        ledTerm = wonTerm;
        print();
    }

    /** Reports that the node no longer leads. A later term implies this. */
    public synchronized void stepDown() {
        if (ledTerm == 0) return;
        isCandidate &= ledTerm != term;
        ledTerm = 0;
        print();
    }

    /** Reports that an entry is committed. It is ignored if the log does not hold that entry yet. */
    public synchronized void commit(long index, long entryTerm) {
        if (index <= commit || !holds(index, entryTerm)) return;
        commit = index;
        print();
    }

    private Entry lastEntry() {
        return entries.isEmpty() ? snapshot : entries.lastEntry().getValue();
    }

    private boolean holds(long index, long entryTerm) {
        return entries.containsKey(index) && entries.get(index).term == entryTerm;
    }

    private static Map<?, ?> encode(String operation, Entry entry) {
        return Map.of("operation", operation, "index", entry.index, "term", entry.term, "data", Base64.getEncoder().encodeToString(entry.data));
    }

    private static Entry decode(Map<?, ?> change) {
        return new Entry(
            change.get("index") instanceof Number index ? index.longValue() : 0,
            change.get("term") instanceof Number entryTerm ? entryTerm.longValue() : 0,
            change.get("data") instanceof String data ? Base64.getDecoder().decode(data) : NONE.data);
    }

    private void write(Map<?, ?> change) {
        journal.append(change);
        apply(change);
    }

    /** Runs both when a change is written and when it is replayed. */
    private void apply(Map<?, ?> change) {
        String operation = String.valueOf(change.get("operation"));
        Entry entry = decode(change);
        switch (operation) {
            case "term" -> {
                term = entry.term;
                vote = (String) change.get("vote");
            }
            case "append" -> entries.put(entry.index, entry);
            case "truncate" -> entries.tailMap(entry.index, true).clear();
            case "snapshot" -> {
                if (!holds(entry.index, entry.term)) entries.clear();
                snapshot = entry;
            }
            case "compact" -> entries.headMap(entry.index, true).clear();
            default -> fail("the Raft log has a record of another format");
        }

        commit = Math.max(commit, snapshot.index);
        awaitsSync |= !operation.equals("append") && !operation.equals("compact");
    }

    private String role() {
        // A deposed leader may store its successor's entries or snapshot before their term.
        if (lastEntry().term > term) return "follower";
        if (ledTerm != 0 && ledTerm == term) return "leader";
        return isCandidate ? "candidate" : "follower";
    }

    private void print() {
        if (awaitsSync) return;
        var optional = Map.of("synced", synced, "voters", voters, "snapshot_index", snapshot.index, "snapshot_term", snapshot.term);
        lines.print(term, vote.isEmpty() ? null : vote, role(), Math.min(commit, last()), last(), optional,
            index -> new StateLines.Entry(entries.get(index).term, entries.get(index).data, false));
    }

    /** A library might catch an exception, and go on without the change. */
    private static void fail(String why) {
        System.err.println("fatal: " + why);
        Runtime.getRuntime().halt(1);
    }
}
