//! Keeps one frequent bug from being listed under many names.
//!
//! Stale reads close cycles of many shapes, with and without process or real-time edges. A further
//! anomaly counts as a variant of a related one if each of its instances touches a key of the
//! other's instances.

use rustc_hash::FxHashSet;

use super::history::record::Record;
use super::judge::Assessment;

/// The keys that the transactions of one instance access.
type Keys = Vec<u32>;

/// The instances of each anomaly, in the order in which the names were found.
#[derive(Default)]
pub(super) struct Instances(Vec<(String, Vec<Keys>)>);

fn keys(record: &Record, transactions: &[u32]) -> Keys {
    transactions.iter().flat_map(|it| record.steps_of(*it)).map(|step| step.key()).collect()
}

impl Instances {
    pub fn add(&mut self, record: &Record, name: &str, transactions: &[u32]) {
        let keys = keys(record, transactions);
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, all)) => all.push(keys),
            None => self.0.push((name.to_owned(), vec![keys])),
        }
    }

    /// Whether the transactions touch a key of any instance.
    pub fn overlap(&self, record: &Record, transactions: &[u32]) -> bool {
        let own = FxHashSet::from_iter(keys(record, transactions));
        self.0.iter().flat_map(|(_, all)| all).flatten().any(|key| own.contains(key))
    }

    /// Marks the variants that precede their anomaly, and removes the others. The findings that
    /// decide the verdict are never variants.
    pub(crate) fn fold_variants(mut self, assessment: &mut Assessment) {
        let Assessment { judgement, violations, omits_variants, .. } = assessment;
        let is_decisive = |name: &str| judgement.findings.iter().any(|it| it.name == name);
        self.0.sort_by_key(|(name, _)| !is_decisive(name));

        let mut principals: Vec<Principal> = Vec::new();
        for (name, instances) in self.0 {
            let Some(at) = violations.iter().position(|it| it.finding.name == name) else {
                continue;
            };
            let (line, keys) = (violations[at].line, instances.iter().flatten().copied());

            let principal = principals.iter_mut().find(|it| it.explains(&name, &instances));
            let Some(principal) = principal.filter(|_| !is_decisive(&name)) else {
                principals.push(Principal { name, line, keys: keys.collect() });
                continue;
            };

            principal.keys.extend(keys);
            if line < principal.line {
                violations[at].variant_of = Some(principal.name.clone());
            } else {
                violations.remove(at);
                *omits_variants = true;
            }
        }
    }
}

/// An anomaly that is no variant, with the keys of its instances and of their variants.
struct Principal {
    name: String,
    line: u64,
    keys: FxHashSet<u32>,
}

impl Principal {
    fn explains(&self, name: &str, instances: &[Keys]) -> bool {
        // Write skew needs no process or real-time order, but a stale read may extend to such a G2.
        let is_ordered_g2 = name.starts_with("G2-item-");
        let is_related = name == "no-order"
            || family(name) == family(&self.name)
            || is_ordered_g2 && family(&self.name) == STALE_READ;
        is_related && instances.iter().all(|keys| keys.iter().any(|it| self.keys.contains(it)))
    }
}

const STALE_READ: &str = "G-single-item";

fn family(name: &str) -> &str {
    match name.trim_end_matches("-process").trim_end_matches("-realtime") {
        "G-nonadjacent-item" | "cyclic-versions" => STALE_READ,
        other => other,
    }
}
