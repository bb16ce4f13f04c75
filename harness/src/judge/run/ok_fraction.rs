//! The check of `min_ok_fraction`, which is Maelstrom's `--availability`.

use results::{Check, CheckVerdict};

use crate::judge::history::tally::Tally;

/// `is_whole`: the run completed, and the tally covers its whole history.
pub fn check(min: f64, tally: &Tally, is_whole: bool) -> Check {
    let Tally { ok, invoked, .. } = *tally;
    let counts = format!("{ok} of {invoked} operations succeeded");
    let (verdict, remark) = if !is_whole || invoked == 0 {
        (CheckVerdict::Unknown, "the history is empty, or was not checked to its end".to_owned())
    } else if (ok as f64 / invoked as f64) < min {
        (CheckVerdict::Violation, format!("less than the required fraction of {min}"))
    } else {
        (CheckVerdict::Valid, format!("at least the required fraction of {min}"))
    };
    Check::new("ok-fraction", verdict, format!("{counts}: {remark}"))
}
