import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Scanner;
import whitewater.Launch;
import whitewater.RaftLog;
import whitewater.Ticker;

/** Runs the commands of raft_log.py and ticker.py on the Java kit. */
public final class Driver {
    private static void print(RaftLog.Entry entry) {
        System.out.print(" " + entry.index() + ":" + entry.term() + ":" + new String(entry.data(), StandardCharsets.UTF_8));
    }

    private static void runTicker() {
        var ticker = new Ticker(0, 10);
        for (var words = new Scanner(System.in); words.hasNext(); ) {
            System.out.println(ticker.due(words.nextLong()) + " " + ticker.deadline(words.nextLong()));
        }
    }

    public static void main(String[] args) throws IOException {
        if (args[0].equals("ticker")) {
            runTicker();
            return;
        }

        var log = new RaftLog(Launch.load(args[0]), true);
        for (var words = new Scanner(System.in); words.hasNext(); ) {
            String command = words.next();
            long index = words.nextLong();
            long term = words.nextLong();
            String text = words.next();
            var entry = new RaftLog.Entry(index, term, text.getBytes(StandardCharsets.UTF_8));

            switch (command) {
                case "term" -> log.saveTerm(term, text.replace("-", ""));
                case "append" -> log.append(entry);
                case "truncate" -> log.truncate(index);
                case "snapshot" -> log.saveSnapshot(entry);
                case "compact" -> log.compact(index);
                case "sync" -> log.sync();
                case "lead" -> log.lead(term);
                case "step-down" -> log.stepDown();
                case "commit" -> log.commit(index, term);
                default -> throw new IllegalArgumentException(command);
            }
        }

        System.out.print(log.term() + " " + (log.vote().isEmpty() ? "-" : log.vote()));
        print(log.snapshot());
        for (long index = log.first(); index <= log.last(); index++) print(log.entry(index));
    }
}
