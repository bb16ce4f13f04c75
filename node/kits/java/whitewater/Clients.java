package whitewater;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** Serves client requests over TCP, with one thread per connection. */
public final class Clients {
    /** Answers a validated request. An exception or a failed future becomes an indefinite error. */
    public interface Handler {
        CompletableFuture<Map<?, ?>> answer(String type, Map<?, ?> request) throws Exception;
    }

    private static final Map<String, List<String>> REQUIRED_FIELDS =
        Map.of("read", List.of("key"), "write", List.of("key", "value"), "cas", List.of("key", "from", "to"));

    private final String id;
    private final Handler handler;

    private Clients(String id, Handler handler) {
        this.id = id;
        this.handler = handler;
    }

    /** Serves the port {@code ports.client} of the system file as node {@code id}, and never returns. */
    public static void serve(String id, int port, Handler handler) throws IOException {
        var clients = new Clients(id, handler);
        try (var listener = new ServerSocket(port)) {
            while (true) {
                Socket socket = listener.accept();
                new Thread(() -> clients.read(socket)).start();
            }
        }
    }

    private void read(Socket socket) {
        try (socket) {
            socket.setTcpNoDelay(true);
            var in = new BufferedReader(new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8));
            var out = new PrintStream(socket.getOutputStream());
            for (String line; (line = in.readLine()) != null; ) deliver(line, out);
        } catch (IOException e) {
            // The client is gone.
        }
    }

    private void deliver(String line, PrintStream out) {
        Map<?, ?> envelope;
        try {
            envelope = Json.parse(line);
        } catch (IllegalArgumentException e) {
            envelope = Map.of();
        }
        if (!(envelope.get("src") instanceof String client && envelope.get("body") instanceof Map<?, ?> request)) {
            System.err.println("ignored a line that is not an envelope");
            return;
        }

        answer(envelope.get("dest"), request).whenComplete((reply, failure) -> {
            var body = new HashMap<Object, Object>(failure == null ? reply : Reply.error(Reply.CRASH, failure.toString()));
            body.put("in_reply_to", request.get("msg_id"));
            out.writeBytes(Json.bytes(Map.of("src", id, "dest", client, "body", body)));
        });
    }

    private CompletableFuture<Map<?, ?>> answer(Object dest, Map<?, ?> request) {
        if (!id.equals(dest)) return refuse(Reply.NODE_NOT_FOUND, "this is " + id);
        if (!(request.get("type") instanceof String type && request.get("msg_id") instanceof Number)) {
            return refuse(Reply.MALFORMED, "a request needs type and msg_id");
        }
        List<String> required = REQUIRED_FIELDS.getOrDefault(type, List.of());
        if (!request.keySet().containsAll(required)) return refuse(Reply.MALFORMED, type + " needs " + required);

        try {
            return handler.answer(type, request);
        } catch (Exception e) {
            return CompletableFuture.failedFuture(e);
        }
    }

    private static CompletableFuture<Map<?, ?>> refuse(int code, String text) {
        return CompletableFuture.completedFuture(Reply.error(code, text));
    }
}
