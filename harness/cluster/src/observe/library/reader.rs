//! Reads the Raft library's lines in one node's log, and leaves out those that would suggest a
//! false violation.
//!
//! There are two such cases, both in etcd: a member that elects itself alone after
//! `--force-new-cluster`, and old releases that log a node as the leader merely because its reply
//! had a higher term.

use std::collections::BTreeSet;

use protocol::NodeId;

use super::{Line, Says, formats};
use crate::system::observer::Library;

/// With `--force-new-cluster`, etcd elects itself alone. k3s and RKE2 do that at each start, on a
/// copy of the data that they then discard.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Forced {
    #[default]
    No,
    Announced,
    Started,
}

#[derive(Default)]
pub struct Reader {
    forced: Forced,
    /// The node whose reply had a higher term. Until 3.2, etcd then logs it as the leader.
    replier: Option<NodeId>,
    /// The members of the configurations so far.
    members: BTreeSet<String>,
}

impl Reader {
    pub fn read(&mut self, library: Library, text: &str) -> Option<Line> {
        let Some(line) = formats::parse(library, text, &self.members) else {
            if library == Library::EtcdRaft {
                self.note(text);
            }
            return None;
        };

        self.members.extend(line.members.iter().map(|it| it.as_str().to_owned()));

        // A forced cluster ends with the next start, or once other members have joined it.
        let has_peer = line.peers.iter().any(|it| Some(it) != line.own.as_ref());
        self.forced = match (self.forced, &line.says) {
            (Forced::Announced, Says::Starts { .. }) => Forced::Started,
            (Forced::Started, Says::Starts { .. }) => Forced::No,
            (Forced::Started, says) if has_peer && !matches!(says, Says::Configures) => Forced::No,
            (forced, _) => forced,
        };

        let is_mistaken = matches!(&line.says, Says::Follows(leader) if self.replier.take().as_ref() == Some(leader));
        (self.forced == Forced::No && !is_mistaken).then_some(line)
    }

    fn note(&mut self, text: &str) {
        if text.contains("forcing restart member") || text.contains("forcing restart of member") {
            self.forced = Forced::Announced;
        } else if let Some(replier) = formats::replier_with_higher_term(text) {
            self.replier = Some(replier);
        }
    }
}
