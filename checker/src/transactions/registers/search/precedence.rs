//! An acyclic graph that keeps a topological order while edges come and go.
//!
//! A new edge reorders only the points between its ends: A. Marchetti-Spaccamela, U. Nanni and H.
//! Rohnert, "Maintaining a Topological Order under Edge Insertions" (Information Processing Letters
//! 59(1), 1996). The order also bounds each search for a path, so no transitive closure is stored.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A vertex.
pub(super) type Point = u32;

/// An edge into a point.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Link {
    pub from: Point,
    /// The lemma that added the edge, unless the history shows it.
    pub lemma: Option<u32>,
    /// A path is as heavy as its heaviest edge.
    pub weight: u32,
}

/// A point of a path, and the lemma of the edge to the next point.
pub(super) struct Hop {
    pub point: Point,
    pub lemma: Option<u32>,
}

/// A path, and the lemmas of its edges.
#[derive(Default)]
pub(super) struct Path {
    pub hops: Vec<Hop>,
    pub lemmas: Vec<u32>,
}

/// A point that a backward search has reached. The order of the fields is its priority.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Reached {
    weight: u32,
    length: u32,
    point: Point,
    /// The next point of the path, and the lemma of the edge to it.
    successor: Option<Point>,
    lemma: Option<u32>,
}

pub(super) struct Precedence {
    /// By point: the edges into it.
    links: Vec<Vec<Link>>,
    order: Vec<Point>,
    /// By point: its index in `order`.
    positions: Vec<u32>,
    /// By point: the last traversal that visited it.
    visits: Vec<u64>,
    traversal: u64,
    reached: Vec<Reached>,
    /// The number of edges and points that all traversals have examined.
    pub steps: u64,
}

impl Precedence {
    /// Follows the order of `preferred`, except that a point's ancestors move ahead of it. Returns
    /// `None` if the edges have a cycle.
    pub fn new(links: Vec<Vec<Link>>, preferred: &[Point]) -> Option<Precedence> {
        const UNSEEN: u32 = u32::MAX;
        const OPEN: u32 = u32::MAX - 1;
        let mut positions = vec![UNSEEN; links.len()];
        let mut order = Vec::with_capacity(preferred.len());

        let mut stack = Vec::new();
        for &root in preferred {
            if positions[root as usize] == UNSEEN {
                stack.push((root, links[root as usize].iter()));
            }
            while let Some((point, untried)) = stack.last_mut() {
                positions[*point as usize] = OPEN;
                match untried.next().map(|link| (link.from, positions[link.from as usize])) {
                    Some((from, UNSEEN)) => stack.push((from, links[from as usize].iter())),
                    Some((_, OPEN)) => return None,
                    Some(_) => {}
                    None => {
                        positions[*point as usize] = order.len() as u32;
                        order.push(*point);
                        stack.pop();
                    }
                }
            }
        }

        let (visits, reached) = (vec![0; links.len()], vec![Reached::default(); links.len()]);
        Some(Precedence { links, order, positions, visits, traversal: 0, reached, steps: 0 })
    }

    pub fn order(&self) -> &[Point] {
        &self.order
    }

    pub fn position(&self, point: Point) -> usize {
        self.positions[point as usize] as usize
    }

    /// Marks a point as visited by the current traversal. Returns whether it is the first visit.
    fn visit(&mut self, point: Point) -> bool {
        std::mem::replace(&mut self.visits[point as usize], self.traversal) != self.traversal
    }

    /// Visits `points` and their ancestors, as far as their positions are at least `floor`.
    /// Returns their number.
    pub(crate) fn visit_ancestors(&mut self, points: &[Point], floor: usize) -> usize {
        self.traversal += 1;
        let (mut open, mut count) = (points.to_vec(), 0);
        while let Some(point) = open.pop() {
            self.steps += 1;
            if self.position(point) >= floor && self.visit(point) {
                open.extend(self.links[point as usize].iter().map(|link| link.from));
                count += 1;
            }
        }
        count
    }

    /// The lightest path from `source` to any of `targets`, by Dijkstra's algorithm.
    pub fn path(&mut self, source: Point, targets: &[Point]) -> Option<Path> {
        let floor = self.position(source);
        let start = |&point: &Point| Reverse(Reached { point, ..Reached::default() });
        let mut open = BinaryHeap::from_iter(targets.iter().map(start));

        self.traversal += 1;
        while self.visits[source as usize] != self.traversal {
            let Reverse(here) = open.pop()?;
            self.steps += 1;
            if !self.visit(here.point) {
                continue;
            }

            self.reached[here.point as usize] = here;
            let links = &self.links[here.point as usize];
            self.steps += links.len() as u64;
            for link in links.iter().filter(|link| self.position(link.from) >= floor) {
                open.push(Reverse(Reached {
                    weight: here.weight.max(link.weight),
                    length: here.length + 1,
                    point: link.from,
                    successor: Some(here.point),
                    lemma: link.lemma,
                }));
            }
        }

        let successor = |point: &Point| self.reached[*point as usize].successor;
        let hop = |point: Point| Hop { point, lemma: self.reached[point as usize].lemma };
        let hops = Vec::from_iter(std::iter::successors(Some(source), successor).map(hop));
        let lemmas = hops.iter().filter_map(|it| it.lemma).collect();
        Some(Path { hops, lemmas })
    }

    /// Adds an edge from each of `sources` to `target`, which must have no path to them. No
    /// position before that of `target` changes.
    pub fn add(&mut self, sources: &[Point], target: Point, lemma: u32, weight: u32) {
        let link = |&from: &Point| Link { from, lemma: Some(lemma), weight };
        self.links[target as usize].extend(sources.iter().map(link));

        let first = self.position(target);
        let last = sources.iter().map(|it| self.position(*it)).fold(first, usize::max);
        self.visit_ancestors(sources, first);
        let is_ancestor = |point: &&Point| self.visits[**point as usize] == self.traversal;
        let (ancestors, others): (Vec<Point>, Vec<Point>) =
            self.order[first..=last].iter().partition(is_ancestor);

        for (position, point) in (first..).zip(ancestors.into_iter().chain(others)) {
            self.order[position] = point;
            self.positions[point as usize] = position as u32;
        }
        self.steps += (last - first) as u64;
    }

    /// Removes the edges into `target` that a lemma added.
    pub fn remove(&mut self, target: Point, lemma: u32) {
        self.links[target as usize].retain(|link| link.lemma != Some(lemma));
    }
}
