//! Recovers fields that the records of older soaks lack.

use std::collections::BTreeSet;

/// `Record::ineffective_groups`, from the reason of a vacuous run. The wording is that of the
/// releases that did not record the field, so it must not follow changes to the judge.
pub fn ineffective_groups(reason: &str) -> BTreeSet<String> {
    let group = |reason: &str| {
        let named = reason.strip_prefix("fault ")?.strip_suffix(" times and never took effect")?;
        Some(named.split_once(' ')?.0.to_owned())
    };
    reason.split("; ").map(group).collect::<Option<_>>().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_recovered_only_if_they_are_the_whole_reason() {
        let reason = "fault kill was injected 2 times and never took effect; \
                      fault pause was injected 1 times and never took effect";
        assert_eq!(Vec::from_iter(ineffective_groups(reason)), ["kill", "pause"]);
        let longer = format!("only 3 operations succeeded, 100 are needed; {reason}");
        assert!(ineffective_groups(&longer).is_empty() && ineffective_groups("").is_empty());
    }
}
