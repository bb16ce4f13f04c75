package whitewater;

import java.util.Map;

/** Reply bodies. All errors but TIMEOUT and CRASH are definite: the request never takes effect. */
public final class Reply {
    public static final int TIMEOUT = 0;
    public static final int NODE_NOT_FOUND = 1;
    public static final int NOT_SUPPORTED = 10;
    public static final int UNAVAILABLE = 11;
    public static final int MALFORMED = 12;
    public static final int CRASH = 13;
    public static final int KEY_DOES_NOT_EXIST = 20;
    public static final int PRECONDITION_FAILED = 22;

    private Reply() {}

    public static Map<?, ?> error(int code, String text) {
        return Map.of("type", "error", "code", code, "text", text);
    }

    /** Refuses a request that was not proposed. */
    public static Map<?, ?> notLeader() {
        return error(UNAVAILABLE, "not the leader");
    }

    public static Map<?, ?> status(String role, long term) {
        return Map.of("type", "status_ok", "role", role, "term", term);
    }
}
