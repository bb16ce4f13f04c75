package whitewater;

import java.io.IOException;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/** The configuration of one incarnation of a node. {@code fields} is all of node.json. */
public record Launch(String id, Path dataDir, Map<?, ?> fields) {
    /** Reads node.json, or exits with code 2. From now on, SIGTERM exits with code 0. */
    public static Launch load(String path) {
        Runtime.getRuntime().addShutdownHook(new Thread(Launch::haltIfTerminated));
        try {
            return of(Json.parse(Files.readAllBytes(Path.of(path))));
        } catch (IOException | IllegalArgumentException e) {
            System.err.println("invalid configuration: " + path + ": " + e);
            System.exit(2);
            throw new AssertionError(e);
        }
    }

    private static Launch of(Map<?, ?> fields) {
        if (!BigDecimal.ONE.equals(fields.get("format"))) throw new IllegalArgumentException("unknown format");
        if (fields.get("bugs") instanceof List<?> bugs && !bugs.isEmpty()) {
            throw new IllegalArgumentException("unknown bugs " + bugs + "; this node has none");
        }

        if (fields.get("id") instanceof String id && fields.get("data_dir") instanceof String dataDir) {
            return new Launch(id, Path.of(dataDir), fields);
        }
        throw new IllegalArgumentException("id or data_dir is missing");
    }

    /** The JDK has no supported signal API, but names the handler's thread. Other exits keep their code. */
    private static void haltIfTerminated() {
        for (Thread thread : Thread.getAllStackTraces().keySet()) {
            if (thread.getName().equals("SIGTERM handler")) Runtime.getRuntime().halt(0);
        }
    }
}
