//! Groups segments into clusters, and orders those of each node as far as the logs prove it.
//!
//! A segment is a gapless sequence of the states that one instance of a node printed. The input may
//! hold many clusters, such as one for each test, with the same node ids. If they were judged as
//! one, two correct leaders of the same term would look like a violation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use cluster::observe::library::Components;
use protocol::NodeId;

use super::file::LogFile;
use super::names;
use super::sections::Section;
use super::segments::{ROLES_MAX, Segment};

/// A node's `seq` may fall this often without a line 0, because the first lines of restarts were
/// lost. More falls, with few lines between them, show several writers.
const FALLS_MAX: usize = 2;
const LINES_PER_FALL_MIN: u64 = 10;
const PARENTS_MAX: usize = 16;
/// Parts of the roles that are known to be no leader's.
const OTHER_ROLES: [&str; 4] = ["follower", "candidate", "learner", "shutdown"];

/// How a segment follows the previous one of its node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// It is the rest of that segment, in another file.
    Continues,
    /// It is the node's first start, or a restart on the same data.
    Starts,
    /// The node's data was deleted on purpose.
    Replaces,
    /// Lines are missing before it, or its order is not proven.
    Unknown,
}

pub struct Part<'a> {
    pub segment: &'a Segment,
    pub link: Link,
}

/// One Raft group of one cluster.
pub struct Cluster<'a> {
    /// Empty if nothing names it.
    pub name: String,
    pub nodes: BTreeMap<NodeId, Vec<Part<'a>>>,
    /// The nodes that are named, but printed nothing.
    pub silent: BTreeSet<&'a NodeId>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a> {
    /// The file and its section, for the output of tests.
    test: Option<(usize, &'a Section)>,
    cluster: &'a Option<String>,
    group: &'a Option<String>,
}

impl Key<'_> {
    fn name(&self) -> String {
        let test = self.test.and_then(|(_, section)| section.name.as_deref());
        let cluster = self.cluster.as_deref().filter(|it| Some(*it) != test);
        let parts = [("", test), ("cluster ", cluster), ("group ", self.group.as_deref())];
        Vec::from_iter(
            parts.iter().filter_map(|(kind, name)| Some(format!("{kind}{:.200}", (*name)?))),
        )
        .join(", ")
    }
}

pub fn of<'a>(segments: &'a [Segment], files: &[LogFile]) -> Vec<Cluster<'a>> {
    let with_tests = BTreeSet::from_iter(files.iter().filter(|it| it.has_tests).map(|it| &it.log));
    let mut groups: BTreeMap<Key<'_>, Vec<&Segment>> = BTreeMap::new();
    for segment in segments {
        let test = with_tests
            .contains(&files[segment.file].log)
            .then_some((segment.file, &segment.section));
        let key = Key { test, cluster: &segment.replica.cluster, group: &segment.replica.group };
        groups.entry(key).or_default().push(segment);
    }
    groups.iter().flat_map(|(key, segments)| split(key.name(), segments, files)).collect()
}

/// Separates directories or logs that each hold a cluster of their own.
fn split<'a>(name: String, segments: &[&'a Segment], files: &[LogFile]) -> Vec<Cluster<'a>> {
    let whole = Cluster::new(name, segments, files);
    let log = |segment: &Segment| &files[segment.file].log;
    let differs = |depth: &usize| {
        segments.iter().any(|it| log(it).iter().nth(*depth) != log(segments[0]).iter().nth(*depth))
    };
    let Some(depth) = (0..=log(segments[0]).iter().count()).find(differs) else {
        return vec![whole];
    };

    let mut by_path: BTreeMap<PathBuf, Vec<&Segment>> = BTreeMap::new();
    for segment in segments {
        by_path.entry(log(segment).iter().take(depth + 1).collect()).or_default().push(segment);
    }
    let parts = Vec::from_iter(by_path.iter().flat_map(|(path, segments)| {
        split(
            format!("{} {}", results::shown(path), whole.name).trim_end().to_owned(),
            segments,
            files,
        )
    }));

    let larger = Vec::from_iter(parts.iter().filter(|it| it.nodes.len() > 1));
    let mut seen = BTreeSet::new();
    let share_a_node = larger.iter().flat_map(|it| it.nodes.keys()).any(|node| !seen.insert(node));
    let stems = BTreeSet::from_iter(segments.iter().map(|it| log(it).with_extension("")));
    let is_rotated = stems.len() == 1 || whole.parts().any(|it| it.link == Link::Continues);
    if share_a_node && !is_rotated || !larger.is_empty() && whole.mixture(files).is_some() {
        parts
    } else {
        vec![whole]
    }
}

impl<'a> Cluster<'a> {
    fn new(name: String, segments: &[&'a Segment], files: &[LogFile]) -> Cluster<'a> {
        let mut by_node: BTreeMap<NodeId, Vec<&Segment>> = BTreeMap::new();
        for (node, segment) in names::nodes(segments, files).into_iter().zip(segments) {
            by_node.entry(node).or_default().push(segment);
        }

        let silent = segments
            .iter()
            .flat_map(|it| &it.named)
            .filter(|it| !by_node.contains_key(it))
            .collect();
        let nodes = by_node.into_iter().map(|(node, segments)| (node, order(&segments))).collect();
        Cluster { name, nodes, silent }
    }

    pub fn parts(&self) -> impl Iterator<Item = &Part<'a>> {
        self.nodes.values().flatten()
    }

    /// Whether some node's lines have a gap.
    pub fn has_gaps(&self) -> bool {
        self.parts().any(|it| it.link == Link::Unknown || it.segment.is_confused)
    }

    /// The words by which a known failure may name it. A subtest also has those of its parents.
    pub fn labels(&self) -> String {
        let Some(Part { segment, .. }) = self.parts().next() else { return String::new() };
        let subtest = segment
            .subtest
            .as_deref()
            .filter(|_| self.parts().all(|it| it.segment.subtest == segment.subtest));
        let test = subtest.or(segment.section.name.as_deref()).unwrap_or_default();
        let tests =
            test.match_indices('/').take(PARENTS_MAX).map(|(at, _)| &test[..at]).chain([test]);

        let cluster = segment.replica.cluster.as_deref().map(|it| ("cluster", it));
        let all = tests.map(|it| ("test", it)).chain(cluster).filter(|(_, name)| !name.is_empty());
        Vec::from_iter(all.map(|(kind, name)| format!("{kind}={}", name.replace(' ', "_"))))
            .join(" ")
    }

    /// Puts the cluster's name before a text.
    pub fn about(&self, text: &str) -> String {
        about(&self.name, text)
    }

    /// Why the lines may be those of several clusters or nodes, which would accuse each other.
    pub fn mixture(&self, files: &[LogFile]) -> Option<String> {
        let at = |it: &Segment, what: &str| {
            Some(format!("{}: {what}", files[it.file].place(it.first_number)))
        };
        let first = self.parts().next()?.segment;
        let is_nameless = self.nodes.len() == 1 && first.replica.node.is_none();

        if let Some(fall) = self.nodes.values().find_map(|parts| interleaving(parts, is_nameless)) {
            return at(
                fall,
                "`seq` goes back, as if several replicas had printed these state lines: add `node`, `group`, `cluster` or `instance`",
            );
        }

        let is_misnamed = |node: &NodeId, it: &Segment| {
            it.replica.node.is_none() && it.own_id.as_ref().is_some_and(|id| id != node)
        };
        let misnamed = self
            .nodes
            .iter()
            .find_map(|(node, parts)| parts.iter().find(|it| is_misnamed(node, it.segment)));
        if let Some(part) = misnamed {
            return at(
                part.segment,
                "a leader's vote contradicts the name of its log: add `node` to the state lines",
            );
        }

        let resets = Vec::from_iter(self.nodes.values().filter_map(|parts| reset(parts)));
        if resets.len() == self.nodes.len() || resets.len() > 1 && first.replica.cluster.is_none() {
            let field = if is_nameless { "`node`" } else { "`cluster`" };
            return at(
                resets[0],
                &format!(
                    "nodes start again without any state: either they persist nothing, or these state lines need a {field} of their own"
                ),
            );
        }

        if let [restarted] = resets[..]
            && first.replica.cluster.is_none()
            && self.leads_alone(restarted)
        {
            return at(
                restarted,
                "a node that leads alone starts again without any state, as if in another test: add `cluster` to the state lines",
            );
        }

        let has_voters = self.parts().any(|it| !it.segment.first.voters.is_empty());
        let fields = if has_voters { "`cluster`" } else { "`cluster` or `voters`" };
        let apart = self.second_circle().filter(|_| first.replica.cluster.is_none())?;
        at(
            apart,
            &format!("two sets of nodes never name each other: add {fields} to the state lines"),
        )
    }

    /// Whether this segment's node has led in an incarnation during which no other node printed.
    fn leads_alone(&self, segment: &Segment) -> bool {
        let all = self.parts().map(|it| it.segment);
        let (own, others): (Vec<_>, Vec<_>) = all.partition(|it| it.replica == segment.replica);
        if others.iter().any(|it| it.file != segment.file) {
            return false;
        }

        let begin = others.iter().map(|it| it.first_number).min();
        let end = others.iter().map(|it| it.last_number).max();
        let mut leading = own.iter().filter(|it| it.has_led() && it.first.voters.len() <= 1);
        leading.any(|it| Some(it.last_number) < begin || Some(it.first_number) > end)
    }

    /// Says that no line shows a leader, if a commit or an unknown role suggests that there was one.
    pub fn missing_leader(&self) -> Option<String> {
        let roles =
            BTreeSet::from_iter(self.parts().flat_map(|it| &it.segment.roles).map(String::as_str));
        let are_known = roles.iter().all(|role| OTHER_ROLES.iter().any(|it| role.contains(it)));
        let has_commit = self.parts().any(|it| it.segment.has_commit);
        if roles.contains("leader") || are_known && !has_commit {
            return None;
        }

        let roles = Vec::from_iter(roles.iter().take(ROLES_MAX).map(|it| format!("`{it:.40}`")));
        let commits = if has_commit { "entries are committed, but " } else { "" };
        Some(format!("{commits}no line has the role `leader`; the roles are {}", roles.join(", ")))
    }

    /// A segment of a node that no chain of votes and voters connects with the first nodes.
    fn second_circle(&self) -> Option<&'a Segment> {
        let mut components = Components::default();
        for (node, parts) in &self.nodes {
            let has_voters = parts.iter().any(|it| !it.segment.first.voters.is_empty());
            components.add(
                parts.iter().flat_map(|it| &it.segment.named).chain([node]).collect(),
                has_voters,
            );
        }
        components.0.get(1)?.iter().find_map(|node| Some(self.nodes.get(*node)?[0].segment))
    }
}

/// Puts a cluster's name, which may be empty, before a text.
pub fn about(name: &str, text: &str) -> String {
    if name.is_empty() { text.to_owned() } else { format!("{name}: {text}") }
}

/// Orders a node's files by their content, because rotation numbers may rise or fall.
fn order<'a>(segments: &[&'a Segment]) -> Vec<Part<'a>> {
    let mut files = Vec::from_iter(segments.chunk_by(|a, b| a.file == b.file));
    files.sort_by_key(|it| (it[0].first.term, it[0].first.last.wrapping_add(1), it[0].first.seq));
    let (oldest, mut parts) = (files[0][0], Vec::<Part<'_>>::new());
    let mut seen = BTreeSet::new();

    for (nth, file) in files.iter().enumerate() {
        // Terms never decrease, so the opposite order would be a violation too.
        let is_later = nth > 0 && files[nth - 1][0].first.term < file[file.len() - 1].last_term;
        for &segment in *file {
            // A log shipper may repeat lines, and files may overlap.
            let [first, second] = segment.first_hashes;
            let is_copy =
                !seen.insert([first, if segment.first.instance.is_some() { 0 } else { second }]);
            let is_idle = |it: &Segment| it.first_hashes[0] == first && !it.has_written;

            let link = match parts.last() {
                None if segment.first.seq == 0 => Link::Starts,
                None => Link::Unknown,
                Some(_) if segment.first.seq == 0 && segment.first.fresh => Link::Replaces,
                // The node's oldest lines were appended to newer ones.
                Some(_) if segment.is_blank() && !oldest.is_new() => Link::Unknown,
                Some(before) if is_copy && !is_idle(before.segment) => Link::Unknown,
                Some(before) => link(before.segment, segment, is_later),
            };
            parts.push(Part { segment, link });
        }
    }
    parts
}

fn link(before: &Segment, segment: &Segment, is_later_file: bool) -> Link {
    let (first, is_same_file) = (&segment.first, before.file == segment.file);
    let keeps_term = before.last_term <= first.term;
    let is_next = first.seq == before.first.seq.saturating_add(before.length)
        && first.instance == before.first.instance;

    match first.seq {
        0 if is_same_file && before.replica == segment.replica => Link::Starts,
        0 if is_later_file && keeps_term => Link::Starts,
        _ if is_next && keeps_term && !is_same_file => Link::Continues,
        _ => Link::Unknown,
    }
}

/// A segment with which a node returns to its very first state.
fn reset<'a>(parts: &[Part<'a>]) -> Option<&'a Segment> {
    parts.windows(2).find_map(|pair| {
        let (before, segment) = (pair[0].segment, pair[1].segment);
        let has_moved = before.last_term > segment.first.term || before.late_lines > 0;
        (has_moved && segment.starts_over(parts[0].segment) && !segment.first.fresh)
            .then_some(segment)
    })
}

/// A segment at which `seq` falls, if lost lines are an unlikely reason.
fn interleaving<'a>(parts: &[Part<'a>], is_nameless: bool) -> Option<&'a Segment> {
    let falls = Vec::from_iter(parts.windows(2).filter_map(|pair| {
        let (before, segment) = (pair[0].segment, pair[1].segment);
        let is_same_writer =
            before.file == segment.file && before.first.instance == segment.first.instance;
        let is_short = is_nameless || before.length < LINES_PER_FALL_MIN;
        (is_same_writer && is_short && (1..before.next_seq).contains(&segment.first.seq))
            .then_some(segment)
    }));
    falls.first().copied().filter(|_| is_nameless || falls.len() > FALLS_MAX)
}
