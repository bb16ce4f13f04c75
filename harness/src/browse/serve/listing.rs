//! The list of runs on the front page and on a soak's page: its filters, its order and its pages.

use std::collections::BTreeSet;

use judge::signature::Signature;
use report::folder::runs::{self, Field, Heading, Input, List, Run};
use search::soak::reports::anchor;

use super::address::{Address, Query, RUN_NUMBER};
use super::catalog::{Catalog, to_the_second};
use super::files::Folder;
use crate::browse::index::choices::Choices;
use crate::browse::index::selection::{Filter, Listed, Order, SORTABLE, Selection};

/// Runs per page.
const PAGE_SIZE: u64 = 100;
/// The most values that a filter offers.
const CHOICES_MAX: usize = 500;

const FINDING: &str = "finding";
/// The form's fields: query parameter, label and filter.
const FIELDS: [(&str, &str, Filter); 8] = [
    ("verdict", "verdict", Filter::Verdict),
    ("system", "system", Filter::System),
    ("fault", "injected fault", Filter::Fault),
    (FINDING, "signature or check", Filter::Finding),
    ("seed", "seed", Filter::Seed),
    ("from", "from (UTC)", Filter::From),
    ("to", "to (UTC)", Filter::To),
    ("text", "reason, run or settings contain", Filter::Text),
];

/// The URL of the runs with this signature, in the list on a page.
pub fn with_finding(page: &Address, signature: &str) -> String {
    page.url(&[(FINDING, signature)], Some(runs::ID))
}

/// The runs that a query asks for, among those of a soak or among all.
pub fn list(catalog: &Catalog, soak: Option<&str>, query: &Query) -> rusqlite::Result<List> {
    let asked = FIELDS.iter().map(|&(name, _, filter)| (name, filter, query.get(name)));
    let asked = Vec::from_iter(asked.filter(|(.., value)| !value.is_empty()));
    let filters = asked.iter().map(|&(_, filter, value)| (filter, value)).collect();
    let selection = Selection { filters, ..catalog.runs(soak) };
    let (sort, order) = (query.get("sort"), order_of(query.get("sort")));

    let count = catalog.index().count(&selection)?;
    let last_page = count.saturating_sub(1) / PAGE_SIZE;
    let page = query.get("page").parse().unwrap_or(0).min(last_page);
    // With an exact end, the query stops at the last match.
    let positions = page * PAGE_SIZE..count.min((page + 1) * PAGE_SIZE);
    let listed =
        catalog.index().list(&selection, order.unwrap_or(Order::NEWEST_FIRST), positions)?;

    let address = soak.map_or(Address::Front, |it| Address::Soak(it.to_owned()));
    let url = |more: &[(&str, &str)]| {
        let search = asked.iter().map(|&(name, _, value)| (name, value));
        let more = more.iter().copied().filter(|(_, value)| !value.is_empty());
        address.url(&Vec::from_iter(search.chain(more)), Some(runs::ID))
    };
    let page_url = |page: u64| url(&[("sort", sort), ("page", &page.to_string())]);
    let heading = |name: &'static str| {
        let is_descending = order.filter(|it| it.column == name).map(|it| it.is_descending);
        let sign = if is_descending == Some(false) { "-" } else { "" };
        Heading { name, address: url(&[("sort", &format!("{sign}{name}"))]), is_descending }
    };

    let choices = catalog.choices(soak);
    let field = |(name, label, filter): (&'static str, &'static str, Filter)| Field {
        name,
        label,
        value: query.get(name).to_owned(),
        input: input(filter, &choices),
    };
    let finding = Some(query.get(FINDING)).filter(|it| !it.is_empty()).map(Signature::from);
    Ok(List {
        address: address.url(&[], Some(runs::ID)),
        fields: FIELDS.map(field).to_vec(),
        sort: order.map(|_| sort.to_owned()),
        columns: SORTABLE.map(heading).to_vec(),
        runs: listed.into_iter().map(|it| row(&catalog.folder, it, finding.as_ref())).collect(),
        count,
        pages: (page + 1, last_page + 1),
        previous: page.checked_sub(1).map(page_url),
        next: (page < last_page).then(|| page_url(page + 1)),
    })
}

/// Parses the name of a column, which a minus sign reverses.
fn order_of(sort: &str) -> Option<Order> {
    let name = sort.trim_prefix('-');
    let column = SORTABLE.into_iter().find(|it| *it == name)?;
    Some(Order { column, is_descending: sort.starts_with('-') })
}

fn input(filter: Filter, choices: &Choices) -> Input {
    let offered = |values: &BTreeSet<String>| values.iter().take(CHOICES_MAX).cloned().collect();
    match filter {
        Filter::Verdict => Input::Choice(offered(&choices.verdicts)),
        Filter::System => Input::Choice(offered(&choices.systems)),
        Filter::Fault => Input::Choice(offered(&choices.faults)),
        Filter::Finding => Input::Suggested(offered(&choices.findings)),
        Filter::From | Filter::To => Input::Time,
        Filter::Seed | Filter::Text | Filter::Number => Input::Text,
    }
}

/// A run's row. If the search is for a finding, its report opens on that one.
fn row(folder: &Folder, run: Listed, finding: Option<&Signature>) -> Run {
    // A soak deletes a kept run when it has a better one, which the index learns only later.
    let kept = run.path.and_then(|it| folder.name(it));
    let address = match &kept {
        Some(name) => {
            let anchor = finding.and_then(|it| anchor::of(&folder.path().join(name), it));
            Address::Run(name.clone()).url(&[], anchor.as_deref())
        }
        None => {
            let number = run.number.unwrap_or_default().to_string();
            Address::Record(run.source).url(&[(RUN_NUMBER, &number)], None)
        }
    };

    let (time, nodes) = (to_the_second(&run.time), run.nodes.to_string());
    Run {
        address,
        is_kept: kept.is_some(),
        verdict: run.verdict,
        cells: vec![
            time,
            results::system_name(&run.system).to_owned(),
            run.version,
            run.mode,
            nodes,
            run.workload,
            run.seed,
        ],
        settings: run.cell.filter(|it| it.contains('=')),
        findings: run.findings,
        reason: run.reason,
    }
}
