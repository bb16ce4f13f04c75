//! The numbered rules of the node contract (node/protocol/PROTOCOL.md), each with the title and the
//! usual fix that `whitewater conform` prints.

macro_rules! rules {
    ($($name:ident $id:literal $title:literal $fix:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule { $($name,)* }

        /// Each rule with its number, its title and the usual fix.
        pub const RULES: &[(Rule, &str, &str, &str)] = &[$((Rule::$name, $id, $title, $fix),)*];
    };
}

rules! {
    Starts "L1" "the cluster starts and serves"
        "An unmodified server must listen on its `[ports]` and answer its client program; see its log. Other nodes listen on `client_addr` and `peer_addr`, or answer `init` with `init_ok`. End each line with a newline, and flush it.";
    InvalidConfig "L2" "an invalid configuration exits with code 2"
        "Validate `node.json` or `launch`, including the names in `bugs`. Print one line to standard error and exit with code 2.";
    ConfigFields "L3" "unknown fields of the configuration and of steps are ignored"
        "Turn off strict decoding.";
    PeerAddresses "L4" "peers are dialled at the addresses in `peers`"
        "Resolve peer ids through `peers` of `node.json`. An advertised address bypasses the faults.";
    Stays "L5" "a node does not exit by itself"
        "See the log of the node. Treat refused and broken connections as lost messages.";
    Restarts "L6" "a node restarts after SIGKILL"
        "Set SO_REUSEADDR, and tolerate stale lock files and a torn last record in `data_dir`.";
    Durable "L7" "acknowledged writes survive SIGKILL"
        "Sync state to `data_dir` before replying and load it at startup, or set `durable = false`.";
    Recovers "L8" "the cluster serves again after faults"
        "Reconnect and retransmit indefinitely, and answer every type of request.";
    Stops "L9" "SIGTERM and EOF end a node cleanly"
        "Exit with code 0 on SIGTERM, and at the end of standard input.";
    Describe "L10" "`describe` is valid and agrees with the system file"
        "Print one JSON object with `version`, `protocol` 1, `family` and all `modes`, and exit with code 0.";
    Lines "M1" "every output line is a well-formed message"
        "Write one JSON object per line, with all required fields. Log to standard error.";
    Addressing "M2" "`src` is the sender, and `dest` exists"
        "Swap `src` and `dest` in a reply, and send only to node ids and to clients.";
    InReplyTo "M3" "`in_reply_to` is the `msg_id` of the request"
        "Copy `msg_id` as an unsigned 64-bit integer, and reply only to requests.";
    Pipelining "M4" "requests may be pipelined, and use many connections"
        "Buffer input up to each newline, handle every message, and reply on the connection of the request.";
    ReadWrite "M5" "`read` returns the latest acknowledged `write`"
        "Reply `write_ok` after the commit, and `read_ok` with `value` only from a state that is known to be current.";
    Cas "M6" "`cas` swaps only a matching value"
        "Store `to` and reply `cas_ok` if the value equals `from`. Otherwise change nothing.";
    AnyJson "M7" "keys and values are arbitrary JSON"
        "Index by the canonical JSON text of a key, compare values structurally, and distinguish null from absent.";
    RequestFields "M8" "unknown fields of a request are ignored"
        "Turn off strict decoding.";
    Deduplicates "M9" "a retry returns the original result and has no effect"
        "Remember results by `src` and `msg_id` in the state machine, or set `retry_safe = false`.";
    Hello "M10" "`hello` reports version 1"
        "Reply `hello_ok` with `version` 1 and `features`, with or without a leader.";
    Status "M11" "`status` is local and monotonic"
        "Reply `status_ok` immediately, with or without a leader. Read `role` and `term` atomically, and name `leader` by its id.";
    Transfer "M12" "`transfer_leader` is implemented as declared"
        "Reply `transfer_leader_ok` once the target leads, or remove the feature `transfer`.";
    Members "M13" "`change_members` accepts the current configuration"
        "Reply `change_members_ok` if the configuration is in effect, or remove the feature `membership`.";
    Framing "M14" "peer connections have the declared framing"
        "Correct `peer_framing` in the system file, or remove it.";
    UnknownType "E1" "an unknown request gets error 10"
        "Reply with error 10 to every unknown `type`, and keep running.";
    Malformed "E2" "a malformed request gets error 12"
        "Check the required fields before proposing a command, and reply with error 12.";
    MissingKey "E3" "a missing key gets error 20"
        "Reply with error 20 to `read` and `cas` of a key that was never written.";
    Mismatch "E4" "a `cas` mismatch gets error 22"
        "Reply with error 22 if the key exists and its value differs from `from`.";
    Definite "E5" "a request with a definite error never takes effect"
        "Reply 11 only if nothing was proposed or sent. After lost leadership, a timeout or a broken connection, reply 13 or 0.";
    Observations "E6" "errors 20 and 22 are linearizable"
        "Decide them when the command is applied, or after a linearizable read; never from local state.";
    Hint "E7" "a `leader` hint is a node id"
        "Map addresses and numeric ids to the ids in `node.json`. Omit `leader` if it is unknown.";
    Idle "S1" "each step ends with its `idle`"
        "Print exactly one `idle` with the number of the step, as the last line, and flush.";
    Wakes "S2" "wake-ups let time advance"
        "Fire every timer that is due at `now_ns`, then request the next deadline as an absolute time.";
    Deterministic "S3" "the same steps produce the same output"
        "Use only `now_ns` and `launch.seed`. Avoid threads, hash-table order, PIDs and paths.";
    Halts "S4" "`halt_after` stops a step after that many effects"
        "Count every effect, including trace events. At the limit flush and block, or remove the feature `halt`.";
    Forgets "S5" "a forgetful disk holds only synced writes"
        "Buffer writes in memory until `fsync`, or remove the feature `forgetful-disk`.";
    LateSync "S6" "a late sync completes only with `synced`"
        "Hold back the data and all dependent messages until `synced`, or remove the feature `late-sync`.";
    TraceStart "T1" "`start` is the first Raft event after each start"
        "Write `start` with the recovered state before any other event or message.";
    TraceHead "T2" "events carry the right `v`, `node`, `inc` and `t_ns`"
        "Take `node` and `inc` from the configuration. In lockstep, `t_ns` is `now_ns`.";
    TraceSeq "T3" "`seq` counts from 0 without gaps"
        "Assign `seq` and write the line under one lock. Count from 0 again after a restart.";
    TraceFields "T4" "events are JSON lines with all required fields"
        "Compare the event with the table in PROTOCOL.md. Numbers are JSON integers.";
    Unbuffered "T5" "events are written before dependent messages"
        "Write each event with one unbuffered write(2), before sending what depends on it.";
    TraceOrder "T6" "events follow the sync of their state"
        "Sync, then trace `hard` or `synced`, then trace `vote`, `ack` or `commit`.";
    Consistent "T7" "events are consistent with each other"
        "Trace every change of the log and the term, in order, with the ids from the configuration.";
    HashEqual "T8" "an entry has the same `ch` everywhere"
        "Hash only the previous `ch`, the term, the kind and a canonical payload, with an unseeded function.";
    HashOwn "T9" "each node computes `ch` from its own log"
        "Hash the previous `ch` and the payload as this node stores them. Never copy the hash of the leader.";
    TraceOff "T10" "a null `trace` disables tracing"
        "Emit no events if `trace` is null or absent.";
    StateLines "T11" "state lines are well-formed, and none is missing"
        "Compare the line with the table in PROTOCOL.md. Read the state, assign `seq` and print under one lock, unbuffered.";
    ClientRuns "P1" "the client program keeps running"
        "Catch every exception, and turn it into an error reply.";
    Concurrent "P2" "the client program serves requests concurrently"
        "Handle each request in its own thread or task, so that one paused node does not block the others.";
    LocalRead "P3" "`local-read` is implemented as declared"
        "Reply with the local `value` of the node, or remove the feature `local-read`.";
    Patterns "P4" "required log patterns match"
        "Compare `observer.log` with the logs of the nodes.";
    Decoder "P5" "the decoder answers every record"
        "Print and flush one JSON array per record, and answer `init` with `supplies`. See decoder.log.";
}

/// The rules that a bug in the consensus library can break as well as a bug in its wrapper.
pub const LIBRARY_RULES: [Rule; 14] = {
    use Rule::*;
    [
        Starts,
        Stays,
        Restarts,
        Durable,
        Recovers,
        ReadWrite,
        Cas,
        Deduplicates,
        Status,
        Definite,
        Observations,
        TraceOrder,
        Consistent,
        HashEqual,
    ]
};

/// The rules about traces.
pub const TRACE_RULES: [Rule; 10] = [
    Rule::TraceStart,
    Rule::TraceHead,
    Rule::TraceSeq,
    Rule::TraceFields,
    Rule::Unbuffered,
    Rule::TraceOrder,
    Rule::Consistent,
    Rule::HashEqual,
    Rule::HashOwn,
    Rule::TraceOff,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contract_lists_the_same_rules() {
        let page = include_str!("../../../../node/protocol/PROTOCOL.md");
        let (_, section) = page.split_once("\n## Rules\n").unwrap();
        let rows = section.lines().filter_map(|line| line.strip_prefix("| ")).skip(1);
        let listed: Vec<Vec<&str>> = rows.map(|row| row.split(" | ").take(2).collect()).collect();
        let coded: Vec<Vec<&str>> = RULES.iter().map(|it| vec![it.1, it.2]).collect();
        assert_eq!(listed, coded);
    }
}
