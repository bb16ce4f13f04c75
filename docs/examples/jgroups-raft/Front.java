import java.io.*;
import java.net.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.*;

/** Serves whitewater's JSON lines, and holds the registers. A reply is a list of JSON members. */
final class Front {
    interface Handler {
        CompletableFuture<String> answer(String type, String request) throws Exception;
    }

    static final Map<String, String> values = new ConcurrentHashMap<>();

    /** Returns a scalar or a flat list as JSON text. */
    static String field(String json, String name) {
        Matcher m = Pattern.compile("\"" + name + "\": *(\\[.*?]|[^,}]+)").matcher(json);
        return m.find() ? m.group(1) : null;
    }

    static String error(int code, Object text) {
        return "\"type\":\"error\",\"code\":" + code + ",\"text\":\"" + String.valueOf(text).replaceAll("[^\\w .:]", " ") + "\"";
    }

    static CompletableFuture<String> now(String reply) {
        return CompletableFuture.completedFuture(reply);
    }

    static CompletableFuture<String> status(boolean leader, long term) {
        return now("\"type\":\"status_ok\",\"role\":\"" + (leader ? "leader" : "follower") + "\",\"term\":" + term);
    }

    static String apply(String request) {
        String type = field(request, "type"), key = field(request, "key"), old = values.get(key);
        if (type.equals("\"write\"")) {
            values.put(key, field(request, "value"));
            return "\"type\":\"write_ok\"";
        }
        if (old == null) return error(20, "no such key");
        if (type.equals("\"read\"")) return "\"type\":\"read_ok\",\"value\":" + old;
        if (!old.equals(field(request, "from"))) return error(22, "comparison failed");
        values.put(key, field(request, "to"));
        return "\"type\":\"cas_ok\"";
    }

    static void save(DataOutput out) throws IOException {
        out.writeInt(values.size());
        for (var e : values.entrySet()) {
            out.writeUTF(e.getKey());
            out.writeUTF(e.getValue());
        }
    }

    static void load(DataInput in) throws IOException {
        values.clear();
        for (int n = in.readInt(); n > 0; n--) values.put(in.readUTF(), in.readUTF());
    }

    static void serve(Handler handler) throws IOException {
        for (var listener = new ServerSocket(8080); ; ) {
            Socket socket = listener.accept();
            socket.setTcpNoDelay(true);
            new Thread(() -> {
                try (socket) {
                    var in = new BufferedReader(new InputStreamReader(socket.getInputStream()));
                    var out = new PrintStream(socket.getOutputStream());
                    for (String line; (line = in.readLine()) != null; ) answer(handler, line, out);
                } catch (IOException e) {
                    // The client is gone.
                }
            }).start();
        }
    }

    private static void answer(Handler handler, String request, PrintStream out) {
        CompletableFuture<String> reply;
        try {
            reply = handler.answer(field(request, "type").replace("\"", ""), request);
        } catch (Exception e) {
            reply = CompletableFuture.failedFuture(e);
        }
        reply.exceptionally(e -> error(0, e)) // the outcome is unknown
            .thenAccept(body -> out.print("{\"src\":" + field(request, "dest") + ",\"dest\":" + field(request, "src")
                + ",\"body\":{" + body + ",\"in_reply_to\":" + field(request, "msg_id") + "}}\n"));
    }
}
