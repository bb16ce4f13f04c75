//! `bank`: transfers between accounts, and atomic reads of all balances. The total is invariant.
//!
//! Accounts start at 0 and may be overdrawn, so no setup is needed and the total is always 0.

use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Map, Value as Json, json};

use crate::client_streams::{ClientStreams, OpContext};
use crate::generator::{Generator, ModelRef, Start};
use crate::live_keys::KeyNames;
use crate::{Operation, Outcome, ReplyOutcome, transactions};

const TRANSFER_SHARE: f64 = 0.6;
const AMOUNT_MAX: u64 = 5;
/// Lower bound on the number of accounts, which otherwise follows `Settings::keys`.
const ACCOUNTS_MIN: u64 = 3;

pub(crate) struct Bank {
    streams: ClientStreams,
    names: KeyNames,
    accounts: u64,
    /// By client: whether its final read succeeded. `None` before the final phase.
    have_read: Option<Vec<bool>>,
}

impl Bank {
    pub fn begin(start: &Start<'_>) -> Box<dyn Generator> {
        let Start { settings, names, .. } = *start;
        let accounts = (settings.keys as u64).max(ACCOUNTS_MIN);
        Box::new(Bank { streams: ClientStreams::new(settings), names, accounts, have_read: None })
    }

    /// The micro-operations that implement an operation.
    fn steps(&self, operation: &Operation) -> Json {
        let value = &operation.value;
        match operation.f {
            "transfer" => {
                let amount = value["amount"].as_i64().unwrap_or(0);
                json!([["add", value["from"], -amount], ["add", value["to"], amount]])
            }
            _ => transactions::reads((0..self.accounts).map(|at| self.names.name(at))).value,
        }
    }
}

const READ: Operation = Operation { f: "read", key: None, value: Json::Null };

impl Generator for Bank {
    fn reseed(&mut self, seed: u64) {
        self.streams.reseed(seed);
    }

    fn judged_by(&self) -> ModelRef {
        ModelRef::model("ledger")
    }

    fn next(&mut self, client: usize) -> Operation {
        let OpContext { mut draw, .. } = self.streams.take(client);
        if !draw.chance(TRANSFER_SHARE) {
            return READ;
        }
        let from = draw.below(self.accounts);
        let to = (from + draw.range(1..self.accounts)) % self.accounts;
        let (from, to) = (self.names.name(from), self.names.name(to));
        let amount = draw.range(1..AMOUNT_MAX + 1);
        let value = json!({ "from": from, "to": to, "amount": amount });
        Operation { f: "transfer", key: None, value }
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        transactions::request(&self.steps(operation))
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        let result = transactions::interpret(&self.steps(operation), reply);
        let ReplyOutcome::Done(Outcome::Ok(steps)) = result else { return result };
        if operation.f == "transfer" {
            return ReplyOutcome::Done(Outcome::Ok(operation.value.clone()));
        }
        let mut balances = Map::new();
        for step in steps.as_array().into_iter().flatten() {
            let name = step[1].as_str().map_or_else(|| step[1].to_string(), str::to_owned);
            // An account does not exist before its first transfer.
            let balance = if step[2].is_null() { 0.into() } else { step[2].clone() };
            balances.insert(name, balance);
        }
        ReplyOutcome::Done(Outcome::Ok(balances.into()))
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        Some(self.interpret(client, operation, reply))
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        if let Some(have_read) = &mut self.have_read
            && (operation.f, matches!(outcome, Outcome::Ok(_))) == ("read", true)
        {
            have_read[client] = true;
        }
    }

    fn probe(&self) -> AnyRequest {
        self.request(0, &READ)
    }

    fn quiet(&mut self, _: usize) -> Operation {
        READ
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        let clients = self.streams.clients();
        let have_read = self.have_read.get_or_insert_with(|| vec![false; clients]);
        (!have_read[client]).then_some(READ)
    }

    fn look(&self, _: &Operation) -> Option<Operation> {
        Some(READ)
    }
}
