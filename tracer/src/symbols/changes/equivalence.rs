//! Decides whether references in two builds denote the same code or data.

use object::SectionKind;
use rustc_hash::FxHashMap;

use super::body::{Access, Language, Reference};
use super::program::{Function, Program};

/// The number of pointers that are followed through anonymous data.
const DEPTH_MAX: u8 = 3;

/// An address in each build.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pair {
    old: u64,
    new: u64,
}

/// How a function reaches an address.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Route {
    language: Language,
    access: Access,
    /// The number of pointers followed.
    depth: u8,
}

#[derive(PartialEq, Eq, Hash)]
struct Region {
    start: Pair,
    size: u64,
    route: Route,
}

pub(super) struct Equivalence<'a> {
    old: &'a Program<'a>,
    new: &'a Program<'a>,
    regions: FxHashMap<Region, bool>,
    /// The uses of anonymous Go variables: in each build, and in the same instruction of both.
    old_uses: FxHashMap<u64, u32>,
    new_uses: FxHashMap<u64, u32>,
    paired_uses: FxHashMap<Pair, u32>,
}

impl<'a> Equivalence<'a> {
    pub(super) fn new(old: &'a Program<'a>, new: &'a Program<'a>) -> Self {
        let (regions, old_uses, new_uses, paired_uses) = Default::default();
        Equivalence { old, new, regions, old_uses, new_uses, paired_uses }
    }

    /// Learns from two functions of the same shape which variables correspond. In stripped Go
    /// binaries, a variable has no other identity than its uses.
    pub(super) fn pair_variables(&mut self, old: &Function, new: &Function) {
        let memory = &self.new.memory;
        for (at, _) in self.references(old, new).filter(|_| new.language == Language::Go) {
            let data = memory.section(at.new).filter(|it| it.kind != SectionKind::Text);
            if data.is_some_and(|it| !it.is_constant()) && memory.variable(at.new).is_none() {
                *self.old_uses.entry(at.old).or_default() += 1;
                *self.new_uses.entry(at.new).or_default() += 1;
                *self.paired_uses.entry(at).or_default() += 1;
            }
        }
    }

    /// Whether two functions of the same shape are equivalent.
    pub(super) fn functions(&mut self, old: &Function, new: &Function) -> bool {
        // Go's runtime refers to tables that describe the whole build, and its version is the same.
        if ["runtime.", "runtime/"].iter().any(|it| new.name.starts_with(it)) {
            return true;
        }

        self.references(old, new).all(|(at, access)| {
            let route = Route { language: new.language, access, depth: 0 };
            !self.is_other_variable(at) && self.targets(at, route)
        })
    }

    fn references(
        &self,
        old: &Function,
        new: &Function,
    ) -> impl Iterator<Item = (Pair, Access)> + use<'a> {
        let of = |program: &'a Program<'a>, function: &Function| -> &'a [Reference] {
            program.body(function.range.start).map_or(&[], |it| &it.references)
        };
        let pairs = of(self.old, old).iter().zip(of(self.new, new));
        pairs.map(|(old, new)| (Pair { old: old.target, new: new.target }, new.access))
    }

    /// Whether this pairing lacks a majority among the uses of either variable.
    fn is_other_variable(&self, at: Pair) -> bool {
        let uses = || self.old_uses[&at.old].max(self.new_uses[&at.new]);
        self.paired_uses.get(&at).is_some_and(|paired| paired * 2 <= uses())
    }

    fn targets(&mut self, at: Pair, route: Route) -> bool {
        let (old, new) = (self.old, self.new);
        if route.access == Access::Ambiguous && self.are_numbers(at) {
            return at.old == at.new;
        }

        match (old.body(at.old), new.body(at.new)) {
            (None, None) => {}
            (Some(a), Some(b)) => {
                let aliases = old.aliases(a.range.start);
                let is_alias = |function: &Function| {
                    aliases.binary_search_by_key(&function.family, |it| it.family).is_ok()
                };
                return a.position(at.old) == b.position(at.new)
                    && new.aliases(b.range.start).iter().any(is_alias);
            }
            _ => return false,
        }

        match (old.memory.variable(at.old), new.memory.variable(at.new)) {
            (None, None) => self.anonymous(at, route),
            (Some(a), Some(b)) if self.is_same_field(at) => {
                let start = Pair { old: a.range.start, new: b.range.start };
                let rest = (a.range.end - at.old).min(b.range.end - at.new);
                // The call sites of the `tracing` crate contain line numbers.
                let is_opaque = route.depth > 0 || b.name.contains("::__CALLSITE");
                match route.access {
                    _ if is_opaque => true,
                    Access::Bytes(size) => self.contents(at, rest.min(size.into()), route),
                    _ => self.contents(start, at.new - start.new + rest, route),
                }
            }
            // A loop bound points just past its array, at an unrelated object.
            (a, b) => {
                let before = Pair { old: at.old.wrapping_sub(1), new: at.new.wrapping_sub(1) };
                let may_be_bound =
                    route.language != Language::Go && !matches!(route.access, Access::Bytes(_));
                let lacks_symbol = a.is_none() || b.is_none();
                may_be_bound && self.is_same_field(before)
                    || lacks_symbol && self.anonymous(at, route)
            }
        }
    }

    /// Whether two values in the range of addresses are more likely numbers.
    fn are_numbers(&self, values: Pair) -> bool {
        let is_round = |it: u64| it.is_multiple_of(100_000) || it.is_multiple_of(0x1_0000);
        is_round(values.old) && is_round(values.new)
            || values.old == values.new && !self.is_unmoved_data(values.new)
    }

    /// Whether `value` plausibly addresses the same data object in both builds.
    fn is_unmoved_data(&self, value: u64) -> bool {
        let (old, new) = (&self.old.memory, &self.new.memory);
        let is_data = new.section(value).is_some_and(|it| it.is_data());
        if !is_data || new.variable(value).is_some() {
            return self.is_same_field(Pair { old: value, new: value });
        }

        let before = value.saturating_sub(8);
        let previous = new.bytes(before, 8);
        let follows_same_bytes =
            previous == old.bytes(before, 8) && (previous != [0; 8] || value.is_multiple_of(8));
        let follows_pointer =
            [old, new].iter().all(|it| it.pointers.get(&before).is_some_and(|it| it.bytes == 8));
        let is_string = [old, new]
            .iter()
            .all(|it| it.bytes(value - 1, 1) == [0] && it.c_string(value).is_some_and(is_text));
        follows_same_bytes || follows_pointer || is_string
    }

    fn is_same_field(&self, at: Pair) -> bool {
        let variables = self.old.memory.variable(at.old).zip(self.new.memory.variable(at.new));
        variables.is_some_and(|(a, b)| {
            a.name == b.name && at.old - a.range.start == at.new - b.range.start
        })
    }

    fn anonymous(&mut self, at: Pair, route: Route) -> bool {
        let (old, new) = (&self.old.memory, &self.new.memory);
        match (old.section(at.old), new.section(at.new)) {
            (Some(a), Some(b)) if a.kind == SectionKind::Text => return a.kind == b.kind,
            (Some(_), Some(_)) => {}
            _ => return route.access != Access::Ambiguous || at.old == at.new,
        }

        // Padding differs between the builds, so the smaller extent is the better estimate.
        let size = self.old.extent(at.old).min(self.new.extent(at.new));
        if let Access::Bytes(accessed) = route.access {
            return self.contents(at, size.min(accessed.into()), route);
        }

        if route.language == Language::Go {
            return match (old.go_type_name(at.old), new.go_type_name(at.new)) {
                // All methods of a generic type share a dictionary, so an edit of one extends it.
                (None, None) if new.is_go_dictionary(at.new) => {
                    self.contents(at, size.min(8), route)
                }
                (None, None) => self.contents(at, size, route),
                (a, b) => a == b,
            };
        }
        if old.is_rust_location(at.old) && new.is_rust_location(at.new) {
            return true;
        }
        match old.c_string(at.old).zip(new.c_string(at.new)) {
            Some((a, b)) if route.language == Language::C && is_text(a) => {
                a == b || old.is_source_path(at.old) && new.is_source_path(at.new)
            }
            _ => self.contents(at, size, route),
        }
    }

    fn contents(&mut self, start: Pair, size: u64, route: Route) -> bool {
        let region = Region { start, size, route };
        let known = self.regions.get(&region).copied();
        let is_same = known.unwrap_or_else(|| self.compare(&region));
        self.regions.insert(region, is_same);
        is_same
    }

    /// Compares pointers by their targets, and other bytes by value.
    fn compare(&mut self, &Region { start, size, route }: &Region) -> bool {
        let (old, new) = (&self.old.memory, &self.new.memory);
        let has_same_bytes = |from: u64, to: u64| {
            let a = old.bytes(start.old + from, to.saturating_sub(from));
            let b = new.bytes(start.new + from, to.saturating_sub(from));
            // A variable in `.bss` has no bytes in the file.
            a == b || a.iter().chain(b).all(|it| *it == 0)
        };

        if new.section(start.new).is_some_and(|it| it.name == ".noptrdata") {
            return has_same_bytes(0, size);
        }

        let access = if new.is_fixed { Access::Ambiguous } else { Access::Address };
        let next = Route { access, depth: route.depth + 1, ..route };
        let mut compared = 0;
        for (slot, pointer) in old.pointers.range(start.old..start.old + size) {
            let offset = slot - start.old;
            let Some(target) = new.pointer(start.new + offset) else { continue };
            let at = Pair {
                old: old.binding(pointer.target).unwrap_or(pointer.target),
                new: new.binding(target).unwrap_or(target),
            };
            let has_same_target = route.depth == DEPTH_MAX || self.targets(at, next);
            if !has_same_target || !has_same_bytes(compared, offset) {
                return false;
            }
            compared = size.min(offset.saturating_add(pointer.bytes));
        }
        has_same_bytes(compared, size)
    }
}

/// An array of small numbers also starts like a C string, but a short or unprintable one.
fn is_text(string: &str) -> bool {
    string.len() > 1 && string.chars().all(|it| !it.is_control() || it.is_whitespace())
}
