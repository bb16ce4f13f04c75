//! Protobuf in JSON, and the contract's names for message types.

use raft::eraftpb::{Message, MessageType as Type};
use whitewater_node::{Json, OrExit, from_hex, json, to_hex};

pub fn encode(value: &impl protobuf::Message) -> Json {
    to_hex(&value.write_to_bytes().or_exit("encode protobuf"))
}

pub fn decode<T: protobuf::Message>(hex: &Json) -> T {
    T::parse_from_bytes(&from_hex(hex).expect("hexadecimal")).or_exit("decode protobuf")
}

/// The receiver uses only `_data`. The other fields are for fault triggers and the message log.
pub fn body(message: &Message) -> Json {
    let kind = message.msg_type;
    let mut body = match kind {
        Type::MsgRequestVote | Type::MsgRequestPreVote => json!({
            "type": "request_vote", "pre": kind == Type::MsgRequestPreVote,
            "last_index": message.index, "last_term": message.log_term,
        }),
        Type::MsgRequestVoteResponse | Type::MsgRequestPreVoteResponse => json!({
            "type": "vote", "pre": kind == Type::MsgRequestPreVoteResponse,
            "granted": !message.reject,
        }),
        Type::MsgAppend => json!({
            "type": "append_entries", "prev_index": message.index, "prev_term": message.log_term,
            "entries": message.entries.len(), "commit": message.commit,
        }),
        Type::MsgAppendResponse if message.reject => {
            json!({"type": "append_conflict", "index": message.index})
        }
        Type::MsgAppendResponse => json!({"type": "append_ok", "index": message.index}),
        Type::MsgSnapshot => {
            let last = message.get_snapshot().get_metadata();
            json!({"type": "install_snapshot", "last_index": last.index, "last_term": last.term})
        }
        Type::MsgTimeoutNow => json!({"type": "timeout_now"}),
        Type::MsgHeartbeat => json!({"type": "heartbeat"}),
        Type::MsgHeartbeatResponse => json!({"type": "heartbeat_ok"}),
        _ => json!({"type": format!("{kind:?}")}),
    };
    body["term"] = message.term.into();
    body["_data"] = encode(message);
    body
}
