import java.io.*;
import org.jgroups.JChannel;
import org.jgroups.raft.*;

/** A key-value server on jgroups-raft. Only the leader accepts requests. */
public final class Kv implements StateMachine {
    public byte[] apply(byte[] data, int offset, int length, boolean respond) {
        return Front.apply(new String(data, offset, length)).getBytes();
    }

    public void readContentFrom(DataInput in) throws IOException {
        Front.load(in);
    }

    public void writeContentTo(DataOutput out) throws IOException {
        Front.save(out);
    }

    public static void main(String[] args) throws Exception {
        var channel = new JChannel("stack.xml").name(args[0]);
        var raft = new RaftHandle(channel, new Kv());
        boolean logReads = args[1].equals("set");
        raft.addRoleListener(role -> System.out.println("role " + role + " in term " + raft.currentTerm()));
        channel.connect("kv");
        Front.serve((type, request) -> switch (type) {
            case "status" -> Front.status(raft.isLeader(), raft.currentTerm());
            case "read", "write", "cas" -> {
                if (!raft.isLeader()) yield Front.now(Front.error(11, "not the leader"));
                byte[] b = request.getBytes();
                var result = type.equals("read") && !logReads ? raft.getAsync(b, 0, b.length) : raft.setAsync(b, 0, b.length);
                yield result.thenApply(String::new);
            }
            default -> Front.now(Front.error(10, "unknown request"));
        });
    }
}
