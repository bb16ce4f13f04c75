import static java.util.concurrent.CompletableFuture.completedFuture;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.ratis.conf.RaftProperties;
import org.apache.ratis.protocol.ClientId;
import org.apache.ratis.protocol.RaftClientReply;
import org.apache.ratis.protocol.RaftClientRequest;
import org.apache.ratis.protocol.RaftGroup;
import org.apache.ratis.protocol.RaftGroupId;
import org.apache.ratis.protocol.RaftPeer;
import org.apache.ratis.protocol.RaftPeerId;
import org.apache.ratis.protocol.TransferLeadershipRequest;
import org.apache.ratis.server.RaftServer;
import org.apache.ratis.server.storage.RaftStorage;
import whitewater.Clients;
import whitewater.Json;
import whitewater.Launch;
import whitewater.Reply;

/** A key-value server on Apache Ratis, with linearizable reads at every node. */
public final class Main {
    private static final RaftGroupId GROUP = RaftGroupId.valueOf(new UUID(1, 1));
    private static final long TRANSFER_TIMEOUT_MS = 1500;

    private final RaftServer server;
    private final RaftServer.Division division;
    private final ClientId client = ClientId.randomId();
    private final AtomicLong calls = new AtomicLong();

    private Main(RaftServer server) throws IOException {
        this.server = server;
        division = server.getDivision(GROUP);
    }

    public static void main(String[] args) throws IOException {
        Launch launch = Launch.load(args[0]);
        var addresses = new TreeMap<Object, Object>((Map<?, ?>) launch.fields().get("peers"));
        addresses.put(launch.id(), launch.fields().get("peer_addr"));
        List<RaftPeer> peers = new ArrayList<>();
        addresses.forEach((id, address) -> peers.add(RaftPeer.newBuilder().setId("" + id).setAddress("" + address).build()));

        RaftServer server = RaftServer.newBuilder()
            .setServerId(RaftPeerId.valueOf(launch.id()))
            .setGroup(RaftGroup.valueOf(GROUP, peers))
            .setProperties(properties(launch))
            .setStateMachine(new Machine())
            .setOption(RaftStorage.StartupOption.RECOVER)
            .build();
        server.start();

        var main = new Main(server);
        States.begin(main.division);
        Clients.serve(launch.id(), 8080, main::answer);
    }

    /** A system property whose name begins with "raft." overrides these. */
    private static RaftProperties properties(Launch launch) {
        Map<?, ?> timing = (Map<?, ?>) launch.fields().get("timing");
        Map<?, ?> options = (Map<?, ?>) launch.fields().get("options");
        String electionTimeout = timing.get("election_timeout_ms_max") + "ms";

        var properties = new RaftProperties();
        properties.set("raft.rpc.type", ObservedGrpc.class.getName());
        properties.set("raft.grpc.server.port", "7000");
        properties.set("raft.server.storage.dir", launch.dataDir().toString());
        properties.set("raft.server.read.option", "LINEARIZABLE");
        properties.set("raft.server.rpc.timeout.min", timing.get("election_timeout_ms_min") + "ms");
        properties.set("raft.server.rpc.timeout.max", electionTimeout);
        properties.set("raft.server.leaderelection.pre-vote", "" + options.get("pre_vote"));
        properties.set("raft.server.read.leader.lease.enabled", "" + options.get("lease_reads"));
        properties.set("raft.server.log.async-flush.enabled", "" + options.get("async_flush"));
        properties.set("raft.server.log.log-metadata.enabled", "" + options.get("log_commit_index"));
        properties.set("raft.grpc.server.heartbeat.channel", "" + options.get("heartbeat_channel"));
        properties.set("raft.server.log.appender.buffer.element-limit", "" + options.get("max_append_entries"));
        properties.set("raft.server.log.appender.snapshot.chunk.size.max", "" + options.get("snapshot_chunk_bytes"));
        // By default, a deposed leader does not campaign for ten seconds.
        properties.set("raft.server.leaderelection.leader.step-down.wait-time", electionTimeout);

        String snapshotEntries = "" + options.get("snapshot_entries");
        if (!snapshotEntries.equals("0")) {
            // Only whole segments are purged, and a follower needs a snapshot only after a purge.
            properties.set("raft.server.snapshot.auto.trigger.enabled", "true");
            properties.set("raft.server.snapshot.auto.trigger.threshold", snapshotEntries);
            properties.set("raft.server.log.purge.upto.snapshot.index", "true");
            properties.set("raft.server.log.purge.gap", "1");
            properties.set("raft.server.log.segment.size.max", "2KB");
            properties.set("raft.server.log.preallocated.size", "2KB");
        }

        for (String key : System.getProperties().stringPropertyNames()) {
            if (key.startsWith("raft.")) properties.set(key, System.getProperty(key));
        }
        return properties;
    }

    private CompletableFuture<Map<?, ?>> answer(String type, Map<?, ?> request) throws IOException {
        return switch (type) {
            case "status" -> completedFuture(status());
            case "read" -> submit(request, RaftClientRequest.readRequestType());
            case "write", "cas" -> division.getInfo().isLeader()
                ? submit(request, RaftClientRequest.writeRequestType())
                : completedFuture(Reply.notLeader());
            case "transfer_leader" -> division.getInfo().isLeader()
                ? transfer(RaftPeerId.valueOf("" + request.get("to")))
                : completedFuture(Reply.notLeader());
            default -> completedFuture(Reply.error(Reply.NOT_SUPPORTED, type));
        };
    }

    private Map<?, ?> status() {
        // The server's lock keeps the role and the term together.
        synchronized (division) {
            var info = division.getInfo();
            return Map.of("type", "status_ok", "role", States.role(division), "term", info.getCurrentTerm(),
                "commit", division.getRaftLog().getLastCommittedIndex() + 1, "applied", info.getLastAppliedIndex() + 1);
        }
    }

    private CompletableFuture<Map<?, ?>> submit(Map<?, ?> request, RaftClientRequest.Type type) throws IOException {
        var reply = server.submitClientRequestAsync(RaftClientRequest.newBuilder()
            .setClientId(client)
            .setCallId(calls.incrementAndGet())
            .setServerId(server.getId())
            .setGroupId(GROUP)
            .setMessage(Machine.message(request))
            .setType(type)
            .build());
        return States.printedBefore(reply)
            .thenApply(it -> it.isSuccess() ? Json.parse(it.getMessage().getContent().toByteArray()) : failure(it));
    }

    private CompletableFuture<Map<?, ?>> transfer(RaftPeerId to) throws IOException {
        var request = new TransferLeadershipRequest(client, server.getId(), GROUP, calls.incrementAndGet(), to, TRANSFER_TIMEOUT_MS);
        return server.transferLeadershipAsync(request).thenApply(it -> it.isSuccess() ? Map.of("type", "transfer_leader_ok") : failure(it));
    }

    /** A leader that has stepped down gives the same exception as one that never appended the request. */
    private static Map<?, ?> failure(RaftClientReply reply) {
        // A new leader refuses requests before it appends them, until it has committed an entry of its term.
        var isRefused = reply.getLeaderNotReadyException() != null;
        return Reply.error(isRefused ? Reply.UNAVAILABLE : Reply.CRASH, "" + reply.getException());
    }
}
