//! The value of the scenario key `byzantine`.

use std::str::FromStr;

use protocol::NodeId;
use serde::{Deserialize, Serialize};

/// The Byzantine nodes of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "`byzantine` must be a number of nodes, or a list such as [\"n2\"]")]
pub enum ByzantineNodes {
    /// This many, drawn from the seed.
    Count(u32),
    /// The listed nodes.
    Named(Vec<NodeId>),
}

impl FromStr for ByzantineNodes {
    type Err = String;

    fn from_str(text: &str) -> Result<ByzantineNodes, String> {
        let is_id = |id: &str| id.strip_prefix('n').is_some_and(|it| it.parse::<u32>().is_ok());
        match text.parse() {
            Ok(count) => Ok(ByzantineNodes::Count(count)),
            Err(_) if text.split(',').all(is_id) => {
                Ok(ByzantineNodes::Named(text.split(',').map(NodeId::new).collect()))
            }
            Err(_) => Err("expected a number of nodes, or node ids such as n1,n3".to_owned()),
        }
    }
}
