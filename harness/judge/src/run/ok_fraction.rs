//! The check `ok-fraction`: at least the share `min_ok_fraction` of the operations succeeded. It is
//! Maelstrom's `--availability`.

use results::evidence::Evidence;
use results::{Check, CheckVerdict};

use crate::finding::{Checked, Examined, Finding};

const NAME: &str = "ok-fraction";

/// `is_whole`: the run completed, and its whole history was read.
pub fn check(min: f64, (ok, invoked): (u64, u64), is_whole: bool) -> Checked {
    let counts = format!("{ok} of {invoked} operations succeeded");
    let (verdict, remark) = if !is_whole || invoked == 0 {
        (CheckVerdict::Unknown, "the history is empty, or was not checked to its end".to_owned())
    } else if (ok as f64 / invoked as f64) < min {
        let reason = format!("{counts}: less than the required fraction of {min}");
        return Finding::of_anomaly(NAME, reason, Evidence::default()).alone(Examined::Whole);
    } else {
        (CheckVerdict::Valid, format!("at least the required fraction of {min}"))
    };
    Check::new(NAME, verdict, format!("{counts}: {remark}")).into()
}
