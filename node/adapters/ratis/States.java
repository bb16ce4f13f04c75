import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import org.apache.ratis.proto.RaftProtos.AppendEntriesReplyProto;
import org.apache.ratis.proto.RaftProtos.LogEntryProto;
import org.apache.ratis.server.RaftServer;
import org.apache.ratis.server.protocol.TermIndex;
import org.apache.ratis.server.raftlog.RaftLogBase;
import org.apache.ratis.statemachine.impl.SimpleStateMachineStorage;
import org.apache.ratis.util.AutoCloseableLock;
import whitewater.StateLines;

/** Prints the state lines of the one server. Ratis counts indexes from 0, and the lines from 1. */
final class States {
    /** The threads that complete Ratis's futures may be awaited under the server's lock. */
    private static final Executor PRINTER = Executors.newSingleThreadExecutor();
    private static final CompletableFuture<States> STARTED = new CompletableFuture<>();

    private final RaftServer.Division division;
    private final RaftLogBase log;
    private final StateLines lines = new StateLines();
    private TermIndex snapshot = TermIndex.valueOf(0, -1);
    /** The terms of the entries that were not committed at the last line. */
    private final TreeMap<Long, Long> uncommitted = new TreeMap<>();
    /** The first index that was replaced in memory, and perhaps not yet on disk. The flush index does not show that. */
    private long replaced = Long.MAX_VALUE;

    private States(RaftServer.Division division) {
        this.division = division;
        log = (RaftLogBase) division.getRaftLog();
    }

    static void begin(RaftServer.Division division) {
        STARTED.complete(new States(division));
        print();
    }

    static void print() {
        States states = STARTED.getNow(null);
        if (states != null) states.print(null);
    }

    static void printSoon() {
        PRINTER.execute(States::print);
    }

    static <T> CompletableFuture<T> printedBefore(CompletableFuture<T> reply) {
        return reply.thenCombineAsync(STARTED, (value, states) -> {
            states.print(value);
            return value;
        }, PRINTER);
    }

    static String role(RaftServer.Division division) {
        return division.getInfo().getCurrentRole().name().toLowerCase(Locale.ROOT);
    }

    /** Null if there is none. */
    static TermIndex latestSnapshot(SimpleStateMachineStorage storage) {
        TermIndex latest = null;
        for (File file : storage.getSnapshotFile(0, 0).getParentFile().listFiles()) {
            if (!SimpleStateMachineStorage.SNAPSHOT_REGEX.matcher(file.getName()).matches()) continue;
            TermIndex last = SimpleStateMachineStorage.getTermIndexFromSnapshotFile(file);
            if (latest == null || last.getIndex() > latest.getIndex()) latest = last;
        }
        return latest;
    }

    /** Ratis takes its two locks in this order. */
    private void print(Object reply) {
        synchronized (division) {
            AutoCloseableLock lock = log.readLock();
            try (lock) {
                if (log.isOpened()) printLocked(reply);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
    }

    private void printLocked(Object reply) throws IOException {
        if (log.getSnapshotIndex() > snapshot.getIndex()) {
            snapshot = latestSnapshot((SimpleStateMachineStorage) division.getStateMachine().getStateMachineStorage());
        }
        long last = Math.max(log.getNextIndex() - 1, snapshot.getIndex());
        long commit = Math.max(Math.min(log.getLastCommittedIndex(), last), snapshot.getIndex());

        Map<String, Object> optional = new HashMap<>();
        optional.put("synced", Math.max(synced(last, commit, reply), snapshot.getIndex()) + 1);
        optional.put("voters", division.getRaftConf().getCurrentPeers().stream().map(it -> it.getId().toString()).sorted().toList());
        if (snapshot.getIndex() >= 0) {
            optional.putAll(Map.of("snapshot_index", snapshot.getIndex() + 1, "snapshot_term", snapshot.getTerm()));
        }

        var stored = log.loadMetadata();
        String vote = stored.getVotedFor().toString();
        lines.print(stored.getTerm(), vote.isEmpty() ? null : vote, role(division), commit + 1, last + 1, optional, this::entry);
    }

    private long synced(long last, long commit, Object reply) {
        for (var old : uncommitted.tailMap(snapshot.getIndex(), false).entrySet()) {
            if (old.getKey() > last || log.getTermIndex(old.getKey()).getTerm() != old.getValue()) {
                replaced = Math.min(replaced, old.getKey());
            }
        }
        uncommitted.clear();
        for (long index = commit + 1; index <= last; index++) uncommitted.put(index, log.getTermIndex(index).getTerm());

        boolean isAcknowledged = reply instanceof AppendEntriesReplyProto it && it.getMatchIndex() >= replaced;
        if (isAcknowledged || division.getInfo().isLeader() && commit >= replaced) replaced = Long.MAX_VALUE;
        return Math.min(Math.min(log.getFlushIndex(), last), replaced - 1);
    }

    private StateLines.Entry entry(long index) {
        try {
            LogEntryProto entry = log.get(index - 1);
            return new StateLines.Entry(entry.getTerm(), entry.getStateMachineLogEntry().getLogData().toByteArray(), false);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
