import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.*;
import java.util.Arrays;
import org.jgroups.JChannel;
import org.jgroups.raft.*;
import whitewater.*;

/** A key-value server on jgroups-raft. Only the leader accepts requests. */
public final class Kv implements StateMachine {
    private final Store store = new Store();

    public byte[] apply(byte[] data, int offset, int length, boolean respond) {
        return Json.bytes(store.apply(Json.parse(Arrays.copyOfRange(data, offset, offset + length))));
    }

    public void readContentFrom(DataInput in) throws IOException {
        byte[] snapshot = new byte[in.readInt()];
        in.readFully(snapshot);
        store.restore(snapshot);
    }

    public void writeContentTo(DataOutput out) throws IOException {
        byte[] snapshot = store.snapshot();
        out.writeInt(snapshot.length);
        out.write(snapshot);
    }

    public static void main(String[] args) throws Exception {
        var channel = new JChannel("stack.xml").name(args[0]);
        var raft = new RaftHandle(channel, new Kv());
        boolean logReads = args[1].equals("set");
        raft.addRoleListener(role -> System.out.println("role " + role + " in term " + raft.currentTerm()));
        channel.connect("kv");

        Clients.serve(args[0], 8080, (type, request) -> switch (type) {
            case "status" -> completedFuture(Reply.status(raft.isLeader() ? "leader" : "follower", raft.currentTerm()));
            case "read", "write", "cas" -> {
                if (!raft.isLeader()) yield completedFuture(Reply.notLeader());
                byte[] b = Json.bytes(request);
                var result = type.equals("read") && !logReads ? raft.getAsync(b, 0, b.length) : raft.setAsync(b, 0, b.length);
                yield result.thenApply(Json::parse);
            }
            default -> completedFuture(Reply.error(Reply.NOT_SUPPORTED, "unknown request"));
        });
    }
}
