import java.io.IOException;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import whitewater.Clients;
import whitewater.Journal;
import whitewater.Launch;
import whitewater.Reply;
import whitewater.Store;

/** A durable key-value store without replication: correct on one node, not linearizable on three. */
public final class Main {
    private final Store store = new Store();
    private final Journal journal;

    private Main(Launch launch) throws IOException {
        journal = new Journal(launch.dataDir(), store::apply);
    }

    /** With consensus, propose the request here, and complete the future once it is applied. */
    private synchronized CompletableFuture<Map<?, ?>> answer(String type, Map<?, ?> request) {
        return CompletableFuture.completedFuture(switch (type) {
            case "read" -> store.apply(request);
            case "write", "cas" -> {
                journal.append(request);
                journal.sync();
                yield store.apply(request);
            }
            default -> Reply.error(Reply.NOT_SUPPORTED, "unknown type " + type);
        });
    }

    public static void main(String[] args) throws IOException {
        Launch launch = Launch.load(args[0]);
        Clients.serve(launch.id(), 8080, new Main(launch)::answer);
    }
}
