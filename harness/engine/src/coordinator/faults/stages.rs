//! Stages: scripted faults with the parameter `stage`, which end at a fixed time or at a trigger.
//! If the trigger ends a stage early, the rest of the script is due that much earlier.

use super::{Action, Faults, Nanos, nanos};

impl Faults {
    /// Ends the stages whose targets agree, and returns whether there is one. Call it only while no
    /// operation is pending, since that may yet advance them.
    pub fn end_agreed_stages(&mut self, now: Nanos) -> bool {
        let mut has_ended = false;
        for fault in self.active.values_mut() {
            if let Some(agreement) = fault.ends_in.take_if(|it| it.holds_among(&fault.targets)) {
                fault.until = fault.until.min(now.saturating_add(nanos(agreement.events.after)));
                has_ended = true;
            }
        }
        has_ended
    }

    /// Skips the remainder of the stages that have ended early, and returns the time saved.
    pub fn fast_forward(&mut self, now: Nanos) -> Nanos {
        let ended = self.active.values().filter(|fault| now >= fault.until);
        let saved = ended.filter_map(|fault| fault.stage_end?.checked_sub(now)).max().unwrap_or(0);
        if saved > 0 {
            for fault in self.active.values_mut() {
                if let Some(end) = &mut fault.stage_end {
                    *end = end.saturating_sub(saved);
                    fault.until = fault.until.min(*end);
                }
            }
            self.queue.fast_forward(now, saved);
        }
        saved
    }
}

/// Makes a change of stage atomic: of the link tables in `out[from..]`, only the last is published.
pub(super) fn merge_link_tables(out: &mut Vec<Action>, from: usize) {
    let is_table = |action: &Action| matches!(action, Action::PublishLinks(_));
    if let Some(first) = out[from..].iter().position(is_table)
        && let Some(last) = out.extract_if(from.., |action| is_table(action)).last()
    {
        out.insert(from + first, last);
    }
}
