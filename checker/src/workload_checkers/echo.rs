//! Maelstrom's echo checker: each reply equals its request.

use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, ok_value};
use crate::history::Operation;

#[derive(Default)]
pub(super) struct Echo {
    echoes: u64,
    wrong: Option<Operation>,
}

impl Checker for Echo {
    fn observe(&mut self, operation: Operation) {
        let Some(answer) = ok_value(&operation) else { return };
        self.echoes += 1;
        // Maelstrom records the whole body of the reply.
        if *answer != operation.input && answer.field("echo").as_ref() != Some(&operation.input) {
            self.wrong.get_or_insert(operation);
        }
    }

    fn finish(self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        if let Some(wrong) = self.wrong {
            let why = format!("{} was sent, but the echo differs", wrong.input);
            found.push(Anomaly::new("", why, vec![wrong]));
        }
        Ok(format!("{} echoes", self.echoes))
    }
}
