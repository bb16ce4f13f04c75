//! The table `[sites]` of a system file: the code in which threads can be stalled, and whose
//! coverage is measured.
//!
//! A *site* is a code location in a binary. The default scope is the product's own code, and this
//! table widens or narrows it by prefixes of packages, functions or source paths.

use serde::{Deserialize, Serialize};

/// Changes to the default scope, which is the server's own code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Sites {
    /// Prefixes of packages, functions or source paths that replace the default scope.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub only: Vec<String>,
    /// Prefixes to add.
    pub include: Vec<String>,
    /// Prefixes to remove. They take precedence over the others.
    pub exclude: Vec<String>,
}

impl Sites {
    /// The methods of a JVM that get sites.
    pub fn of_classes(&self) -> tracer::jvm::Selection {
        tracer::jvm::Selection::new(&self.only, &self.include, &self.exclude)
    }

    /// The tracer's scope for these prefixes. Sites in `named` are included regardless of them.
    #[cfg(target_arch = "x86_64")]
    pub fn scope(&self, named: Vec<String>) -> tracer::symbols::Scope {
        let mut scope = tracer::symbols::Scope::default();
        (scope.include, scope.exclude) = (self.include.clone(), self.exclude.clone());
        (scope.only, scope.named) = (self.only.clone(), named);
        scope
    }
}
