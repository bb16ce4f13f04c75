package whitewater;

import java.util.HashMap;
import java.util.Map;
import java.util.Objects;

/** The register state machine. Thread-safe. */
public final class Store {
    private final Map<Object, Object> values = new HashMap<>();

    /** Executes the body of a read, write or cas, and returns the body of the reply. */
    public synchronized Map<?, ?> apply(Map<?, ?> request) {
        Object type = request.get("type");
        String key = Json.encode(request.get("key"));
        if (type.equals("write")) {
            values.put(key, request.get("value"));
            return Map.of("type", "write_ok");
        }

        if (!values.containsKey(key)) return Reply.error(Reply.KEY_DOES_NOT_EXIST, "no such key");
        if (type.equals("read")) {
            var reply = new HashMap<String, Object>(Map.of("type", "read_ok"));
            reply.put("value", values.get(key)); // Map.of refuses null
            return reply;
        }

        if (!Objects.equals(values.get(key), request.get("from"))) {
            return Reply.error(Reply.PRECONDITION_FAILED, "the value differs");
        }
        values.put(key, request.get("to"));
        return Map.of("type", "cas_ok");
    }

    public synchronized byte[] snapshot() {
        return Json.bytes(values);
    }

    public synchronized void restore(byte[] snapshot) {
        values.clear();
        values.putAll(Json.parse(snapshot));
    }
}
