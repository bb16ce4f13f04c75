//! Draws the terms and leaders of a Raft group from its library's log lines, for reports.

use std::collections::{BTreeMap, BTreeSet};

use checker::invariants::{Focus, NODES_MAX};
use cluster::observe::library::Says;
use report::logs::Picture;

use super::Group;
use crate::logs::citations::AFTER;
use crate::logs::clusters::about;

/// The stat that lists the leaders of the picture's last terms.
pub const LEADERS: &str = "leaders";
const LEADERS_MAX: usize = 10;
const TERMS_MAX: usize = 32;

impl Group<'_> {
    pub fn picture(&self, focus: Focus) -> Picture {
        let last = focus.term.map_or(u64::MAX, |it| it.saturating_add(AFTER));
        let terms =
            BTreeSet::from_iter(self.members.values().flatten().filter_map(|it| it.line.term));
        let first = terms.range(..=last).nth_back(TERMS_MAX - 1).copied().unwrap_or(0);

        let mut picture = Picture { title: self.name.clone(), focus, ..Picture::default() };
        for (node, records) in self.members.iter().take(NODES_MAX) {
            for line in records.iter().map(|it| &it.line) {
                let Some(term) = line.term.filter(|it| (first..=last).contains(it)) else {
                    continue;
                };
                let row = if let Says::Follows(leader) = &line.says { leader } else { node };
                let cell = picture.terms.entry(row.clone()).or_default().entry(term).or_default();
                match &line.says {
                    Says::Wins | Says::Follows(_) => cell.leads = true,
                    Says::Starts { is_blank: false, .. } => cell.has_restart = true,
                    Says::Becomes("candidate") => cell.votes.push(node.clone()),
                    Says::Answers { grant: Some(grant), .. } => {
                        cell.votes.push(grant.candidate.clone())
                    }
                    _ => {}
                }
                cell.votes.dedup();
                cell.votes.truncate(NODES_MAX);
            }
        }
        picture
    }
}

pub fn leaders(picture: &Picture) -> Vec<String> {
    let mut by_term: BTreeMap<u64, Vec<&str>> = BTreeMap::new();
    for (node, terms) in &picture.terms {
        for (term, _) in terms.iter().filter(|(_, it)| it.leads) {
            by_term.entry(*term).or_default().push(node.as_str());
        }
    }

    let last = by_term.iter().skip(by_term.len().saturating_sub(LEADERS_MAX));
    last.map(|(term, nodes)| {
        about(&picture.title, &format!("term {term}: {}", nodes.join(" and ")))
    })
    .collect()
}
