//! Output that must fit a number of lines. Its most important parts are kept, in their order.

use std::collections::BTreeSet;

use clap::builder::styling::Style;

use super::text::Page;
use super::verdict_text::TEXT_AT;

/// The importance of a part, the highest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Answer,
    /// What the answer does not cover, and what calls for a decision.
    Limit,
    /// The name of a failure.
    Name,
    /// What the first failure is, and what to do about it.
    Advice,
    /// The same for the others.
    MoreAdvice,
    Totals,
    Detail,
    Spacing,
}

pub struct Screen {
    columns: usize,
    parts: Vec<(Rank, String)>,
}

impl Screen {
    pub fn new(columns: usize) -> Screen {
        Screen { columns, parts: Vec::new() }
    }

    /// Adds a part, which is shown whole or not at all.
    pub fn add(&mut self, rank: Rank, write: impl FnOnce(&mut Page)) {
        let mut page = Page::new(self.columns);
        write(&mut page);
        self.parts.push((rank, page.into_text()));
    }

    /// Adds a label and its text, which ends in an ellipsis if it needs more than `lines`.
    pub fn item(&mut self, rank: Rank, label: (Style, &str), lines: usize, text: &str) {
        self.add(rank, |page| page.clipped_item(label, TEXT_AT, lines, text));
    }

    /// Adds advice, and the command that follows it.
    pub fn command(&mut self, rank: Rank, label: (Style, &str), advice: &str, command: &str) {
        self.add(rank, |page| {
            page.item(0, label, TEXT_AT, advice);
            page.line(format!("{:TEXT_AT$}  {command}", ""));
        });
    }

    /// The parts that fit into `lines`. If one of those up to [`Rank::MoreAdvice`] does not, the
    /// page ends with the line `rest`.
    pub fn into_page(self, lines: usize, rest: &str) -> Page {
        let mut kept = self.fitting(lines);
        let is_kept = |(at, (rank, _)): (usize, &(Rank, String))| {
            *rank > Rank::MoreAdvice || kept.contains(&at)
        };
        let is_whole = self.parts.iter().enumerate().all(is_kept);
        if !is_whole {
            kept = self.fitting(lines - 1);
        }

        let mut page = Page::new(self.columns);
        kept.iter().flat_map(|at| self.parts[*at].1.lines()).for_each(|it| page.line(it));
        if !is_whole {
            page.clipped_item((Style::new(), ""), TEXT_AT, 1, rest);
        }
        page
    }

    fn fitting(&self, mut lines: usize) -> BTreeSet<usize> {
        let mut parts = Vec::from_iter(self.parts.iter().enumerate());
        parts.sort_by_key(|(_, (rank, _))| *rank);
        let mut kept = BTreeSet::new();
        for (at, (rank, text)) in parts {
            match lines.checked_sub(text.lines().count()) {
                Some(left) => (lines, _) = (left, kept.insert(at)),
                // Without a failure's name, its advice would seem to belong to the one before.
                None if *rank == Rank::Name => break,
                None => {}
            }
        }
        kept
    }
}
