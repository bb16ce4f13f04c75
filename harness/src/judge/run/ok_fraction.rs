//! The check of `min_ok_fraction`, which is Maelstrom's `--availability`.

use results::{Check, CheckVerdict};

/// `is_whole`: the run completed, and its whole history was read.
pub fn check(min: f64, (ok, invoked): (u64, u64), is_whole: bool) -> Check {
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
