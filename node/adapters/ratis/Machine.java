import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.ratis.protocol.Message;
import org.apache.ratis.protocol.RaftGroupId;
import org.apache.ratis.protocol.RaftGroupMemberId;
import org.apache.ratis.protocol.RaftPeerId;
import org.apache.ratis.server.RaftServer;
import org.apache.ratis.server.protocol.TermIndex;
import org.apache.ratis.server.storage.FileInfo;
import org.apache.ratis.server.storage.RaftStorage;
import org.apache.ratis.statemachine.TransactionContext;
import org.apache.ratis.statemachine.impl.BaseStateMachine;
import org.apache.ratis.statemachine.impl.SimpleStateMachineStorage;
import org.apache.ratis.statemachine.impl.SingleFileSnapshotInfo;
import org.apache.ratis.thirdparty.com.google.protobuf.ByteString;
import org.apache.ratis.util.AtomicFileOutputStream;
import org.apache.ratis.util.LifeCycle;
import org.apache.ratis.util.MD5FileUtil;
import whitewater.Json;
import whitewater.Store;

/** The replicated state machine, with a snapshot in one file. */
final class Machine extends BaseStateMachine {
    private final Store store = new Store();
    private final SimpleStateMachineStorage storage = new SimpleStateMachineStorage();

    static Message message(Map<?, ?> body) {
        return Message.valueOf(ByteString.copyFrom(Json.bytes(body)));
    }

    @Override
    public void initialize(RaftServer server, RaftGroupId group, RaftStorage raft) throws IOException {
        super.initialize(server, group, raft);
        storage.init(raft);
        getLifeCycle().startAndTransition(this::load);
    }

    /** Ratis pauses the machine before it installs a snapshot, and again if it has to repeat that. */
    @Override
    public void pause() {
        if (getLifeCycle().compareAndTransition(LifeCycle.State.RUNNING, LifeCycle.State.PAUSING)) {
            getLifeCycle().transition(LifeCycle.State.PAUSED);
        }
    }

    @Override
    public void reinitialize() throws IOException {
        getLifeCycle().startAndTransition(this::load);
    }

    @Override
    public SimpleStateMachineStorage getStateMachineStorage() {
        return storage;
    }

    /** The storage remembers its latest snapshot, and does not notice one that was installed. */
    private void load() throws IOException {
        TermIndex last = States.latestSnapshot(storage);
        if (last == null) return;

        File file = storage.getSnapshotFile(last.getTerm(), last.getIndex());
        store.restore(Files.readAllBytes(file.toPath()));
        register(file, last);
        setLastAppliedTermIndex(last);
    }

    @Override
    public long takeSnapshot() throws IOException {
        TermIndex last = getLastAppliedTermIndex();
        File file = storage.getSnapshotFile(last.getTerm(), last.getIndex());
        var out = new AtomicFileOutputStream(file);
        try {
            out.write(store.snapshot());
        } catch (IOException error) {
            // `close` would rename the incomplete file.
            out.abort();
            throw error;
        }
        out.close();
        register(file, last);
        return last.getIndex();
    }

    private void register(File file, TermIndex last) {
        var info = new FileInfo(file.toPath(), MD5FileUtil.computeAndSaveMd5ForFile(file));
        storage.updateLatestSnapshot(new SingleFileSnapshotInfo(info, last));
    }

    @Override
    public CompletableFuture<Message> query(Message request) {
        return apply(request.getContent());
    }

    @Override
    public CompletableFuture<Message> applyTransaction(TransactionContext transaction) {
        var reply = apply(transaction.getStateMachineLogEntry().getLogData());
        updateLastAppliedTermIndex(TermIndex.valueOf(transaction.getLogEntry()));
        return reply;
    }

    private CompletableFuture<Message> apply(ByteString request) {
        return completedFuture(message(store.apply(Json.parse(request.toByteArray()))));
    }

    /** Ratis calls this under the server's lock, and before a new leader sends anything. */
    @Override
    public void notifyLeaderChanged(RaftGroupMemberId member, RaftPeerId leader) {
        States.print();
    }
}
