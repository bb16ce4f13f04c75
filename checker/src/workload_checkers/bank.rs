//! Jepsen's bank checker: every read returns the same total.
//!
//! Unless overdrafts are allowed, no balance may be negative or nil. Money must not appear in an
//! account that no transfer names. One pass, with memory proportional to the number of accounts.

use std::collections::{BTreeMap, BTreeSet};

use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, ok_value};
use crate::history::Operation;
use crate::value::Value;

/// The balances before the first transfer.
#[derive(Clone, Debug)]
pub struct Opening(Start);

#[derive(Clone, Debug, Default)]
enum Start {
    /// The first read defines the total.
    #[default]
    Unknown,
    /// Every account had this balance.
    Each(i128),
    Accounts(BTreeMap<String, i128>),
}

impl Opening {
    /// Unknown balances: the first read defines the total.
    pub const UNKNOWN: Opening = Opening(Start::Unknown);

    /// Parses one balance that applies to every account, or a collection of balances by account.
    /// `None` for any other value.
    pub fn of(value: &Value) -> Option<Opening> {
        let amount = |(account, balance)| match balance {
            Balance::Amount(amount) => Some((account, amount)),
            Balance::Nil | Balance::Malformed(_) => None,
        };
        Some(Opening(match Balance::of(&value.to_string()) {
            Balance::Amount(each) => Start::Each(each),
            _ => Start::Accounts(balances(value)?.into_iter().map(amount).collect::<Option<_>>()?),
        }))
    }
}

/// The checker's state. An account that a read omits counts as having a balance of 0.
#[derive(Default)]
pub(super) struct Bank {
    allows_overdrafts: bool,
    start: Start,
    /// The first read, and the first read with a different total, each with its total.
    totals: Vec<(i128, Operation)>,
    /// Every account that was read or used, with the first read of a balance other than 0.
    read: BTreeMap<String, Option<Operation>>,
    /// Accounts that existed at the start, or that a transfer names.
    expected: BTreeSet<String>,
    /// Whether some transfer lacks a `from` or `to` field, so that its accounts are unknown.
    has_opaque_transfer: bool,
    reads: u64,
    /// Empty reads before the first non-empty one.
    early_reads: u64,
    wrong_balances: Anomalies,
    /// The first balance that is not a number.
    malformed: Option<String>,
}

impl Bank {
    pub(super) fn without_overdrafts(opening: Option<&Opening>) -> Bank {
        Bank { start: opening.map_or(Start::Unknown, |it| it.0.clone()), ..Bank::default() }
    }

    pub(super) fn with_overdrafts(opening: Option<&Opening>) -> Bank {
        let start = opening.map_or(Start::Each(0), |it| it.0.clone());
        Bank { allows_overdrafts: true, start, ..Bank::default() }
    }
}

/// Amounts are fixed-point numbers with this many decimal places.
const DIGITS: usize = 9;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Balance {
    Nil,
    Amount(i128),
    Malformed(String),
}

impl Balance {
    /// Parses an integer or a decimal in JSON or EDN notation.
    fn of(text: &str) -> Balance {
        let amount = || {
            let number = text.trim_end_matches(['N', 'M']);
            let (sign, digits) = match number.strip_prefix('-') {
                Some(digits) => (-1, digits),
                None => (1, number),
            };
            let (whole, part) = digits.split_once('.').unwrap_or((digits, ""));
            let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
            // The limit on digits leaves room for the total in 128 bits.
            if !is_plain(whole)
                || !is_plain(part)
                || part.len() > DIGITS
                || !(1..20).contains(&whole.len())
            {
                return None;
            }
            let amount: i128 = format!("{whole}{part:0<DIGITS$}").parse().ok()?;
            Some(Balance::Amount(sign * amount))
        };
        match text {
            "nil" | "null" => Balance::Nil,
            _ => amount().unwrap_or_else(|| Balance::Malformed(text.to_owned())),
        }
    }
}

/// Parses balances from a map, a list of pairs, or a list indexed by account.
fn balances(value: &Value) -> Option<Vec<(String, Balance)>> {
    let row =
        |account: &Value, balance: &Value| (account.as_label(), Balance::of(&balance.to_string()));
    let item = |(at, item): (i64, &Value)| match item.as_list() {
        Some([account, balance]) => row(account, balance),
        _ => row(&at.into(), item),
    };
    Some(match value {
        Value::Null => Vec::new(),
        Value::List(_) => (0..).zip(value.items()?).map(item).collect(),
        _ => value.entries()?.iter().map(|(account, balance)| row(account, balance)).collect(),
    })
}

/// Formats an amount as a decimal.
fn format_amount(amount: i128) -> String {
    let sign = if amount < 0 { "-" } else { "" };
    let digits = format!("{:0>width$}", amount.unsigned_abs(), width = DIGITS + 1);
    let (whole, part) = digits.split_at(digits.len() - DIGITS);
    let part = part.trim_end_matches('0');
    if part.is_empty() { format!("{sign}{whole}") } else { format!("{sign}{whole}.{part}") }
}

impl Bank {
    fn observe_transfer(&mut self, transfer: &Operation) {
        for end in ["from", "to"] {
            match transfer.input.field(end) {
                Some(account) => {
                    self.expected.insert(account.as_label());
                    if ok_value(transfer).is_some() {
                        self.read.entry(account.as_label()).or_default();
                    }
                }
                None => self.has_opaque_transfer = true,
            }
        }
    }

    /// A read with a wrong total, or the reason why that read is inconclusive.
    fn wrong_total(&self) -> Option<Result<Anomaly, String>> {
        let (first, first_read) = self.totals.first()?;
        let total = match &self.start {
            Start::Unknown => *first,
            Start::Each(each) => each.saturating_mul(self.read.len().max(1) as i128),
            Start::Accounts(accounts) => accounts.values().sum(),
        };
        let (sum, read) = self.totals.iter().find(|(sum, _)| *sum != total)?;
        if matches!(self.start, Start::Each(each) if each == *first) && self.totals.len() == 1 {
            return Some(Err(format!(
                "every read totals {}, which was given as the balance of each account: give the \
                 opening balances by account",
                format_amount(*first)
            )));
        }
        let (before, when) = match self.start {
            Start::Unknown => (Some(first_read), ""),
            _ => (None, " in the beginning"),
        };
        let (total, sum) = (format_amount(total), format_amount(*sum));
        let why = format!("wrong total: the balances summed to {total}{when}, and later to {sum}");
        let operations = before.into_iter().chain([read]).cloned().collect();
        Some(Ok(Anomaly::new("wrong-total", why, operations)))
    }

    /// Money in an account that neither existed at the start nor took part in a transfer.
    fn unexpected_accounts(&self) -> impl Iterator<Item = Anomaly> {
        let existed = |account: &String| match &self.start {
            Start::Unknown => false,
            Start::Each(_) => true,
            Start::Accounts(accounts) => accounts.contains_key(account),
        };
        self.read.iter().filter(|_| !self.has_opaque_transfer).filter_map(move |(account, read)| {
            let read =
                read.as_ref().filter(|_| !existed(account) && !self.expected.contains(account))?;
            let why =
                format!("unexpected account: {account} holds money, but no transfer names it");
            Some(Anomaly::new("unexpected-account", why, vec![read.clone()]))
        })
    }
}

impl Checker for Bank {
    fn observe(&mut self, operation: Operation) {
        if &*operation.f == "transfer" {
            return self.observe_transfer(&operation);
        }

        let Some(value) = ok_value(&operation) else { return };
        let Some(balances) = balances(value) else {
            self.malformed
                .get_or_insert_with(|| format!("{value} is not a collection of balances"));
            return;
        };

        if self.totals.is_empty() && matches!(self.start, Start::Unknown) {
            // The accounts may not have been created yet.
            if balances.is_empty() {
                self.early_reads += 1;
                return;
            }
            self.expected.extend(balances.iter().map(|(account, _)| account.clone()));
        }

        self.reads += 1;
        let mut sum = 0;
        for (account, balance) in balances {
            let (amount, problem) = match balance {
                Balance::Amount(amount) => (amount, (amount < 0).then(|| format_amount(amount))),
                Balance::Nil => (0, Some("nil".to_owned())),
                Balance::Malformed(text) => {
                    self.malformed.get_or_insert_with(|| format!("{text} is not an amount"));
                    return;
                }
            };

            if let Some(held) = problem.filter(|_| !self.allows_overdrafts) {
                let why = format!("account {account} holds {held}");
                let anomaly = Anomaly::new("wrong-balance", why, vec![operation.clone()]);
                self.wrong_balances.push(anomaly.refined(if amount < 0 {
                    "negative"
                } else {
                    "nil"
                }));
            }

            sum += amount;
            let first = self.read.entry(account).or_default();
            if amount != 0 {
                first.get_or_insert_with(|| operation.clone());
            }
        }

        if self.totals.len() < 2 && self.totals.iter().all(|(total, _)| *total != sum) {
            self.totals.push((sum, operation));
        }
    }

    fn not_covered(&self) -> Vec<String> {
        let opening = matches!(self.start, Start::Unknown).then(|| {
            "the total before the first read (--init gives the opening balances)".to_owned()
        });
        let early = (self.early_reads > 0)
            .then(|| format!("{} reads that found no account yet", self.early_reads));
        opening.into_iter().chain(early).collect()
    }

    fn finish(self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        let doubt = match self.wrong_total().transpose() {
            Err(why) => Some(why),
            Ok(total) => {
                found.extend(total);
                self.malformed.clone()
            }
        };
        found.extend(self.wrong_balances.all.iter().cloned().chain(self.unexpected_accounts()));
        match doubt {
            Some(why) => Err(why),
            _ if self.reads == 0 => Err("the accounts were never read".to_owned()),
            _ => Ok(format!("{} reads returned the same total", self.reads)),
        }
    }
}
