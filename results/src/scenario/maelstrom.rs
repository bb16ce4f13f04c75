//! Values of the scenario keys that correspond to Maelstrom's options.

use serde::{Deserialize, Serialize};

/// The distribution of `latency`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum LatencyDist {
    /// Always the mean.
    #[default]
    Constant,
    /// From zero to twice the mean.
    Uniform,
    /// Exponential.
    Exponential,
}

/// The neighbours that the `broadcast` workload suggests to nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Topology {
    /// A roughly square grid.
    Grid,
    /// A path.
    Line,
    /// A complete graph.
    Total,
    /// A binary tree.
    #[serde(alias = "tree")]
    Tree2,
    /// A tree with three children per node.
    Tree3,
    /// A tree with four children per node.
    Tree4,
}
