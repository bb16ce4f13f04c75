//! Superseded methods of [`crate::transactions`].

use crate::transactions::{Isolation, Judgement, Level, TransactionError, Transactions};

impl Transactions {
    /// [`Transactions::judge_isolation`], restricted to the levels of [`Level`].
    ///
    /// # Errors
    /// As for [`Transactions::judge_isolation`].
    #[deprecated(note = "use `judge_isolation`")]
    pub fn judge(
        self,
        level: Level,
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Judgement, TransactionError> {
        let all = Level::ALL.map(Isolation::Level);
        let Judgement { holds, strongest, findings, doubt, counts, keys, .. } =
            self.judge_among(level.into(), &all, should_stop)?;
        let strongest =
            Level::ALL.into_iter().filter(|it| strongest.contains(&(*it).into())).collect();
        Ok(Judgement { level, holds, strongest, findings, doubt, counts, keys })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(deprecated, reason = "tests the deprecated method")]
    fn judge_reports_in_terms_of_level() {
        let judged = Transactions::new().judge(Level::ReadCommitted, &|| false).unwrap();
        assert_eq!((judged.level, judged.holds), (Level::ReadCommitted, Some(true)));
        assert_eq!(judged.strongest, [Level::StrictSerializable]);
    }
}
