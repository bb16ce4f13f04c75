//! `init`, the first message on stdin, which carries the node's identity and launch configuration.

use std::collections::BTreeMap;
use std::path::Path;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::launch::{LAUNCH_FORMAT, NodeConfig, Timing};
use protocol::message::{Body, Envelope, Reply, Request};

use super::launch::{LaunchError, NodeLaunch};

/// A valid `init`.
#[derive(Debug)]
pub struct Init {
    pub launch: NodeLaunch,
    /// The reply to send once the node has started.
    pub answer: Envelope<Body<AnyReply>>,
}

/// Decodes `init`. Maelstrom's `init` carries only node ids, so `data_dir` and the defaults supply
/// the rest of the configuration.
///
/// # Errors
/// The line is not `init`, or its launch configuration is missing, invalid or for other nodes.
pub fn decode(line: &[u8], data_dir: Option<&Path>) -> Result<Init, LaunchError> {
    let wrong = |text: String| LaunchError::Value(text);
    let message: Envelope<Body<Request>> = serde_json::from_slice(line)?;
    let Request::Init { node_id, mut node_ids, launch } = message.body.payload else {
        return Err(wrong("the first message must be init".to_owned()));
    };
    let config = match (launch, data_dir) {
        (Some(launch), _) => *launch,
        (None, Some(dir)) => default_config(&node_id, &node_ids, dir),
        (None, None) => {
            return Err(wrong("it has no launch; give a --data-dir to do without".to_owned()));
        }
    };
    let launch = NodeLaunch::check(config)?;
    node_ids.sort();
    if node_id != launch.config.id || node_ids != launch.all_ids() {
        return Err(wrong(format!(
            "node_id is {node_id} and node_ids are {node_ids:?}, but launch is for {} of {:?}",
            launch.config.id,
            launch.all_ids()
        )));
    }
    let body =
        Body { msg_id: None, in_reply_to: message.body.msg_id, payload: Reply::InitOk {}.into() };
    Ok(Init { launch, answer: Envelope { src: node_id, dest: message.src, body } })
}

/// The default configuration for these nodes and this directory.
fn default_config(id: &NodeId, all: &[NodeId], data_dir: &Path) -> NodeConfig {
    NodeConfig {
        format: LAUNCH_FORMAT,
        id: id.clone(),
        incarnation: 0,
        data_dir: data_dir.to_owned(),
        client_addr: String::new(),
        peer_addr: String::new(),
        peers: all
            .iter()
            .filter(|other| *other != id)
            .map(|other| (other.clone(), String::new()))
            .collect::<BTreeMap<_, _>>(),
        trace: None,
        timing: Timing::default(),
        seed: 0,
        epoch_ns: 0,
        bugs: Vec::new(),
        options: BTreeMap::new(),
        lockstep: None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn init(body: Json, data_dir: Option<&str>) -> Result<Init, String> {
        let line = json!({"src": "c0", "dest": "n1", "body": body}).to_string();
        decode(line.as_bytes(), data_dir.map(Path::new)).map_err(|error| error.to_string())
    }

    #[test]
    fn maelstroms_init_needs_a_directory() {
        let body = json!({"type": "init", "msg_id": 1, "node_id": "n1", "node_ids": ["n2", "n1"]});
        let Init { launch, answer } = init(body.clone(), Some("/data")).unwrap();
        assert_eq!(launch.all_ids(), ["n1".into(), "n2".into()]);
        assert_eq!(answer.body.in_reply_to, Some(1));
        assert!(init(body, None).unwrap_err().contains("--data-dir"));
    }

    #[test]
    fn init_and_launch_must_agree() {
        let launch = |peer: &str| {
            json!({"format": 1, "id": "n1", "incarnation": 0, "data_dir": "/d", "client_addr": "",
                   "peer_addr": "", "peers": {peer: ""}, "seed": 1, "epoch_ns": 0,
                   "timing": {"election_timeout_ms_min": 300, "election_timeout_ms_max": 600,
                              "heartbeat_ms": 50}})
        };
        let body = |launch: Json| {
            json!({"type": "init", "msg_id": 1, "node_id": "n1", "node_ids": ["n1", "n2"],
                   "launch": launch})
        };
        assert!(init(body(launch("n2")), None).is_ok());
        let error = init(body(launch("n3")), None).unwrap_err();
        assert!(error.contains(r#"[n1, n2], but launch is for n1 of [n1, n3]"#), "{error}");
        let read = json!({"type": "read", "msg_id": 1, "key": 1});
        assert!(init(read, None).unwrap_err().contains("must be init"));
    }
}
