//! Formats the tracer's caveats for a run's manifest.
//!
//! A *caveat* warns that a program did something under ptrace for which the run may differ from
//! Linux, or may not repeat. Equal caveats of several hosts become one sentence for the user.

use tracer::Caveat;

/// One sentence per program and cause, with all hosts on which it applies.
pub(super) fn sentences(caveats: &[Caveat]) -> Vec<String> {
    let mut sorted: Vec<&Caveat> = caveats.iter().collect();
    sorted.sort_by_key(|it| (!it.may_diverge, &it.program, &it.what, &it.host));
    let groups =
        sorted.chunk_by(|one, other| (&one.program, &one.what) == (&other.program, &other.what));
    let sentence = |group: &[&Caveat]| {
        let hosts: Vec<&str> = group.iter().map(|it| it.host.as_str()).collect();
        let Caveat { program, what, may_diverge, .. } = group[0];
        let consequence = if *may_diverge { ", so the run may not repeat" } else { "" };
        format!("{program} on {} {what}{consequence}", hosts.join(", "))
    };
    groups.map(sentence).collect()
}
