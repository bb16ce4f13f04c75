//! Violations, and the names that their signatures consist of.

use super::request::{Key, Watch};
use crate::history::Operation;

/// The maximum number of assumptions that a violation names.
const ASSUMPTIONS_MAX: usize = 3;

/// A broken guarantee.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The guarantee.
    pub guarantee: Guarantee,
    /// The revision at which the guarantee is broken.
    pub revision: i64,
    /// The key, if the violation concerns one.
    pub key: Option<String>,
    /// The contradiction, as a sentence.
    pub why: String,
    /// The evidence, as indices into `History::operations`.
    pub operations: Vec<usize>,
    /// The subset of `operations` whose responses show the violation. The others are context.
    pub observers: Vec<usize>,
    /// The line of the history with the faulty request's reply, or with the first sign of the faulty
    /// revision.
    pub line: u64,
    pub(super) mistake: Option<Mistake>,
    /// The highest revision that the evidence relies on.
    pub(super) reached: i64,
    /// The outcomes of indeterminate requests that `why` presumes. Every other outcome leads to a
    /// violation too.
    pub(super) assumed: Vec<Assumption>,
}

/// That an indeterminate request created a revision.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assumption {
    pub operation: usize,
    pub revision: i64,
}

/// One of several ways to break a guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Mistake {
    StaleRevision,
    ReusedRevision,
    UnexplainedRevision,
    FutureRevision,
    MissingKey,
    WrongValue,
    WrongMetadata,
    WrongBranch,
    WrongCount,
    MalformedReply,
    NotRefused,
    WronglyRefused,
    DeadLease,
    SurvivingKey,
    SkippedEvent,
    WrongEvent,
    EarlyEvent,
    AcrossRevisions,
    WithinRevision,
}

/// A guarantee of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Guarantee {
    /// Each write creates exactly the next revision, and revisions never fall in real time.
    RevisionOrder,
    /// A response agrees with the state at its revision.
    Linearizable,
    /// A read at an explicit revision returns the state at that revision.
    ReadAtRevision,
    /// Compacted revisions, and only those, are refused as compacted.
    Compaction,
    /// Keys attach to live leases only, and revocation deletes them.
    Lease,
    /// Events are ordered by revision.
    WatchOrdered,
    /// No event is delivered twice.
    WatchUnique,
    /// No event is skipped, altered or invented.
    WatchReliable,
    /// The events of one revision arrive in one response.
    WatchAtomic,
    /// A watch starts at the requested revision.
    WatchResumable,
    /// A progress notification separates the events up to its revision from later ones.
    WatchBookmarkable,
    /// An event's previous key-value pair is the state before it.
    WatchPrevKv,
    /// An event is a creation exactly if the key did not exist.
    WatchIsCreate,
    /// Events match the watch's keys and filters.
    WatchFilter,
    /// A transaction with a refused range has no effect.
    TxnAtomic,
}

impl Guarantee {
    /// The name in findings.
    pub fn name(self) -> &'static str {
        match self {
            Guarantee::RevisionOrder => "revision-order",
            Guarantee::Linearizable => "linearizable",
            Guarantee::ReadAtRevision => "read-at-revision",
            Guarantee::Compaction => "compaction",
            Guarantee::Lease => "lease",
            Guarantee::WatchOrdered => "watch-ordered",
            Guarantee::WatchUnique => "watch-unique",
            Guarantee::WatchReliable => "watch-reliable",
            Guarantee::WatchAtomic => "watch-atomic",
            Guarantee::WatchResumable => "watch-resumable",
            Guarantee::WatchBookmarkable => "watch-bookmarkable",
            Guarantee::WatchPrevKv => "watch-prev-kv",
            Guarantee::WatchIsCreate => "watch-is-create",
            Guarantee::WatchFilter => "watch-filter",
            Guarantee::TxnAtomic => "txn-atomic",
        }
    }

    pub(super) fn is_of_watches(self) -> bool {
        use Guarantee::{
            Compaction, Lease, Linearizable, ReadAtRevision, RevisionOrder, TxnAtomic,
        };
        !matches!(
            self,
            RevisionOrder | Linearizable | ReadAtRevision | Compaction | Lease | TxnAtomic
        )
    }

    pub(super) fn broken(self, revision: i64, why: impl Into<String>) -> Violation {
        Violation {
            guarantee: self,
            revision,
            key: None,
            why: why.into(),
            operations: Vec::new(),
            observers: Vec::new(),
            line: 0,
            mistake: None,
            reached: revision,
            assumed: Vec::new(),
        }
    }
}

impl Violation {
    /// The stable name of the mistake, if the guarantee can be broken in several ways.
    pub fn refinement(&self) -> Option<&'static str> {
        Some(match self.mistake? {
            Mistake::StaleRevision => "stale revision",
            Mistake::ReusedRevision => "reused revision",
            Mistake::UnexplainedRevision => "unexplained revision",
            Mistake::FutureRevision => "future revision",
            Mistake::MissingKey => "missing key",
            Mistake::WrongValue => "wrong value",
            Mistake::WrongMetadata => "wrong metadata",
            Mistake::WrongBranch => "wrong branch",
            Mistake::WrongCount => "wrong count",
            Mistake::MalformedReply => "malformed reply",
            Mistake::NotRefused => "not refused",
            Mistake::WronglyRefused => "wrongly refused",
            Mistake::DeadLease => "dead lease",
            Mistake::SurvivingKey => "surviving key",
            Mistake::SkippedEvent => "skipped event",
            Mistake::WrongEvent => "wrong event",
            Mistake::EarlyEvent => "early event",
            Mistake::AcrossRevisions => "across revisions",
            Mistake::WithinRevision => "within a revision",
        })
    }

    pub(super) fn kind(&self) -> (Guarantee, Option<Mistake>) {
        (self.guarantee, self.mistake)
    }

    pub(super) fn is(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    pub(super) fn through(self, mistake: Mistake) -> Violation {
        Violation { mistake: Some(mistake), ..self }
    }

    /// Whether the violation is of the real-time order of revisions.
    pub(super) fn is_regression(&self) -> bool {
        self.is(Mistake::StaleRevision) || self.is(Mistake::ReusedRevision)
    }

    /// Completes the evidence with the polls of its watches, its line and its assumptions.
    pub(super) fn finish(&mut self, operations: &[Operation], watches: &[Watch]) {
        let mut lines = Vec::new();
        for &observer in &self.observers {
            let watch = watches.binary_search_by_key(&observer, |it| it.operation).ok();
            let watch = watch.filter(|_| !self.is_regression()).map(|at| &watches[at]);
            let polls = Vec::from_iter(watch.iter().flat_map(|it| it.polls_showing(self.revision)));
            lines.push(last_line(&operations[polls.last().copied().unwrap_or(observer)]));
            self.operations.extend(polls);
        }

        // Each observer of an unexplained revision shows it. A contradiction needs them all.
        let shown = match self.is(Mistake::UnexplainedRevision) {
            true => lines.into_iter().min(),
            false => lines.into_iter().max(),
        };
        let known = Some(self.line).filter(|line| *line > 0);
        self.line = known.into_iter().chain(shown).min().unwrap_or(1);

        self.state_assumptions(operations);
        self.operations.sort_unstable();
        self.operations.dedup();
    }

    pub(super) fn on(self, key: &Key) -> Violation {
        Violation { key: Some(key.to_string()), ..self }
    }

    /// Adds the latest assumptions to the text and to the evidence.
    fn state_assumptions(&mut self, operations: &[Operation]) {
        let unnamed = self.assumed.len().saturating_sub(ASSUMPTIONS_MAX);
        let mut clauses = Vec::new();
        for &Assumption { operation, revision } in &self.assumed[unnamed..] {
            let Operation { f, invoked, .. } = &operations[operation];
            let line = invoked.line;
            clauses.push(match &**f {
                "lease-grant" => format!("the lease of line {line} expired at revision {revision}"),
                _ => format!("the indeterminate {f} of line {line} created revision {revision}"),
            });
            self.operations.push(operation);
        }

        if !clauses.is_empty() {
            self.why += &format!("; this assumes that {}", clauses.join(", and that "));
        }
        if unnamed > 0 {
            self.why += &format!(", after {unnamed} more such assumptions");
        }
    }

    /// Adds operations to the evidence. The first operations that are added become the `observers`.
    pub(super) fn by(mut self, operations: impl IntoIterator<Item = usize>) -> Violation {
        self.operations.extend(operations);
        if self.observers.is_empty() {
            self.observers.clone_from(&self.operations);
        }
        self
    }
}

/// The line of an operation's completion, or else of its invocation.
pub(super) fn last_line(operation: &Operation) -> u64 {
    operation.completed.unwrap_or(operation.invoked).line
}
