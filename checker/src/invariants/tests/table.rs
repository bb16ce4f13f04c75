//! The table of rules against the manual, and against the code of the rules.

use std::fmt::Write as _;
use std::path::Path;

use super::{Input, Invariant, Rule};

const BEGIN: &str = "<!-- Generated: WHITEWATER_UPDATE_DOCS=1 cargo test -p whitewater-checker --lib rule_reference -->\n";
const END: &str = "<!-- End of the generated table -->\n";

fn letter(input: &Input) -> &'static str {
    match input {
        Input::EventLog => "E",
        Input::Observed => "O",
        Input::StateLines => "L",
        Input::Facts => "P",
        Input::Samples => "S",
    }
}

fn reference() -> String {
    let mut table =
        "\n| check | rule | violation | inputs | source |\n|---|---|---|---|---|\n".to_owned();
    for invariant in Invariant::ALL {
        let mut check = Some(format!("`{}`", invariant.name()));
        for rule in Rule::ALL.iter().filter(|it| it.invariant() == invariant) {
            let refinement = rule.refinement().map_or_default(|it| format!(" ({it})"));
            let name = format!("`{}{refinement}`", rule.name()).replace("``", "");
            let inputs = String::from_iter(rule.inputs().iter().map(letter));

            let citation = rule.citation().replace(" of the Raft paper", "");
            let source =
                citation.split(" (").next().unwrap().replace(" of Ongaro's dissertation", "†");
            let (check, violation) = (check.take().unwrap_or_default(), rule.description());
            writeln!(table, "| {check} | {name} | {violation} | {inputs} | {source} |").unwrap();
        }
    }
    table + "\n"
}

#[test]
fn the_rule_reference_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/checks.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (generated, after) = rest.split_once(END).unwrap();
    if std::env::var_os("WHITEWATER_UPDATE_DOCS").is_some() {
        std::fs::write(path, format!("{before}{BEGIN}{}{END}{after}", reference())).unwrap();
    } else {
        assert!(generated == reference(), "docs/reference/checks.md is stale: {BEGIN}");
    }
}

fn sources(folder: &Path) -> Vec<(String, String)> {
    let of_entry = |path: &Path| match path.is_dir() {
        true => sources(path),
        false => vec![(path.display().to_string(), std::fs::read_to_string(path).unwrap())],
    };
    std::fs::read_dir(folder).unwrap().flat_map(|it| of_entry(&it.unwrap().path())).collect()
}

#[test]
fn no_rule_asks_for_the_kind_of_its_input() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/invariants");
    for (path, text) in ["rules", "state"].iter().flat_map(|it| sources(&root.join(it))) {
        let asks =
            ["Input::", "from_states", "is_partial"].into_iter().find(|it| text.contains(it));
        assert_eq!(asks, None, "{path}: name a property in input/kind.rs");
    }
}
