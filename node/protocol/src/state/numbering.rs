//! Converts a library's log indexes to those of the paper, which begin at 1.

use super::StateLine;
use super::values::NO_INDEX;

/// How a library numbers its entries, as far as its lines have shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Numbering {
    pub begins_at_zero: bool,
    /// Some commit index was -1. Otherwise a 0 may mean that nothing is committed.
    is_signed: bool,
    /// A non-empty log was converted, so `begins_at_zero` must not change.
    is_settled: bool,
}

impl Numbering {
    /// Notes a line's evidence. An entry of term 0 at index 0 is a sentinel, and proves nothing.
    pub fn learn(&mut self, line: &StateLine) -> Result<(), String> {
        let lists_zero = line.entries.first().is_some_and(|it| it.index == 0 && it.term > 0);
        if (lists_zero || line.last == NO_INDEX) && !self.begins_at_zero {
            if self.is_settled {
                return Err("counts from index 0, but earlier lines count from 1".to_owned());
            }
            self.begins_at_zero = true;
        }

        self.is_signed |= line.commit == NO_INDEX;
        Ok(())
    }

    pub fn convert(&mut self, line: &mut StateLine) -> Result<(), String> {
        self.learn(line)?;
        let shift = u64::from(self.begins_at_zero);
        let convert = |index: &mut u64, is_zero_an_entry: bool| {
            *index = match *index {
                NO_INDEX => 0,
                0 if !is_zero_an_entry => 0,
                index => index + shift,
            }
        };

        line.snapshot_term.take_if(|term| *term == NO_INDEX);
        convert(&mut line.snapshot_index, line.snapshot_term > Some(0));
        line.snapshot_term.take_if(|_| line.snapshot_index == 0);
        convert(&mut line.last, true);
        line.config_index.iter_mut().for_each(|index| convert(index, false));
        // Some libraries reset a match index to 0, however they count.
        line.matched.values_mut().for_each(|index| convert(index, line.commit == 0));
        for index in line.applied.iter_mut().chain(&mut line.synced).chain([&mut line.commit]) {
            convert(index, self.is_signed);
        }

        for entry in &mut line.entries {
            // `config_index` 0 names the initial voters, so entry 0 is no change.
            entry.kind.take_if(|_| entry.index == 0);
            entry.index = entry.index.saturating_add(shift);
        }
        line.entries.retain(|entry| entry.index > 0);

        self.is_settled |= line.last > 0;
        Ok(())
    }
}
