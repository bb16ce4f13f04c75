//! `read-write`: the keys and values of `register` without compare-and-set, for systems that have none.

use checker::model::ModelSpec;
use protocol::message::{Reply, Request};

use crate::live_keys::Names;
use crate::{Keys, Meaning, Operation, Outcome, Register, Settings, Workload};

/// Everything but the choice of operations is the register's.
pub struct ReadWrite(Register);

impl ReadWrite {
    /// A workload at its beginning, whose keys are called so.
    pub(crate) fn with_names(settings: &Settings, names: Names) -> Self {
        ReadWrite(Register::with_names(settings, names))
    }

    /// A workload at its beginning, with keys of this kind.
    pub fn with_keys(settings: Settings, keys: Keys) -> Self {
        ReadWrite(Register::with_keys(settings, keys))
    }
}

impl Workload for ReadWrite {
    fn reseed(&mut self, seed: u64) {
        self.0.reseed(seed);
    }

    fn model(&self) -> ModelSpec {
        self.0.model()
    }

    fn next(&mut self, client: usize) -> Operation {
        let operation = self.0.next(client);
        match operation.f {
            // The new value of a CAS is as unique as that of a write.
            "cas" => Operation { f: "write", value: operation.value[1].clone(), ..operation },
            _ => operation,
        }
    }

    fn request(&self, operation: &Operation) -> Request {
        self.0.request(operation)
    }

    fn interpret(&self, operation: &Operation, reply: &Reply) -> Meaning {
        self.0.interpret(operation, reply)
    }

    fn completed(&mut self, operation: &Operation, outcome: &Outcome) {
        self.0.completed(operation, outcome);
    }

    fn final_operations(&self) -> Vec<Operation> {
        self.0.final_operations()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn only_reads_and_writes_of_unique_values() {
        let settings =
            Settings { seed: 7, clients: 3, keys: 2, ops_per_key: 10, unknowns_per_key: 2 };
        let mut workload = ReadWrite::with_keys(settings, Keys::default());
        let mut written = HashSet::new();
        for turn in 0..3_000 {
            let operation = workload.next(turn % 3);
            match operation.f {
                "read" => assert!(operation.value.is_null()),
                "write" => assert!(written.insert(operation.value.as_u64().unwrap())),
                other => panic!("{other}"),
            }
        }
        assert!(written.len() > 1_000);
    }
}
