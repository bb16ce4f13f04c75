package whitewater;

import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.function.Consumer;

/** An append-only file of JSON records. A failed write exits with code 1. */
public final class Journal {
    private final FileOutputStream file;

    /** Opens the journal, and passes the records of earlier incarnations to {@code replay}. */
    public Journal(Path dataDir, Consumer<Map<?, ?>> replay) throws IOException {
        Path path = dataDir.resolve("journal.jsonl");
        file = new FileOutputStream(path.toFile(), true);

        String text = Files.readString(path, StandardCharsets.ISO_8859_1); // one character per byte
        int length = 0;
        for (int end; (end = text.indexOf('\n', length)) >= 0; length = end + 1) {
            Map<?, ?> record;
            try {
                record = Json.parse(text.substring(length, end));
            } catch (IllegalArgumentException e) {
                break; // Power loss may leave zeros or garbage in any unsynced record.
            }
            replay.accept(record);
        }

        file.getChannel().truncate(length);
        sync();
        try (var directory = FileChannel.open(dataDir)) {
            directory.force(true);
        }
    }

    /** Adds a record. A crash may lose it until {@code sync} returns. */
    public synchronized void append(Map<?, ?> record) {
        try {
            file.write(Json.bytes(record));
        } catch (IOException e) {
            fail(e);
        }
    }

    /** Makes all records durable. */
    public synchronized void sync() {
        try {
            file.getFD().sync();
        } catch (IOException e) {
            fail(e);
        }
    }

    private static void fail(IOException cause) {
        System.err.println("cannot write the journal: " + cause);
        Runtime.getRuntime().halt(1);
    }
}
