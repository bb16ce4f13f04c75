//! Sorts the state lines of a file into segments: consecutive lines of one instance of a replica.
//!
//! A Raft node prints a state line after each change, numbered by `seq`. Events are derived from
//! the difference between consecutive lines, so a restart, a gap or another file begins a new
//! segment.

use protocol::NodeId;
use protocol::state::StateLine;

use super::sections::Section;

/// A line is compared with this many of its replica's earlier segments.
const RECENT: usize = 16;
pub const ROLES_MAX: usize = 8;

/// What a line and its envelope say about its replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub node: Option<NodeId>,
    pub origin: Option<String>,
    pub package: Option<String>,
    /// The test, if its runner has attributed the line to it.
    pub test: Option<std::sync::Arc<str>>,
    pub cluster: Option<String>,
    pub group: Option<String>,
}

pub struct Segment {
    /// Its index among all segments, and its tape in the spool.
    pub id: usize,
    pub file: usize,
    pub section: Section,
    /// The subtest of that section in which it began.
    pub subtest: Option<std::sync::Arc<str>>,
    pub replica: Replica,
    /// Its first line with at most one entry, and that line's number.
    pub first: StateLine,
    pub first_number: u64,
    pub last_number: u64,
    /// The number of lines that can be used.
    pub length: u64,
    pub next_seq: u64,
    pub last_term: u64,
    /// The hashes of its first two lines, and of its last.
    pub first_hashes: [u64; 2],
    last_hash: u64,
    /// The `seq` from which all its lines are a candidate's.
    pub campaigns_from: u64,
    /// Its vote in its first line as a leader, which is its own id.
    pub own_id: Option<NodeId>,
    /// The nodes that its lines name.
    pub named: Vec<NodeId>,
    pub changes_voters: bool,
    /// Its first few roles, and `leader` if it has led.
    pub roles: Vec<String>,
    pub has_commit: bool,
    /// Its durable state has changed since its first line.
    pub has_written: bool,
    /// Another instance has started.
    pub is_succeeded: bool,
    /// The number of lines that it printed after that.
    pub late_lines: u64,
    /// Its further lines cannot be told from those of a killed instance.
    pub is_confused: bool,
}

/// Where a line belongs.
pub enum Route {
    Continues(usize),
    Begins,
    Ignored,
}

impl Segment {
    pub fn new(
        id: usize,
        file: usize,
        section: Section,
        replica: Replica,
        line: &StateLine,
        number: u64,
    ) -> Segment {
        let mut first = line.clone();
        first.entries = Vec::from_iter(line.entries.first().cloned());
        Segment {
            id,
            file,
            section,
            replica,
            first,
            first_number: number,
            last_number: number,
            subtest: None,
            length: 0,
            next_seq: line.seq,
            last_term: line.term,
            first_hashes: [0; 2],
            last_hash: 0,
            campaigns_from: line.seq,
            own_id: None,
            named: Vec::new(),
            changes_voters: false,
            roles: Vec::new(),
            has_commit: false,
            has_written: false,
            is_succeeded: false,
            late_lines: 0,
            is_confused: false,
        }
    }

    /// Whether it begins with a line 0 that has no vote.
    pub fn starts_without_vote(&self) -> bool {
        self.first.seq == 0 && self.first.vote.as_ref().is_none_or(|it| it.as_str() == "0")
    }

    /// Whether it may begin with a node's very first state. Some libraries bootstrap in term 1.
    pub fn is_new(&self) -> bool {
        self.starts_without_vote() && self.first.term <= 1
    }

    pub fn has_led(&self) -> bool {
        self.roles.iter().any(|it| it == "leader")
    }

    pub fn is_blank(&self) -> bool {
        self.starts_without_vote() && self.first.term == 0 && self.first.last.cast_signed() <= 0
    }

    /// Whether it starts in the same state as a node's `oldest` segment, or in none.
    pub fn starts_over(&self, oldest: &Segment) -> bool {
        let is_same = (self.first.term, self.first.last) == (oldest.first.term, oldest.first.last);
        self.is_blank() || self.starts_without_vote() && is_same
    }

    /// Adds a line, whose text has this hash.
    pub fn push(&mut self, line: &StateLine, hash: u64, number: u64) {
        self.last_number = number;
        self.has_commit |= line.commit.cast_signed() > 0;
        if !self.roles.contains(&line.role)
            && (self.roles.len() < ROLES_MAX || line.role == "leader")
        {
            self.roles.push(line.role.clone());
        }

        if let Some(slot) = self.first_hashes.get_mut(self.length as usize) {
            *slot = hash;
        }
        self.length += 1;
        (self.next_seq, self.last_term, self.last_hash) =
            (line.seq.saturating_add(1), line.term, hash);
        self.changes_voters |= line.config_index.unwrap_or(0).cast_signed() > 0;
        let durable = |it: &StateLine| (it.term, it.last, it.snapshot_index);
        self.has_written |= durable(line) != durable(&self.first) || line.vote != self.first.vote;

        if line.role != "candidate" {
            self.campaigns_from = self.next_seq;
        }

        // A vote for 0 may be none, even in the last line of a deposed leader.
        let is_first_lead = line.role == "leader" && self.own_id.is_none();
        let may_be_zero = is_first_lead && self.replica.node.is_none() && self.length > 1;
        let vote = line.vote.as_ref().filter(|it| it.as_str() != "0" || may_be_zero);
        if is_first_lead {
            self.own_id = vote.cloned();
        }

        for name in
            vote.into_iter().chain(&line.voters).chain(&line.voters_old).chain(line.matched.keys())
        {
            if !self.named.contains(name) && self.named.len() <= checker::invariants::NODES_MAX {
                self.named.push(name.clone());
            }
        }
    }
}

/// Finds the segment of a line among those of its replica, `own`. The lines that a killed instance
/// prints beside its successor are ignored, because their states are not durable.
pub fn route(all: &mut [Segment], own: &[usize], line: &StateLine, hash: u64) -> Route {
    let Some((&newest, earlier)) = own.split_last() else { return Route::Begins };
    let is_same_instance = all[newest].first.instance == line.instance;
    if line.seq == 0 {
        all[newest].is_succeeded = true;
        return Route::Begins;
    }
    if all[newest].last_hash == hash && all[newest].next_seq - 1 == line.seq {
        return Route::Ignored;
    }

    let fits = |it: &Segment| {
        it.first.instance == line.instance
            && (!is_same_instance || it.is_succeeded && it.next_seq == line.seq)
    };
    let reach = if is_same_instance { RECENT } else { RECENT * RECENT };
    let killed = earlier.iter().rev().take(reach).copied().find(|it| fits(&all[*it]));
    let is_next = is_same_instance && all[newest].next_seq == line.seq && !all[newest].is_confused;
    if is_next && killed.is_none_or(|it| all[it].late_lines == 0) {
        return Route::Continues(newest);
    }

    let Some(killed) = killed else {
        return if is_same_instance && all[newest].is_confused {
            Route::Ignored
        } else {
            Route::Begins
        };
    };
    all[killed].late_lines += 1;
    all[killed].next_seq = line.seq.saturating_add(1);

    // The successor has reached the same `seq`, so either may have printed either line.
    let newest = &mut all[newest];
    if is_same_instance && line.seq <= newest.next_seq {
        newest.length = newest.length.min(line.seq.saturating_sub(newest.first.seq)).max(1);
        newest.is_confused = true;
    }
    Route::Ignored
}
