//! Names a set of links by its nodes, such as the sides of a partition.

use std::collections::{BTreeMap, BTreeSet};

use super::listed;

/// The receivers of each sender.
pub(super) struct Graph<'a>(BTreeMap<&'a str, BTreeSet<&'a str>>);

impl<'a> Graph<'a> {
    /// Each link has the form `n1->n2`.
    pub fn of(links: &'a [String]) -> Graph<'a> {
        let mut receivers: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (from, to) in links.iter().filter_map(|it| it.split_once("->")) {
            receivers.entry(from).or_default().insert(to);
            receivers.entry(to).or_default();
        }
        Graph(receivers)
    }

    /// The senders that have the same receivers, the smallest group first.
    fn groups(&self) -> Vec<(Vec<&'a str>, &BTreeSet<&'a str>)> {
        let mut senders: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (from, to) in &self.0 {
            senders.entry(to).or_default().push(*from);
        }

        let mut groups = Vec::from_iter(senders.into_iter().map(|(to, from)| (from, to)));
        groups.sort_by_key(|(from, _)| (from.len(), from[0]));
        groups
    }

    /// The groups, if the links are exactly all those between different groups.
    pub fn sides(&self) -> Option<Vec<String>> {
        let groups = self.groups();
        let are_sides = groups.iter().all(|(from, to)| {
            from.len() + to.len() == self.0.len() && from.iter().all(|it| !to.contains(it))
        });
        (are_sides && groups.len() > 1).then(|| groups.iter().map(|it| names(&it.0)).collect())
    }

    /// Completes a sentence that ends with "on".
    pub fn summary(&self) -> String {
        match self.sides() {
            Some(sides) if sides.len() == self.0.len() => {
                format!("all links between {}", sides.join(", "))
            }
            Some(sides) => format!("the links between {}", each_side(&sides)),
            None => {
                let groups = self.groups().into_iter().filter(|(_, to)| !to.is_empty());
                let parts = groups.map(|(from, to)| {
                    format!(
                        "from {} to {}",
                        names(&from),
                        names(&Vec::from_iter(to.iter().copied()))
                    )
                });
                format!("the links {}", Vec::from_iter(parts).join("; "))
            }
        }
    }
}

/// Lists sides as `a, b and {c, d}`.
pub(super) fn each_side(sides: &[String]) -> String {
    let side = |it: &String| if it.contains(", ") { format!("{{{it}}}") } else { it.clone() };
    match Vec::from_iter(sides.iter().map(side)).split_last() {
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
        None => String::new(),
    }
}

/// Clients are counted, because there are many and they are alike.
fn names(all: &[&str]) -> String {
    let is_client = |it: &&str| it.strip_prefix('c').is_some_and(|it| it.parse::<u32>().is_ok());
    match all.len() > 3 && all.iter().all(is_client) {
        true => format!("{} clients", all.len()),
        false => listed(all),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_named_by_their_sides_or_else_by_their_senders() {
        for (links, expected) in [
            ("ab ba ac ca", "the links between a and {b, c}"),
            ("ab ba ac ca bc cb", "all links between a, b, c"),
            ("ab ba ac ca ad da bd db cd dc", "the links between a, d and {b, c}"),
            ("ac bc ad bd", "the links from a, b to c, d"),
            ("ab ba ac", "the links from a to b, c; from b to a"),
        ] {
            let links =
                Vec::from_iter(links.split(' ').map(|it| format!("{}->{}", &it[..1], &it[1..])));
            assert_eq!(Graph::of(&links).summary(), expected);
        }
    }
}
