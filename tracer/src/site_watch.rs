//! Requests to stop a thread at a site.

/// Selects the sites at which a machine stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteWatch {
    /// Every hit of the sites with this name, on one host or on all.
    Named(String, Option<usize>),
    /// Each host's first hit of the sites in a random sample. Sites that the census counted before
    /// the first `New` watch was set are excluded. The census soon counts all frequently executed
    /// sites, so this watch finds rarely executed ones.
    New {
        /// Draws the sample.
        seed: u64,
        /// The sample contains about one in this many sites.
        one_in: u32,
    },
    /// Every hit of one site, drawn uniformly from those that the census has counted.
    Counted {
        /// Draws the site.
        seed: u64,
        /// Whether to draw only among locks and channel operations, if there are any.
        synchronises: bool,
    },
}

/// Whether a site's name is that of a file operation, such as `sync wal/#.wal`.
pub fn is_file_site(name: &str) -> bool {
    let operation = name.split_once(' ').map(|it| it.0);
    matches!(operation, Some("write" | "sync" | "resize" | "create" | "rename" | "unlink"))
}
