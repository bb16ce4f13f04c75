// Runs the commands of raft_log.py and ticker.py on the C kit. It is C++, to test the header in
// that language.
#include <whitewater.h>

#include <iostream>
#include <string>

static void print_entry(const ww_entry &entry) {
    std::string data =
        entry.size > 0 ? std::string(static_cast<const char *>(entry.data), entry.size) : "";
    std::cout << ' ' << entry.index << ':' << entry.term << ':' << data;
}

static int run_ticker() {
    ww_ticker ticker = ww_ticker_new(0, 10);
    for (int64_t now, idle; std::cin >> now >> idle;) {
        int64_t due = ww_ticker_due(&ticker, now);
        std::cout << due << ' ' << ww_ticker_deadline(&ticker, idle) << std::endl;
    }
    return 0;
}

int main(int argc, char **argv) {
    if (std::string(argv[1]) == "ticker") return run_ticker();

    const ww_launch *launch = ww_launch_read(argc, argv);
    ww_log *log = ww_log_open(launch, true);

    std::string command, text;
    uint64_t index, term;
    while (std::cin >> command >> index >> term >> text) {
        ww_entry entry = {index, term, 0, text.data(), text.size()};
        if (command == "term")
            ww_log_save_term(log, term, text == "-" ? 0 : std::stoi(text.substr(1)));
        if (command == "append") ww_log_append(log, entry);
        if (command == "truncate") ww_log_truncate(log, index);
        if (command == "snapshot") ww_log_save_snapshot(log, entry);
        if (command == "compact") ww_log_compact(log, index);
        if (command == "sync") ww_log_sync(log);
        if (command == "lead") ww_log_lead(log, term);
        if (command == "step-down") ww_log_step_down(log);
        if (command == "commit") ww_log_commit(log, index, term);
    }

    ww_log_state state = ww_log_read(log);
    std::cout << state.term << ' ' << (state.vote ? launch->nodes[state.vote].id : "-");
    print_entry(state.snapshot);
    for (index = state.first; index <= state.last; index++) print_entry(ww_log_entry(log, index));
    ww_log_close(log);
}
