//! Superseded public items, re-exported at their old paths.

#![expect(deprecated, reason = "this module implements the deprecated items")]

use checker::model::{ModelKind, ModelSpec};
use protocol::any::{AnyReply, AnyRequest};
use protocol::message::{Reply, Request};

use crate::catalogue::CATALOGUE;
use crate::generator::{FinalReads, Generator, ModelRef, read_of};
use crate::live_keys::KeyNames;
use crate::{Description, Keys, Operation, Outcome, ReplyOutcome, Settings, register, reply};

#[deprecated(note = "use `ReplyOutcome`")]
pub use crate::ReplyOutcome as Meaning;

/// The former names of [`crate::generator`] and its items.
#[deprecated(note = "use `workloads::generator`")]
pub mod behaviour {
    pub use super::Plain;
    pub use crate::generator::{Generator as Behaviour, Start};

    /// The former name of [`Generators`](crate::generator::Generators).
    #[deprecated(note = "use `generator::Generators`")]
    pub type Behaviours = crate::generator::Generators;

    /// The former name of [`ModelRef`](crate::generator::ModelRef).
    #[deprecated(note = "use `generator::ModelRef`")]
    pub type JudgedBy = crate::generator::ModelRef;
}

/// The predecessor of [`Generator`], limited to `read`, `write` and `cas`. [`Plain`] adapts it.
#[deprecated(note = "use `generator::Generator`")]
pub trait Workload: Send {
    /// The model that checks the history.
    fn model(&self) -> ModelSpec;

    /// The client's next operation. Clients are numbered from 0.
    fn next(&mut self, client: usize) -> Operation;

    /// Switches to this seed for all further operations. The default ignores it.
    fn reseed(&mut self, _seed: u64) {}

    /// Encodes an operation as a request.
    fn request(&self, operation: &Operation) -> Request;

    /// Interprets the reply to an operation's request.
    fn interpret(&self, operation: &Operation, reply: &Reply) -> ReplyOutcome;

    /// Called once for each operation, with its outcome.
    fn completed(&mut self, operation: &Operation, outcome: &Outcome);

    /// A read of each live object: at least one. The first also serves as the health check.
    fn final_operations(&self) -> Vec<Operation>;
}

/// Defines a [`Workload`] that wraps a register generator.
macro_rules! register_workload {
    ($name:ident, $doc:literal, $variant:expr) => {
        #[doc = $doc]
        #[deprecated(note = "use `catalogue::named` and `catalogue::begin`")]
        pub struct $name(register::Register);

        impl $name {
            /// Creates the workload with keys of this type.
            pub fn with_keys(settings: Settings, keys: Keys) -> Self {
                let names = KeyNames { keys, prefix: "k", first: 0 };
                $name($variant(register::Register::new(&settings, names)))
            }
        }

        impl Workload for $name {
            fn model(&self) -> ModelSpec {
                ModelSpec::natural(ModelKind::CasRegister)
            }

            fn next(&mut self, client: usize) -> Operation {
                self.0.next(client)
            }

            fn reseed(&mut self, seed: u64) {
                self.0.reseed(seed);
            }

            fn request(&self, operation: &Operation) -> Request {
                register::request(operation)
            }

            fn interpret(&self, operation: &Operation, reply: &Reply) -> ReplyOutcome {
                register::interpret(operation, reply)
            }

            fn completed(&mut self, operation: &Operation, outcome: &Outcome) {
                // Any client number will do. It is used only to schedule final reads, and with this
                // trait the caller schedules them.
                self.0.completed(0, operation, outcome);
            }

            fn final_operations(&self) -> Vec<Operation> {
                self.0.reads()
            }
        }
    };
}

register_workload!(Register, "The `register` workload.", std::convert::identity);
register_workload!(ReadWrite, "The `read-write` workload.", register::Register::without_cas);

impl Register {
    /// Creates the workload with text keys.
    pub fn new(settings: Settings) -> Self {
        Register::with_keys(settings, Keys::default())
    }
}

/// The workloads that [`by_name`] knows.
#[deprecated(note = "use `catalogue::CATALOGUE`")]
pub const ALL: [Description; 2] = [CATALOGUE[0].description, CATALOGUE[1].description];

/// Creates one of [`ALL`], with text keys.
#[deprecated(note = "use `catalogue::named` and `catalogue::begin`")]
pub fn by_name(name: &str, settings: Settings) -> Option<Box<dyn Workload>> {
    by_name_with_keys(name, settings, Keys::default())
}

/// Creates one of [`ALL`], with keys of this type.
#[deprecated(note = "use `catalogue::named` and `catalogue::begin`")]
pub fn by_name_with_keys(name: &str, settings: Settings, keys: Keys) -> Option<Box<dyn Workload>> {
    match name {
        "register" => Some(Box::new(Register::with_keys(settings, keys))),
        "read-write" => Some(Box::new(ReadWrite::with_keys(settings, keys))),
        _ => None,
    }
}

/// Adapts a [`Workload`] to [`Generator`].
#[deprecated(note = "implement `generator::Generator`")]
pub struct Plain {
    workload: Box<dyn Workload>,
    finals: FinalReads,
}

impl Plain {
    /// Wraps a workload that has this many clients.
    pub fn new(workload: Box<dyn Workload>, clients: usize) -> Plain {
        Plain { workload, finals: FinalReads::new(clients) }
    }
}

impl Generator for Plain {
    fn reseed(&mut self, seed: u64) {
        self.workload.reseed(seed);
    }

    fn judged_by(&self) -> ModelRef {
        let spec = self.workload.model();
        ModelRef { init: spec.init, ..ModelRef::model(spec.kind.name()) }
    }

    fn next(&mut self, client: usize) -> Operation {
        self.workload.next(client)
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        self.workload.request(operation).into()
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        reply::of_known(operation, reply, |operation, reply| {
            self.workload.interpret(operation, reply)
        })
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        self.workload.completed(operation, outcome);
        self.finals.completed(client, operation, outcome);
    }

    fn probe(&self) -> AnyRequest {
        self.request(0, self.workload.final_operations().first().expect("a final read is required"))
    }

    fn quiet(&mut self, _: usize) -> Operation {
        self.finals.quiet(&self.workload.final_operations())
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        self.finals.next(client, || self.workload.final_operations())
    }

    fn look(&self, operation: &Operation) -> Option<Operation> {
        read_of(operation, self.workload.final_operations())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::{Common, named};

    #[test]
    fn the_legacy_workloads_match_those_of_the_catalogue() {
        let settings =
            &Settings { seed: 7, clients: 3, keys: 4, ops_per_key: 10, unknowns_per_key: 2 };
        let common = Common { settings, keys: Keys::Text, nodes: &[], has_stale_reads: false };
        for Description { name, .. } in ALL {
            let mut old = Plain::new(by_name(name, settings.clone()).unwrap(), settings.clients);
            let mut new = common.begin(&[named(name)], 0).unwrap();
            assert_eq!(old.judged_by(), new.judged_by());
            for step in 0..300 {
                let client = step % settings.clients;
                let run = |generator: &mut dyn Generator| {
                    let operation = match step {
                        ..250 => generator.next(client),
                        250..270 => generator.quiet(client),
                        _ => generator.last(client)?,
                    };
                    let outcome = match step % 5 {
                        0 => Outcome::Info("timeout".into()),
                        _ => Outcome::Ok(operation.value.clone()),
                    };
                    generator.completed(client, &operation, &outcome);
                    Some((generator.request(client, &operation), generator.probe()))
                };
                assert_eq!(run(&mut old), run(new.as_mut()), "{name}, step {step}");
            }
        }
        assert_eq!(Register::new(settings.clone()).final_operations()[1].key, Some("k1".into()));
    }
}
