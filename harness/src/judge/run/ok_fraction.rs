//! The check of `min_ok_fraction`, which is Maelstrom's `--availability`.

use results::{Check, CheckVerdict};
use serde_json::Value as Json;

use crate::judge::finding::{Examined, Finding};

const NAME: &str = "ok-fraction";

/// `is_whole`: the run completed, and its whole history was read.
pub fn check(min: f64, (ok, invoked): (u64, u64), is_whole: bool) -> Check {
    let counts = format!("{ok} of {invoked} operations succeeded");
    let (verdict, remark) = if !is_whole || invoked == 0 {
        (CheckVerdict::Unknown, "the history is empty, or was not checked to its end".to_owned())
    } else if (ok as f64 / invoked as f64) < min {
        let reason = format!("{counts}: less than the required fraction of {min}");
        return Finding::new(NAME, NAME.into(), reason, Json::Null).into_check(Examined::Whole);
    } else {
        (CheckVerdict::Valid, format!("at least the required fraction of {min}"))
    };
    Check::new(NAME, verdict, format!("{counts}: {remark}"))
}
